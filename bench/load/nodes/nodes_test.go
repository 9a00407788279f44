package nodes

import (
	"bytes"
	"fmt"
	"net"
	"os"
	"os/exec"
	"path/filepath"
	"slices"
	"testing"
	"time"

	pb "go.etcd.io/etcd/api/v3/etcdserverpb"
	"go.etcd.io/etcd/api/v3/mvccpb"
	"google.golang.org/protobuf/proto"
)

func TestWritesAreTheRecordedTransactions(t *testing.T) {
	key, now, value := []byte("key"), time.Now(), recordedTemplate("pod-running")
	put := func(lease int64) *pb.RequestOp {
		request := &pb.PutRequest{Key: key, Value: value.appendTo(nil, identity{}, now), Lease: lease}
		return &pb.RequestOp{Request: &pb.RequestOp_RequestPut{RequestPut: request}}
	}
	remove := &pb.RequestOp{Request: &pb.RequestOp_RequestDeleteRange{RequestDeleteRange: &pb.DeleteRangeRequest{Key: key}}}
	get := []*pb.RequestOp{{Request: &pb.RequestOp_RequestRange{RequestRange: &pb.RangeRequest{Key: key}}}}
	for _, c := range []struct {
		write   write
		success *pb.RequestOp
		failure []*pb.RequestOp
	}{
		{write{key: key, value: value, lease: 1 << 60}, put(1 << 60), nil},
		{write{key: key, value: value, expected: 300}, put(0), get},
		{write{key: key, expected: 7}, remove, get},
	} {
		compare := &pb.Compare{Key: key, Target: pb.Compare_MOD, TargetUnion: &pb.Compare_ModRevision{ModRevision: c.write.expected}}
		want, got := &pb.TxnRequest{Compare: []*pb.Compare{compare}, Success: []*pb.RequestOp{c.success}, Failure: c.failure}, &pb.TxnRequest{}
		if err := proto.Unmarshal(c.write.appendTo(nil, now), got); err != nil || !proto.Equal(got, want) {
			t.Errorf("expected revision %d: %v, %.300v", c.write.expected, err, got)
		}
	}
}

func TestObjectsDifferInNamesButUpdatesOnlyInTimes(t *testing.T) {
	now := time.Now()
	for _, name := range RecordedObjects {
		value := recordedTemplate(name)
		first := value.appendTo(nil, identity{1, 1, 1}, now)
		differences := func(other []byte) (count int) {
			for at := range first {
				if first[at] != other[at] {
					count++
				}
			}
			return count
		}
		update, other := differences(value.appendTo(nil, identity{1, 1, 1}, now.Add(leaseInterval))), differences(value.appendTo(nil, identity{2, 2, 2}, now))
		if update == 0 || update > 30 || other < 50 {
			t.Errorf("%s: an update changes %d bytes, and another object %d", name, update, other)
		}
		for _, recorded := range []string{RecordedNode, RecordedNamespace, RecordedApp, "ppppp", RecordedEvent, RecordedNodeIP, RecordedPodIP, RecordedOwnerUID} {
			if bytes.Contains(first, []byte(recorded)) {
				t.Errorf("%s still has %s", name, recorded)
			}
		}
	}
}

func TestTheScannerFindsEventsAndRefusesTruncation(t *testing.T) {
	pair := func(created, modified int64) *mvccpb.KeyValue {
		return &mvccpb.KeyValue{Key: []byte("k"), CreateRevision: created, ModRevision: modified, Value: []byte("v")}
	}
	message, _ := proto.Marshal(&pb.WatchResponse{Header: &pb.ResponseHeader{ClusterId: 1 << 63, Revision: 9}, Events: []*mvccpb.Event{
		{Kv: pair(5, 5)}, {Kv: pair(5, 6), PrevKv: pair(5, 5)}, {Kv: pair(5, 7)}, {Type: mvccpb.Event_DELETE, Kv: pair(0, 8)},
	}})
	var got watchResponse
	if err := got.scan(message); err != nil || got.revision != 9 || !slices.Equal(got.events, []event{{5, false}, {6, false}, {7, true}, {8, true}}) {
		t.Errorf("%v, %+v", err, got)
	}
	if allocations := testing.AllocsPerRun(10, func() { _ = got.scan(message) }); allocations > 0 {
		t.Errorf("%v allocations", allocations)
	}
	if got.scan(message[:len(message)-1]) == nil {
		t.Error("a truncated response is accepted")
	}
}

