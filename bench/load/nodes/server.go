package nodes

import (
	"crypto/tls"
	"errors"
	"fmt"
	"math"
	"strings"
	"sync"
	"time"

	pb "go.etcd.io/etcd/api/v3/etcdserverpb"
	"google.golang.org/grpc"
	"google.golang.org/grpc/codes"
	"google.golang.org/grpc/credentials"
	"google.golang.org/grpc/credentials/insecure"
	"google.golang.org/grpc/resolver"
	"google.golang.org/grpc/resolver/manual"
	"google.golang.org/grpc/status"
)

const (
	apiServers = 5
	// kube-apiserver's default limit of mutating requests in flight.
	writesInFlight = 200
	windowBytes    = 16 << 20
	bufferBytes    = 256 << 10
	// The pause of etcd's Go client between two attempts.
	retryPause = 25 * time.Millisecond

	// Events share a lease for a twentieth of their TTL, and at most so many share one.
	eventTTL       = 2 * time.Minute
	leaseReuse     = eventTTL / 20
	eventsPerLease = 1000
)

// A server sends the requests of one kube-apiserver, over one connection.
type server struct {
	*replay
	number     int
	connection *grpc.ClientConn
	jobs       chan job
	podWatcher *watcher

	leaseMutex   sync.Mutex
	lease        int64
	leaseUses    int
	leaseGranted time.Time
}

// A job is one write of a series.
type job struct {
	series *series
	index  int
}

// connect prefers the member with this number. If the connection fails, gRPC tries the following members in turn.
func connect(endpoints []string, number int, config *tls.Config) (*grpc.ClientConn, error) {
	var state resolver.State
	for offset := range endpoints {
		_, address, _ := strings.Cut(endpoints[(number+offset)%len(endpoints)], "://")
		state.Addresses = append(state.Addresses, resolver.Address{Addr: address, ServerName: address})
	}
	members := manual.NewBuilderWithScheme("members")
	members.InitialState(state)
	security := insecure.NewCredentials()
	if config != nil {
		security = credentials.NewTLS(config)
	}
	return grpc.NewClient("members:///store", grpc.WithResolvers(members), grpc.WithTransportCredentials(security),
		grpc.WithStaticStreamWindowSize(windowBytes), grpc.WithStaticConnWindowSize(windowBytes),
		grpc.WithReadBufferSize(bufferBytes), grpc.WithWriteBufferSize(bufferBytes), grpc.WithDisableRetry(), grpc.WithIdleTimeout(0),
		grpc.WithDefaultCallOptions(grpc.ForceCodecV2(codec{}), grpc.WaitForReady(true), grpc.MaxCallRecvMsgSize(math.MaxInt32)))
}

// call reports whether it has repeated the request, which it does only in a run with faults.
func (s *server) call(method string, request, response any) (isRepeated bool, err error) {
	for ; ; isRepeated = true {
		err := s.connection.Invoke(s.ctx, method, request, response)
		if err == nil || !s.retries || s.ctx.Err() != nil || !isTransient(err) {
			return isRepeated, err
		}
		s.tally.update(func() { s.tally.retries++ })
		time.Sleep(retryPause)
	}
}

// isTransient includes the codes with which an etcd member ends requests when it stops.
func isTransient(err error) bool {
	code := status.Code(err)
	return code == codes.Unavailable || code == codes.Canceled || code == codes.Unknown || code == codes.DeadlineExceeded
}

// A writer has the buffers for one write at a time.
type writer struct {
	*server
	key, request []byte
	response     txnResponse
}

func (w *writer) work() {
	for job := range w.jobs {
		if err := w.write(job); err != nil {
			w.tally.noteProblem(&w.tally.failed, err)
			// gRPC may still be reading the buffer of a failed request.
			w.request = nil
		}
		w.pending.Done()
	}
}

func (w *writer) write(job job) (err error) {
	resource, number, now := job.series.resource, job.series.object(job.index), time.Now()
	txn := write{value: job.series.value, id: resource.identify(number)}
	w.key = resource.key.appendTo(w.key[:0], txn.id, now)
	txn.key = w.key
	var object *slot
	if len(resource.slots) > 0 {
		object = &resource.slots[number%len(resource.slots)]
		object.Lock()
		defer object.Unlock()
		txn.expected = object.revision
	} else if txn.lease, err = w.sharedLease(); err != nil {
		return err
	}
	w.request = txn.appendTo(w.request[:0], now)
	revision, err := w.commit()
	if err != nil {
		return fmt.Errorf("cannot write %s: %w", w.key, err)
	}
	if object != nil {
		if object.revision = revision; txn.value == nil {
			object.revision = 0
		}
	}
	resource.writes.Add(1)
	w.tally.noteWrite(w.number, revision, job.series.due(job.index)-w.warmUp, w.now())
	return nil
}

// commit returns the revision of the write, or 0 for a delete whose response was lost.
func (w *writer) commit() (int64, error) {
	isRepeated, err := w.call(pb.KV_Txn_FullMethodName, &w.request, &w.response)
	if isRepeated {
		w.request = nil
	}
	switch {
	case err != nil || w.response.succeeded:
		return w.response.revision, err
	case !isRepeated:
		return 0, errConflict
	}
	// Nobody else writes the key, so an earlier attempt has succeeded.
	var stored rangeResponse
	_, err = w.call(pb.KV_Range_FullMethodName, &pb.RangeRequest{Key: w.key}, &stored)
	return stored.lastModRevision, err
}

var errConflict = errors.New("its mod revision is not that of the last acknowledged write")

func (s *server) sharedLease() (int64, error) {
	s.leaseMutex.Lock()
	defer s.leaseMutex.Unlock()
	if s.leaseUses == eventsPerLease || time.Since(s.leaseGranted) > leaseReuse {
		var granted pb.LeaseGrantResponse
		request := &pb.LeaseGrantRequest{TTL: int64((eventTTL + leaseReuse).Seconds())}
		if _, err := s.call(pb.Lease_LeaseGrant_FullMethodName, request, &granted); err != nil {
			return 0, fmt.Errorf("cannot grant a lease: %w", err)
		}
		s.lease, s.leaseUses, s.leaseGranted = granted.ID, 0, time.Now()
	}
	s.leaseUses++
	return s.lease, nil
}
