package main

import (
	"fmt"
	"math/rand/v2"
	"sync"
	"sync/atomic"
	"time"

	pb "go.etcd.io/etcd/api/v3/etcdserverpb"
	clientv3 "go.etcd.io/etcd/client/v3"
)

const (
	pods, events = "/registry/pods/", "/registry/events/"
	// Each API server has one client, and watches pods and events with previous values.
	apiServers      = 3
	namespaces      = 10
	objectBytesMin  = 1 << 10
	objectBytesMax  = 8 << 10
	writers         = 64
	pageKeys        = 500
	eventsPerLease  = 100
	eventTTLSeconds = 5
	// Kubernetes compacts every five minutes, which a short run would never reach.
	compactEverySeconds = 2
)

// An apiLoad sends the requests that kube-apiserver's storage layer sends.
type apiLoad struct {
	*run
	// The mod revision of each pod, as the watch cache would know it.
	revisions                  []atomic.Int64
	namespaces, compactSeconds int
	objectBytes                func() int
	// If it is set, each compaction leaves so many revisions.
	keptRevisions int64
	// The revision of the previous compaction request, up to which the next one compacts.
	compactTo  atomic.Int64
	leaseMutex sync.Mutex
	lease      clientv3.LeaseID
	leaseUses  int
}

// kubernetes sends requests at a fixed rate, whether or not earlier ones are answered.
func kubernetes(r *run) error {
	l := &apiLoad{
		run:            r,
		revisions:      make([]atomic.Int64, max(r.podCount/namespaces, 1)*namespaces),
		namespaces:     namespaces,
		compactSeconds: compactEverySeconds,
		objectBytes:    func() int { return objectBytesMin + rand.IntN(objectBytesMax-objectBytesMin+1) },
	}
	if err := l.createPods(); err != nil {
		return err
	}
	return l.start()
}

func (l *apiLoad) start() error {
	r := l.run
	var channels []clientv3.WatchChan
	for server := range apiServers {
		for _, prefix := range []string{pods, events} {
			channel, err := r.watch(server, prefix, clientv3.WithPrevKV())
			if err != nil {
				return err
			}
			channels = append(channels, channel)
		}
	}
	r.begin()
	for _, channel := range channels {
		go r.receive(channel, 0)
	}
	r.running.Go(func() { r.atFixedRate(l.send) })
	return nil
}

// atFixedRate measures each latency from when the request was due, not from when it could be sent.
func (r *run) atFixedRate(send func(number int) (*pb.ResponseHeader, error)) {
	first := r.from.Add(-r.warmUp)
	for number := 0; ; number++ {
		due := first.Add(time.Duration(number) * time.Second / time.Duration(r.rate))
		if !due.Before(r.until) {
			return
		}
		time.Sleep(time.Until(due))
		r.running.Go(func() {
			if header, err := send(number); r.record(due, header, err) {
				r.operations.Add(1)
			}
		})
	}
}

func (l *apiLoad) createPods() error {
	return inParallel(len(l.revisions), writers, func(pod int) error {
		answer, err := l.client(pod).Put(l.ctx, l.podKey(pod), l.object())
		if err == nil {
			l.revisions[pod].Store(answer.Header.Revision)
		}
		return err
	})
}

func namespacePrefix(namespace int) string {
	return fmt.Sprintf("%snamespace-%d/", pods, namespace)
}

func (l *apiLoad) podKey(pod int) string {
	return fmt.Sprintf("%spod-%05d", namespacePrefix(pod%l.namespaces), pod)
}

func (l *apiLoad) object() string {
	return l.value(l.objectBytes())
}

// send makes 70 % of the requests updates, 20 % gets and 10 % new events, besides a list each second
// and the compactions.
func (l *apiLoad) send(number int) (*pb.ResponseHeader, error) {
	client := l.client(number % apiServers)
	switch {
	case number%(l.compactSeconds*l.rate) == (l.rate+1)/2:
		return l.compact(client)
	case number%l.rate == 0:
		return l.list(client, number/l.rate%l.namespaces)
	case number%10 == 1:
		return l.createEvent(client, number)
	case number%5 == 2:
		answer, err := client.Get(l.ctx, l.podKey(rand.IntN(len(l.revisions))))
		if err != nil {
			return nil, err
		}
		return answer.Header, nil
	default:
		return l.update(client, rand.IntN(len(l.revisions)))
	}
}

