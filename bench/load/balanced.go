package main

import (
	"time"

	pb "go.etcd.io/etcd/api/v3/etcdserverpb"
)

// A call is one request of the workload `balanced`.
type call struct {
	SentUnixMicros int64 `json:"sent_unix_micros"`
	IsPut          bool  `json:"is_put"`
	// The latency, or the deadline if the call failed.
	Seconds float64 `json:"seconds"`
	// The ID of the member that answered.
	Member uint64 `json:"member,omitempty"`
	Error  string `json:"error,omitempty"`
}

// balanced puts and gets at a fixed rate through clients that know all members, and reports each call.
// Puts and gets have a client each. With one, its round robin over two members would send all puts to the same.
func balanced(r *run) error {
	r.begin()
	r.running.Go(func() {
		r.atFixedRate(func(number int) (*pb.ResponseHeader, error) {
			isPut, sent := number%2 == 0, time.Now()
			header, err := r.putOrGet(r.client(number%2), isPut, r.valueBytes)
			made := call{sent.UnixMicro(), isPut, time.Since(sent).Seconds(), header.GetMemberId(), ""}
			if err != nil {
				made.Seconds, made.Error = quietTimeout.Seconds(), err.Error()
			}
			r.mutex.Lock()
			defer r.mutex.Unlock()
			r.calls = append(r.calls, made)
			return header, err
		})
	})
	return nil
}
