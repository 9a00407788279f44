package nodes

import (
	"cmp"
	"context"
	"crypto/tls"
	"errors"
	"fmt"
	"slices"
	"sync"
	"sync/atomic"
	"time"

	pb "go.etcd.io/etcd/api/v3/etcdserverpb"
)

const (
	tick             = time.Millisecond
	readInterval     = time.Second
	progressInterval = 10 * time.Second
	// Shorter runs have no list of all Pods, which would weigh far more in them than in a real cluster.
	listDurationMin = 2 * time.Minute
	// The run ends if the writes of so long a time are waiting.
	backlogMax = 30 * time.Second
	// The time that the last responses and events may take. It exceeds etcd's timeout of a request.
	drainTimeout = 10 * time.Second
	// The time for the fill, and for creating the watches.
	prepareTimeout = 15 * time.Minute
)

// A replay is one run. It sends each request when it is due, whether or not earlier ones are answered.
type replay struct {
	settings
	ctx      context.Context
	cancel   context.CancelFunc
	objects  objects
	series   []*series
	servers  []*server
	watchers []*watcher
	tally    *tally
	pending  sync.WaitGroup
	// The end of the warm-up. It is set before the first write, and watchers read it.
	began atomic.Pointer[time.Time]
}

func newReplay(s settings, config *tls.Config) (*replay, error) {
	r := &replay{settings: s, objects: newObjects(s.nodes, s.isFull), tally: &tally{limits: s.limits}}
	r.ctx, r.cancel = context.WithCancel(context.Background())
	r.series = r.objects.series()
	for number := range apiServers {
		connection, err := connect(s.endpoints, number, config)
		if err != nil {
			return nil, err
		}
		jobs := make(chan job, writesInFlight+int(r.writesIn(backlogMax))/apiServers)
		r.servers = append(r.servers, &server{replay: r, number: number, connection: connection, jobs: jobs})
	}
	return r, nil
}

func (r *replay) writesIn(duration time.Duration) (writes float64) {
	for _, s := range r.series {
		writes += s.perSecond * duration.Seconds()
	}
	return writes
}

// now is negative before the measurement.
func (r *replay) now() time.Duration {
	if began := r.began.Load(); began != nil {
		return time.Since(*began)
	}
	return -r.warmUp - 1
}

// prepare stores the objects and creates the watches.
func (r *replay) prepare() error {
	defer time.AfterFunc(prepareTimeout, r.cancel).Stop()
	for _, resource := range []*resource{r.objects.nodes, r.objects.pods, r.objects.leases} {
		if err := r.fill(resource); err != nil {
			return fmt.Errorf("cannot store the objects: %w", err)
		}
	}
	for _, s := range r.servers {
		var current rangeResponse
		if _, err := s.call(pb.KV_Range_FullMethodName, &pb.RangeRequest{Key: []byte(compactKey)}, &current); err != nil {
			return fmt.Errorf("cannot read the revision: %w", err)
		}
		for _, watch := range recordedWatches() {
			w := &watcher{Watch: watch, server: s, resource: r.objects.watchedBy(watch), revision: current.revision}
			if w.resource == r.objects.pods {
				s.podWatcher = w
			}
			if r.isFull || w.resource != nil {
				r.watchers = append(r.watchers, w)
				go w.run()
			}
		}
	}
	for slices.ContainsFunc(r.watchers, func(w *watcher) bool { return !w.isCreated.Load() }) {
		if time.Sleep(10 * tick); r.ctx.Err() != nil || r.tally.firstProblem() != "" {
			return fmt.Errorf("cannot create the watches: %s", cmp.Or(r.tally.firstProblem(), "timeout"))
		}
	}
	return nil
}

func (r *replay) run(report reporter) outcome {
	began := time.Now().Add(r.warmUp)
	r.began.Store(&began)
	sending, stopSending := context.WithCancel(r.ctx)
	for _, s := range r.servers {
		for range writesInFlight {
			go (&writer{server: s}).work()
		}
	}
	r.startOtherRequests(sending)
	gaveUp := !r.sendWrites(report)
	ran := min(r.now(), r.duration)
	report("ended", struct{}{})
	stopSending()
	r.drain()
	return r.tally.outcome(max(ran, 0), gaveUp)
}

func (r *replay) startOtherRequests(sending context.Context) {
	at := func(times []time.Duration, request func() error) {
		r.pending.Go(func() {
			for _, due := range times {
				select {
				case <-sending.Done():
					return
				case <-time.After(due - r.now()):
				}
				if err := request(); err != nil {
					r.tally.noteProblem(&r.tally.failed, err)
				}
			}
		})
	}
	at(compactionTimes(r.duration, r.compactEvery), (&compactor{server: r.servers[0]}).compact)
	if !r.isFull {
		return
	}
	for _, s := range r.servers {
		var times []time.Duration
		for due := readInterval * time.Duration(s.number) / apiServers; due < r.duration; due += readInterval {
			times = append(times, due)
		}
		at(times, s.readConsistently)
	}
	if r.duration >= listDurationMin {
		at([]time.Duration{r.duration / 4}, r.servers[1].listPods)
	}
}

// sendWrites hands each write to an API server when it is due. It reports whether the run has reached its end.
func (r *replay) sendWrites(report reporter) bool {
	sent, planned := make([]int, len(r.series)), r.writesIn(r.duration)
	isMeasuring, nextProgress := false, progressInterval
	for ; ; time.Sleep(tick) {
		now := r.now()
		if !isMeasuring && now >= 0 {
			isMeasuring = true
			report("began", struct{}{})
		}
		for number, s := range r.series {
			for ; s.due(sent[number])-r.warmUp < min(now, r.duration); sent[number]++ {
				if !r.dispatch(job{s, sent[number]}, now) {
					return false
				}
			}
		}
		if now >= r.duration {
			return true
		}
		if now >= nextProgress {
			nextProgress += progressInterval
			report("progress", r.tally.endInterval(now))
		}
		if r.givesUp && now >= 0 && r.tally.hasFailed(planned) {
			return false
		}
	}
}

func (r *replay) dispatch(next job, now time.Duration) bool {
	if due := next.series.due(next.index) - r.warmUp; due >= 0 {
		r.tally.update(func() { r.tally.lateness.add(now - due) })
	}
	r.pending.Add(1)
	select {
	case r.servers[next.series.object(next.index)%apiServers].jobs <- next:
		return true
	default:
		r.pending.Done()
		r.tally.noteProblem(&r.tally.failed, errors.New("the writes of "+backlogMax.String()+" are waiting"))
		return false
	}
}

// drain waits for the last responses, and then checks that each watcher has received one event for each write.
func (r *replay) drain() {
	defer r.cancel()
	defer time.AfterFunc(drainTimeout, r.cancel).Stop()
	r.pending.Wait()
	// A failed write may or may not have taken effect.
	if r.tally.outcome(0, false).FailedRequests > 0 {
		return
	}
	for _, w := range r.watchers {
		for w.missing() > 0 && r.ctx.Err() == nil {
			time.Sleep(tick)
		}
		if w.missing() != 0 {
			err := fmt.Errorf("the watch of %s has received %d events for %d writes", w.Key, w.received.Load(), w.resource.writes.Load())
			r.tally.noteProblem(&r.tally.wrongEvents, err)
		}
	}
}
