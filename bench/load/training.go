package main

import (
	"errors"
	"io"
	"math/rand/v2"
	"os"
	"sync"

	pb "go.etcd.io/etcd/api/v3/etcdserverpb"
	clientv3 "go.etcd.io/etcd/client/v3"
)

const (
	keyRangeEnd = "bench0"
	// It is longer than any run.
	longTTLSeconds = 3600
	podPrefix      = "/registry/pods/"
)

// The mod revision of each key, as the last transaction has seen it.
var revisions sync.Map

func serializableGet(r *run, client int) (*pb.ResponseHeader, error) {
	return r.read(client, clientv3.WithSerializable())
}

// mix makes a fifth of the requests puts, and the others gets.
func mix(r *run, client int) (*pb.ResponseHeader, error) {
	if rand.IntN(5) == 0 {
		return put(r, client)
	}
	return get(r, client)
}

// update uses ten keys for each caller, so that most compares succeed even in a short run.
func update(r *run, client int) (*pb.ResponseHeader, error) {
	return r.compareAndPut(client, keyOf(rand.IntN(min(r.keys, 10*r.callers))), r.value(r.valueBytes))
}

// pacedUpdate writes as kube-apiserver does, while it watches with previous values.
func pacedUpdate(r *run) error {
	lease, err := r.client(0).Grant(r.ctx, longTTLSeconds)
	if err != nil {
		return err
	}
	var channels []clientv3.WatchChan
	for client := range min(3, len(r.clients)) {
		channel, err := r.watch(client, podPrefix, clientv3.WithPrevKV())
		if err != nil {
			return err
		}
		channels = append(channels, channel)
	}
	err = paced(func(r *run, client int) (*pb.ResponseHeader, error) {
		// Objects have 1 to 8 KiB, and compress to about half. The smallest has a lease, like an Event.
		pod := rand.IntN(8)
		value := make([]byte, (1+pod)<<10)
		for at := 0; at < len(value); at += 128 {
			copy(value[at:], r.value(min(64, r.valueBytes)))
		}
		var options []clientv3.OpOption
		if pod == 0 {
			options = append(options, clientv3.WithLease(lease.ID))
		}
		return r.compareAndPut(client, podPrefix+keyOf(pod), string(value), options...)
	})(r)
	for _, channel := range channels {
		go r.receive(channel, 0)
	}
	return err
}

// compareAndPut puts the key if it is unchanged since the last transaction, and reads it otherwise.
func (r *run) compareAndPut(client int, key, value string, options ...clientv3.OpOption) (*pb.ResponseHeader, error) {
	seen, _ := revisions.LoadOrStore(key, int64(0))
	answer, err := r.client(client).Txn(r.ctx).
		If(clientv3.Compare(clientv3.ModRevision(key), "=", seen)).
		Then(clientv3.OpPut(key, value, options...)).
		Else(clientv3.OpGet(key)).
		Commit()
	if err != nil {
		return nil, err
	}
	revisions.Store(key, answer.Header.Revision)
	for _, pair := range answer.Responses[0].GetResponseRange().GetKvs() {
		revisions.Store(key, pair.ModRevision)
	}
	return answer.Header, nil
}

// list reads all keys in pages of this size; 0 stands for a single request.
func list(pageKeys int64) request {
	return func(r *run, client int) (*pb.ResponseHeader, error) {
		for from := keyPrefix; ; {
			page, err := r.client(client).Get(r.ctx, from, clientv3.WithRange(keyRangeEnd), clientv3.WithLimit(pageKeys))
			if err != nil {
				return nil, err
			}
			if !page.More {
				return page.Header, nil
			}
			from = string(page.Kvs[len(page.Kvs)-1].Key) + "\x00"
		}
	}
}

func listStream(r *run, client int) (*pb.ResponseHeader, error) {
	all := &pb.RangeRequest{Key: []byte(keyPrefix), RangeEnd: []byte(keyRangeEnd)}
	stream, err := pb.NewKVClient(r.client(client).ActiveConnection()).RangeStream(r.ctx, all)
	var header *pb.ResponseHeader
	for err == nil {
		var part *pb.RangeStreamResponse
		if part, err = stream.Recv(); header == nil {
			header = part.GetRangeResponse().GetHeader()
		}
	}
	if errors.Is(err, io.EOF) {
		return header, nil
	}
	return nil, err
}

func grant(r *run, client int) (*pb.ResponseHeader, error) {
	lease, err := r.client(client).Grant(r.ctx, longTTLSeconds)
	if err != nil {
		return nil, err
	}
	return lease.ResponseHeader, nil
}

// saveSnapshot writes -snapshot-file, and measures nothing.
func saveSnapshot(r *run) error {
	file, err := os.Create(r.snapshotFile)
	if err != nil {
		return err
	}
	snapshot, err := r.client(0).Snapshot(r.ctx)
	if err == nil {
		_, err = io.Copy(file, snapshot)
	}
	return errors.Join(err, file.Close())
}