func TestAWatcherRefusesRepeatedAndIncompleteEvents(t *testing.T) {
	w := watcher{Watch: Watch{PrevKV: true}, revision: 4}
	for _, step := range []struct {
		response watchResponse
		isRight  bool
	}{
		{watchResponse{created: true, revision: 9}, true},
		{watchResponse{events: []event{{revision: 5}}}, true},
		{watchResponse{events: []event{{revision: 5}}}, false},
		{watchResponse{events: []event{{6, true}}}, false},
		{watchResponse{revision: 9}, true},
		{watchResponse{events: []event{{revision: 8}}}, false},
	} {
		if err := w.accept(&step.response); (err == nil) != step.isRight {
			t.Errorf("%+v: %v", step.response, err)
		}
	}
}

func TestTwelveMinutesEndWithACompaction(t *testing.T) {
	want := []time.Duration{90 * time.Second, 390 * time.Second, 690 * time.Second}
	if got := compactionTimes(12*time.Minute, 5*time.Minute); !slices.Equal(got, want) {
		t.Error(got)
	}
	if got := compactionTimes(time.Second, 5*time.Minute); got != nil {
		t.Error(got)
	}
}

func TestQuantilesAreAtMostTwoPercentTooHigh(t *testing.T) {
	var h histogram
	for millis := range 1000 {
		h.add(time.Duration(millis+1) * time.Millisecond)
	}
	for share, want := range map[float64]time.Duration{0.01: 10 * time.Millisecond, 0.5: 500 * time.Millisecond, 1: time.Second} {
		if got := h.quantile(share); got < want || got > want+want/50 {
			t.Errorf("%v: %v", share, got)
		}
	}
}

func TestAShortReplayOnEtcdLosesNothing(t *testing.T) {
	etcd, err := exec.LookPath(filepath.Join(os.Getenv("RAFTERY_TOOLS"), "etcd"))
	if err != nil {
		t.Skip("hack/tools/build.sh has not built etcd")
	}
	client, peer := freeURL(t), freeURL(t)
	store := exec.Command(etcd, "--data-dir="+t.TempDir(), "--unsafe-no-fsync", "--heartbeat-interval=10", "--election-timeout=100",
		"--listen-client-urls="+client, "--advertise-client-urls="+client, "--listen-peer-urls="+peer)
	if err := store.Start(); err != nil {
		t.Fatal(err)
	}
	defer func() { _, _ = store.Process.Kill(), store.Wait() }()
	r, err := newReplay(settings{endpoints: []string{client}, nodes: 200, isFull: true, duration: time.Second, compactEvery: time.Second / 2}, nil)
	if err != nil {
		t.Fatal(err)
	}
	defer time.AfterFunc(time.Minute, r.cancel).Stop()
	if err := r.prepare(); err != nil {
		t.Fatal(err)
	}
	if err := r.servers[0].listPods(); err != nil {
		t.Error(err)
	}
	if got := r.run(func(string, any) {}); got.FirstError != "" || got.Writes < 35 || got.Events < 4*apiServers {
		t.Errorf("%+v", got)
	}
}

func freeURL(t *testing.T) string {
	listener, err := net.Listen("tcp", "127.0.0.1:0")
	if err != nil {
		t.Fatal(err)
	}
	defer listener.Close()
	return fmt.Sprintf("http://%s", listener.Addr())
}