// update writes a pod if it hasn't changed, and otherwise reads it and tries again.
func (l *apiLoad) update(client *clientv3.Client, pod int) (*pb.ResponseHeader, error) {
	key, seen := l.podKey(pod), l.revisions[pod].Load()
	for {
		answer, err := client.Txn(l.ctx).If(clientv3.Compare(clientv3.ModRevision(key), "=", seen)).
			Then(clientv3.OpPut(key, l.object())).Else(clientv3.OpGet(key)).Commit()
		if err != nil {
			return nil, err
		}
		if answer.Succeeded {
			l.revisions[pod].Store(answer.Header.Revision)
			return answer.Header, nil
		}
		found := answer.Responses[0].GetResponseRange().GetKvs()
		if len(found) != 1 {
			return nil, fmt.Errorf("%s has vanished", key)
		}
		seen = found[0].ModRevision
	}
}

func (l *apiLoad) createEvent(client *clientv3.Client, number int) (*pb.ResponseHeader, error) {
	lease, err := l.sharedLease(client)
	if err != nil {
		return nil, err
	}
	key := fmt.Sprintf("%snamespace-%d/%x-%d", events, number/10%namespaces, l.from.UnixNano(), number)
	answer, err := client.Txn(l.ctx).If(clientv3.Compare(clientv3.ModRevision(key), "=", 0)).
		Then(clientv3.OpPut(key, l.value(objectBytesMin), clientv3.WithLease(lease))).Commit()
	if err != nil {
		return nil, err
	}
	return answer.Header, nil
}

// sharedLease hands out a lease for some events, but no more than a second's worth, so that it outlives their writes.
func (l *apiLoad) sharedLease(client *clientv3.Client) (clientv3.LeaseID, error) {
	l.leaseMutex.Lock()
	defer l.leaseMutex.Unlock()
	if l.leaseUses == 0 {
		granted, err := client.Grant(l.ctx, eventTTLSeconds)
		if err != nil {
			return 0, err
		}
		l.lease, l.leaseUses = granted.ID, min(eventsPerLease, max(l.rate/10, 1))
	}
	l.leaseUses--
	return l.lease, nil
}

// list reads a namespace in pages, all at the revision of the first.
func (l *apiLoad) list(client *clientv3.Client, namespace int) (*pb.ResponseHeader, error) {
	prefix := namespacePrefix(namespace)
	from, revision, count := prefix, int64(0), 0
	for {
		page, err := client.Get(l.ctx, from, clientv3.WithRange(clientv3.GetPrefixRangeEnd(prefix)),
			clientv3.WithLimit(pageKeys), clientv3.WithRev(revision))
		if err != nil {
			return nil, err
		}
		if count += len(page.Kvs); !page.More {
			if count != len(l.revisions)/l.namespaces {
				return nil, fmt.Errorf("%s lists %d pods instead of %d", prefix, count, len(l.revisions)/l.namespaces)
			}
			return page.Header, nil
		}
		from = string(page.Kvs[len(page.Kvs)-1].Key) + "\x00"
		if revision == 0 {
			revision = page.Header.Revision
		}
	}
}

func (l *apiLoad) compact(client *clientv3.Client) (*pb.ResponseHeader, error) {
	answer, err := client.Put(l.ctx, "compact_rev_key", "")
	if err != nil {
		return nil, err
	}
	revision := l.compactTo.Swap(answer.Header.Revision)
	if l.keptRevisions > 0 {
		revision = answer.Header.Revision - l.keptRevisions
	}
	if revision > 0 {
		_, err = client.Compact(l.ctx, revision)
	}
	return answer.Header, err
}
