package main

import (
	"sync"
	"testing"
	"time"

	pb "go.etcd.io/etcd/api/v3/etcdserverpb"
)

func TestAStallCountsForEveryRequestThatWasDue(t *testing.T) {
	r := newRun(settings{rate: 100, measured: 200 * time.Millisecond}, nil)
	var stall sync.WaitGroup
	stall.Add(1)
	r.begin()
	time.AfterFunc(time.Until(r.until)+100*time.Millisecond, stall.Done)
	r.running.Go(func() {
		r.atFixedRate(func(int) (*pb.ResponseHeader, error) {
			stall.Wait()
			return nil, nil
		})
	})
	got, err := r.measure()
	if err != nil {
		t.Fatal(err)
	}
	// All answers come after the measurement. The median request was due 200 ms before them.
	if len(r.latencies) != 20 || got.Operations != 0 || got.P50Micros < 200_000 {
		t.Errorf("%d latencies, %+v", len(r.latencies), got)
	}
}

func TestQuantilesAreValuesThatOccurred(t *testing.T) {
	var sorted []time.Duration
	for value := range 200 {
		sorted = append(sorted, time.Duration(value+1))
	}
	if p50, p99 := quantile(sorted, 0.5), quantile(sorted, 0.99); p50 != 100 || p99 != 198 {
		t.Errorf("p50 %d, p99 %d", p50, p99)
	}
}
