package nodes

import (
	"errors"
	"fmt"
	"strconv"
	"strings"
	"sync"
	"time"

	pb "go.etcd.io/etcd/api/v3/etcdserverpb"
	"go.etcd.io/etcd/api/v3/v3rpc/rpctypes"
)

const (
	// Below etcd's default limits for a transaction.
	fillBatchKeys = 100
	fillWriters   = 2 * apiServers
	// The page size of client-go.
	pageKeys   = 500
	compactKey = "compact_rev_key"
)

// fill stores the objects with which the run begins.
func (r *replay) fill(resource *resource) error {
	var group sync.WaitGroup
	failures := make([]error, fillWriters)
	for number := range fillWriters {
		group.Go(func() {
			w := writer{server: r.servers[number%apiServers]}
			for first := number * fillBatchKeys; first < resource.stored && failures[number] == nil; first += fillWriters * fillBatchKeys {
				failures[number] = w.putAll(resource, first, min(first+fillBatchKeys, resource.stored))
			}
		})
	}
	group.Wait()
	return errors.Join(failures...)
}

func (w *writer) putAll(resource *resource, first, end int) error {
	w.request = w.request[:0]
	for number := first; number < end; number++ {
		// The objects were last written at different times.
		written := time.Now().Add(-time.Duration(mix(uint64(number)) % uint64(podsPerNode*podInterval)))
		put := write{value: resource.value, id: resource.identify(number)}
		w.key = resource.key.appendTo(w.key[:0], put.id, written)
		put.key = w.key
		w.request = put.appendPut(w.request, written)
	}
	revision, err := w.commit()
	for number := first; number < end; number++ {
		resource.slots[number].revision = revision
	}
	return err
}

// readConsistently sends what a consistent list from the watch cache needs: the store's revision, and the progress
// of the watch.
func (s *server) readConsistently() error {
	request := &pb.RangeRequest{Key: []byte(strings.TrimSuffix(podsPrefix, "/")), Limit: 1}
	if _, err := s.call(pb.KV_Range_FullMethodName, request, &rangeResponse{}); err != nil {
		return fmt.Errorf("cannot read: %w", err)
	}
	s.podWatcher.requestProgress()
	return nil
}

// listPods reads all Pods in pages, at the revision of the first page.
func (s *server) listPods() error {
	request := &pb.RangeRequest{Key: []byte(podsPrefix), RangeEnd: []byte(s.podWatcher.RangeEnd), Limit: pageKeys}
	began, count := time.Now(), 0
	for page := (rangeResponse{more: true}); page.more; {
		if _, err := s.call(pb.KV_Range_FullMethodName, request, &page); err != nil {
			return fmt.Errorf("cannot list the Pods: %w", err)
		}
		if request.Revision == 0 {
			request.Revision = page.revision
		}
		request.Key, count = append(page.lastKey, 0), count+page.keys
	}
	// Creations and deletions that are in flight change the count a little.
	if stored := s.objects.pods.stored; max(count-stored, stored-count) > 1+stored/100 {
		return fmt.Errorf("the list has %d Pods instead of %d", count, stored)
	}
	s.tally.update(func() { s.tally.list = time.Since(began) })
	return nil
}

// A compactor does what that of kube-apiserver does in each interval.
type compactor struct {
	*server
	version, revision int64
}

func (c *compactor) compact() error {
	key, target := []byte(compactKey), c.revision
	put := &pb.PutRequest{Key: key, Value: []byte(strconv.FormatInt(target, 10))}
	request := &pb.TxnRequest{
		Compare: []*pb.Compare{{Key: key, Target: pb.Compare_VERSION, TargetUnion: &pb.Compare_Version{Version: c.version}}},
		Success: []*pb.RequestOp{{Request: &pb.RequestOp_RequestPut{RequestPut: put}}},
		Failure: []*pb.RequestOp{{Request: &pb.RequestOp_RequestRange{RequestRange: &pb.RangeRequest{Key: key}}}},
	}
	var response txnResponse
	if _, err := c.call(pb.KV_Txn_FullMethodName, request, &response); err != nil {
		return fmt.Errorf("cannot write %s: %w", key, err)
	}
	if c.version, c.revision = c.version+1, response.revision; target == 0 {
		return nil
	}
	isRepeated, err := c.call(pb.KV_Compact_FullMethodName, &pb.CompactionRequest{Revision: target}, &pb.CompactionResponse{})
	if err != nil && !(isRepeated && errors.Is(rpctypes.Error(err), rpctypes.ErrCompacted)) {
		return fmt.Errorf("cannot compact to revision %d: %w", target, err)
	}
	c.tally.update(func() { c.tally.compactions, c.tally.aftermathEnd = c.tally.compactions+1, c.now()+aftermath })
	return nil
}
