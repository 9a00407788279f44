package nodes

import (
	"context"
	"errors"
	"fmt"
	"sync"
	"sync/atomic"
	"time"

	pb "go.etcd.io/etcd/api/v3/etcdserverpb"
	"go.etcd.io/etcd/api/v3/v3rpc/rpctypes"
	"google.golang.org/grpc"
	"google.golang.org/grpc/metadata"
)

// A watcher holds one recorded watch on a stream of its own, and checks its events.
type watcher struct {
	Watch
	server *server
	// It is nil if the replay writes nothing that the watch must receive.
	resource *resource
	received atomic.Int64
	// The watcher has seen everything up to this revision.
	revision  int64
	isCreated atomic.Bool

	sendMutex sync.Mutex
	stream    grpc.ClientStream
}

var errCancelled = errors.New("the store cancelled it")

// run resumes the watch when its connection fails. In the other cases, etcd's Go client closes the watch, and
// kube-apiserver lists the resource again. They count as cancellations.
func (w *watcher) run() {
	tally, wasCounted := w.server.tally, false
	for {
		wasCreated, err := w.receive()
		if w.server.ctx.Err() != nil {
			return
		}
		wasCounted = wasCounted && !wasCreated
		isResumed := w.server.retries && isTransient(err) && !errors.Is(err, errCancelled) &&
			!errors.Is(rpctypes.Error(err), rpctypes.ErrNoLeader)
		if !isResumed && !wasCounted {
			wasCounted = true
			tally.noteProblem(&tally.cancelled, fmt.Errorf("the watch of %s ended: %w", w.Key, err))
		}
		if errors.Is(err, errCancelled) {
			w.revision = 0
		}
		time.Sleep(retryPause)
	}
}

func (w *watcher) receive() (wasCreated bool, err error) {
	ctx, cancel := context.WithCancel(w.server.ctx)
	defer cancel()
	ctx = metadata.AppendToOutgoingContext(ctx, rpctypes.MetadataRequireLeaderKey, rpctypes.MetadataHasLeader)
	stream, err := w.server.connection.NewStream(ctx, &pb.Watch_ServiceDesc.Streams[0], pb.Watch_Watch_FullMethodName)
	if err != nil {
		return false, err
	}
	create := &pb.WatchCreateRequest{Key: []byte(w.Key), RangeEnd: []byte(w.RangeEnd), PrevKv: w.PrevKV, ProgressNotify: w.ProgressNotify}
	if w.revision > 0 {
		create.StartRevision = w.revision + 1
	}
	// RecvMsg returns the reason why a request was not sent.
	_ = stream.SendMsg(&pb.WatchRequest{RequestUnion: &pb.WatchRequest_CreateRequest{CreateRequest: create}})
	w.sendMutex.Lock()
	w.stream = stream
	w.sendMutex.Unlock()
	for response := new(watchResponse); ; wasCreated = true {
		if err := stream.RecvMsg(response); err != nil {
			return wasCreated, err
		}
		if response.canceled {
			return wasCreated, fmt.Errorf("%w: %q", errCancelled, response.cancelReason)
		}
		if err := w.accept(response); err != nil {
			w.server.tally.noteProblem(&w.server.tally.wrongEvents, fmt.Errorf("the watch of %s: %w", w.Key, err))
		}
		if w.resource != nil {
			w.server.tally.noteEvents(response.events, w.server.now())
		}
	}
}

// accept relies on each revision changing at most one watched key.
func (w *watcher) accept(response *watchResponse) (err error) {
	if response.created {
		w.isCreated.Store(true)
	} else if len(response.events) == 0 {
		w.revision = max(w.revision, response.revision)
	}
	for _, event := range response.events {
		if event.revision <= w.revision {
			err = fmt.Errorf("revision %d arrived after revision %d", event.revision, w.revision)
		} else if event.lacksPrevious && w.PrevKV {
			err = fmt.Errorf("revision %d has no previous value", event.revision)
		}
		w.revision = event.revision
	}
	w.received.Add(int64(len(response.events)))
	return err
}

func (w *watcher) requestProgress() {
	w.sendMutex.Lock()
	defer w.sendMutex.Unlock()
	_ = w.stream.SendMsg(&pb.WatchRequest{RequestUnion: &pb.WatchRequest_ProgressRequest{ProgressRequest: &pb.WatchProgressRequest{}}})
}

// missing returns the number of acknowledged writes whose events have not arrived.
func (w *watcher) missing() int64 {
	if w.resource == nil {
		return 0
	}
	return w.resource.writes.Load() - w.received.Load()
}
