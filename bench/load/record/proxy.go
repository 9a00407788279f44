package main

import (
	"cmp"
	"encoding/json"
	"errors"
	"fmt"
	"io"
	"net"
	"os"
	"path"
	"path/filepath"
	"slices"
	"strings"
	"sync"

	pb "go.etcd.io/etcd/api/v3/etcdserverpb"
	"google.golang.org/grpc"
	"google.golang.org/grpc/credentials/insecure"
	"google.golang.org/grpc/metadata"
	"google.golang.org/protobuf/encoding/prototext"
	"google.golang.org/protobuf/proto"
	"google.golang.org/protobuf/types/known/emptypb"

	"raftery.dev/bench/load/nodes"
)

// A proxy passes all requests on to the store, and records them.
type proxy struct {
	store *grpc.ClientConn

	mutex   sync.Mutex
	watches []nodes.Watch
	// Requests are recorded only while a step has a name.
	step     string
	requests []string
	values   map[string][]byte
}

func startProxy(listener net.Listener, store string) (*proxy, error) {
	connection, err := grpc.NewClient(store, grpc.WithTransportCredentials(insecure.NewCredentials()))
	if err != nil {
		return nil, err
	}
	p := &proxy{store: connection, values: map[string][]byte{}}
	go func() { _ = grpc.NewServer(grpc.UnknownServiceHandler(p.forward)).Serve(listener) }()
	return p, nil
}

// forward relies on an empty message keeping all unknown fields.
func (p *proxy) forward(_ any, client grpc.ServerStream) error {
	method, _ := grpc.MethodFromServerStream(client)
	headers, _ := metadata.FromIncomingContext(client.Context())
	store, err := p.store.NewStream(metadata.NewOutgoingContext(client.Context(), headers),
		&grpc.StreamDesc{ClientStreams: true, ServerStreams: true}, method, grpc.WaitForReady(true))
	if err != nil {
		return err
	}
	go func() {
		for request := new(emptypb.Empty); client.RecvMsg(request) == nil; request = new(emptypb.Empty) {
			p.note(path.Base(method), request.ProtoReflect().GetUnknown())
			_ = store.SendMsg(request)
		}
		_ = store.CloseSend()
	}()
	for {
		response := new(emptypb.Empty)
		if err := store.RecvMsg(response); errors.Is(err, io.EOF) {
			return nil
		} else if err != nil {
			return err
		}
		if err := client.SendMsg(response); err != nil {
			return err
		}
	}
}

func (p *proxy) begin(step string) {
	p.mutex.Lock()
	defer p.mutex.Unlock()
	p.step = step
}

func (p *proxy) note(method string, encoded []byte) {
	request, isKnown := map[string]proto.Message{
		"Txn": &pb.TxnRequest{}, "Range": &pb.RangeRequest{}, "Watch": &pb.WatchRequest{}, "LeaseGrant": &pb.LeaseGrantRequest{},
	}[method]
	if !isKnown || proto.Unmarshal(encoded, request) != nil {
		return
	}
	p.mutex.Lock()
	defer p.mutex.Unlock()
	if watch, ok := request.(*pb.WatchRequest); ok && watch.GetCreateRequest() != nil {
		create := watch.GetCreateRequest()
		p.watches = append(p.watches, nodes.Watch{
			Key: string(create.Key), RangeEnd: string(create.RangeEnd), PrevKV: create.PrevKv, ProgressNotify: create.ProgressNotify,
		})
	}
	if p.step == "" {
		return
	}
	if txn, ok := request.(*pb.TxnRequest); ok && len(txn.Success) > 0 {
		if put := txn.Success[0].GetRequestPut(); put != nil && !strings.Contains(string(put.Key), "/apiserver-") {
			p.values[p.step], put.Value = put.Value, fmt.Appendf(nil, "%d bytes", len(put.Value))
		}
	}
	text := strings.Join(strings.Fields(prototext.Format(request)), " ")
	p.requests = append(p.requests, fmt.Sprintf("%s: %s %s\n", p.step, method, text))
}

func (p *proxy) save(directory string) error {
	p.mutex.Lock()
	defer p.mutex.Unlock()
	slices.SortFunc(p.watches, func(a, b nodes.Watch) int { return cmp.Compare(a.Key, b.Key) })
	var watches []byte
	for _, watch := range slices.Compact(p.watches) {
		line, err := json.Marshal(watch)
		if err != nil {
			return err
		}
		watches = append(append(watches, line...), '\n')
	}
	files := map[string][]byte{"watches.jsonl": watches, "requests.txt": []byte(strings.Join(p.requests, ""))}
	for _, name := range nodes.RecordedObjects {
		if files[name+".bin"] = p.values[name]; p.values[name] == nil {
			return fmt.Errorf("kube-apiserver wrote nothing in the step %s", name)
		}
	}
	for name, content := range files {
		if err := os.WriteFile(filepath.Join(directory, name), content, 0o644); err != nil {
			return err
		}
	}
	return nil
}
