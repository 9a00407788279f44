package main

import (
	"fmt"
	"math/rand/v2"
	"syscall"
	"time"

	pb "go.etcd.io/etcd/api/v3/etcdserverpb"
	clientv3 "go.etcd.io/etcd/client/v3"
)

const (
	fillPutsMax  = 100
	fillBytesMax = 1 << 20
)

// paced sends requests at random times with the mean rate, whether or not earlier ones have ended.
func paced(send request) workload {
	return func(r *run) error {
		r.begin()
		r.running.Go(func() {
			pause := float64(time.Second) / float64(r.rate)
			for due := time.Now(); due.Before(r.until); due = due.Add(time.Duration(rand.ExpFloat64() * pause)) {
				sleepUntil(due)
				r.running.Go(func() {
					sent := time.Now()
					if header, err := send(r, rand.Int()); r.record(sent, header, err) {
						r.operations.Add(1)
					}
				})
			}
		})
		return nil
	}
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

// keepAlives renews leases on streams that stay open, as the client's KeepAlive does.
func keepAlives(pace func(request) workload, streams int) workload {
	type holder struct {
		stream pb.Lease_LeaseKeepAliveClient
		lease  int64
	}
	return func(r *run) error {
		free := make(chan holder, streams)
		for number := range streams {
			lease, err := r.client(number).Grant(r.ctx, 60)
			if err != nil {
				return err
			}
			stream, err := pb.NewLeaseClient(r.client(number).ActiveConnection()).LeaseKeepAlive(r.ctx)
			if err != nil {
				return err
			}
			free <- holder{stream, int64(lease.ID)}
		}
		return pace(func(*run, int) (*pb.ResponseHeader, error) {
			h := <-free
			defer func() { free <- h }()
			if err := h.stream.Send(&pb.LeaseKeepAliveRequest{ID: h.lease}); err != nil {
				return nil, err
			}
			answer, err := h.stream.Recv()
			if err == nil && answer.TTL <= 0 {
				err = fmt.Errorf("lease %x has expired", h.lease)
			}
			return answer.GetHeader(), err
		})(r)
	}
}

// sleepUntil is more precise than Go's timers, which round to milliseconds.
func sleepUntil(due time.Time) {
	for time.Now().Before(due) {
		rest := syscall.NsecToTimespec(max(0, int64(time.Until(due))))
		_ = syscall.Nanosleep(&rest, nil)
	}
}

// fill writes each key once, in a random order, and measures nothing.
func fill(r *run) error {
	var puts []clientv3.Op
	// Values from the pool would repeat, and a backup would compress them to almost nothing.
	random, value := rand.NewChaCha8([32]byte{}), make([]byte, r.valueBytes)
	for done, number := range rand.Perm(r.keys) {
		_, _ = random.Read(value)
		puts = append(puts, clientv3.OpPut(keyOf(number), string(value)))
		if len(puts) == fillPutsMax || (len(puts)+1)*r.valueBytes > fillBytesMax || done == r.keys-1 {
			if _, err := r.client(0).Txn(r.ctx).Then(puts...).Commit(); err != nil {
				return fmt.Errorf("after %d keys: %w", done+1-len(puts), err)
			}
			puts = nil
		}
	}
	return nil
}
