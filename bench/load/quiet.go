package main

import (
	"context"
	"errors"
	"fmt"
	"slices"
	"strings"
	"sync"
	"time"

	pb "go.etcd.io/etcd/api/v3/etcdserverpb"
	clientv3 "go.etcd.io/etcd/client/v3"
)

const (
	quietKey        = "quiet"
	quietValueBytes = 256
	// The deadline of a quiet call. A call that fails counts with this latency.
	quietTimeout = 5 * time.Second
	leaseSeconds = 10
	// A cluster on slow links may need an election before it grants a lease.
	grantTimeout = 30 * time.Second
)

// A quietLoad holds what the workload `quiet` has measured.
type quietLoad struct {
	mutex       sync.Mutex
	puts, gets  []time.Duration
	failedCalls int
	lostLeases  int
	greedyBytes int
}

type quietOutcome struct {
	PutP99Seconds float64 `json:"put_p99_seconds"`
	GetP99Seconds float64 `json:"get_p99_seconds"`
	FailedCalls   int     `json:"failed_calls"`
	LostLeases    int     `json:"lost_leases"`
	GreedyBytes   int     `json:"greedy_bytes"`
}

// quiet has a client at each member that holds a lease, and puts and gets at a fixed rate.
// One more client, at the first member, keeps -greedy-puts puts under way.
func quiet(r *run) error {
	members := strings.Count(r.endpoints, ",") + 1
	if len(r.clients) != members+1 {
		return fmt.Errorf("set -connections=%d: one for each member, and one for the greedy client", members+1)
	}
	q := &quietLoad{}
	r.quiet = q
	for member := range members {
		if err := q.holdLease(r.ctx, r.client(member)); err != nil {
			return err
		}
	}
	r.begin()
	for caller := range r.greedyPuts {
		go q.putGreedily(r, r.client(members), fmt.Sprint("greedy/", caller))
	}
	r.running.Go(func() {
		r.atFixedRate(func(number int) (*pb.ResponseHeader, error) {
			return q.call(r, r.client(number/2%members), number%2 == 0)
		})
	})
	return nil
}

// holdLease returns after the first renewal. The lease is lost when the client gives up renewing it.
func (q *quietLoad) holdLease(ctx context.Context, client *clientv3.Client) error {
	granting, cancel := context.WithTimeout(ctx, grantTimeout)
	defer cancel()
	lease, err := client.Grant(granting, leaseSeconds)
	if err != nil {
		return fmt.Errorf("cannot grant a lease: %w", err)
	}
	renewals, err := client.KeepAlive(ctx, lease.ID)
	if err != nil {
		return fmt.Errorf("cannot renew a lease: %w", err)
	}
	if <-renewals == nil {
		return errors.New("the first renewal of a lease got no answer")
	}
	go func() {
		for range renewals {
		}
		q.mutex.Lock()
		defer q.mutex.Unlock()
		q.lostLeases++
	}()
	return nil
}

// putGreedily goes on after the measurement, so that the last quiet calls meet the same load.
func (q *quietLoad) putGreedily(r *run, client *clientv3.Client, key string) {
	for r.ctx.Err() == nil {
		if _, err := client.Put(r.ctx, key, r.value(r.valueBytes)); err != nil {
			time.Sleep(pauseAfterError)
		} else if r.isMeasured(time.Now()) {
			q.mutex.Lock()
			q.greedyBytes += r.valueBytes
			q.mutex.Unlock()
		}
	}
}

func (q *quietLoad) call(r *run, client *clientv3.Client, isPut bool) (*pb.ResponseHeader, error) {
	latencies := &q.gets
	if isPut {
		latencies = &q.puts
	}
	sent := time.Now()
	header, err := r.putOrGet(client, isPut)
	if r.isMeasured(sent) {
		q.record(latencies, time.Since(sent), err)
	}
	return header, err
}

func (r *run) putOrGet(client *clientv3.Client, isPut bool) (*pb.ResponseHeader, error) {
	ctx, cancel := context.WithTimeout(r.ctx, quietTimeout)
	defer cancel()
	operation := clientv3.OpGet(quietKey)
	if isPut {
		operation = clientv3.OpPut(quietKey, r.value(quietValueBytes))
	}
	answer, err := client.Do(ctx, operation)
	switch {
	case err != nil:
		return nil, err
	case isPut:
		return answer.Put().Header, nil
	default:
		return answer.Get().Header, nil
	}
}

func (q *quietLoad) record(latencies *[]time.Duration, took time.Duration, err error) {
	q.mutex.Lock()
	defer q.mutex.Unlock()
	if err != nil {
		took = quietTimeout
		q.failedCalls++
	}
	*latencies = append(*latencies, took)
}

// figures returns nil in the runs of other workloads.
func (q *quietLoad) figures() *quietOutcome {
	if q == nil {
		return nil
	}
	q.mutex.Lock()
	defer q.mutex.Unlock()
	slices.Sort(q.puts)
	slices.Sort(q.gets)
	return &quietOutcome{
		PutP99Seconds: quantile(q.puts, 0.99).Seconds(),
		GetP99Seconds: quantile(q.gets, 0.99).Seconds(),
		FailedCalls:   q.failedCalls,
		LostLeases:    q.lostLeases,
		GreedyBytes:   q.greedyBytes,
	}
}
