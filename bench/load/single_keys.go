package main

import (
	"errors"
	"fmt"
	"math/rand/v2"
	"time"

	pb "go.etcd.io/etcd/api/v3/etcdserverpb"
	clientv3 "go.etcd.io/etcd/client/v3"
)

const (
	keyPrefix = "bench/"
	// Sizes of the workload `watch`.
	watcherCount = 256
	watchWriters = 16
	// A lone request follows a pause this long, so that it finds the cluster idle.
	lonePause = 20 * time.Millisecond
)

type request func(r *run, client int) (*pb.ResponseHeader, error)

func (r *run) randomKey() string {
	return keyOf(rand.IntN(r.keys))
}

func keyOf(number int) string {
	return fmt.Sprintf("%s%08d", keyPrefix, number)
}

func put(r *run, client int) (*pb.ResponseHeader, error) {
	answer, err := r.client(client).Put(r.ctx, r.randomKey(), r.value(r.valueBytes))
	if err != nil {
		return nil, err
	}
	return answer.Header, nil
}

func get(r *run, client int) (*pb.ResponseHeader, error) {
	return r.read(client)
}

func (r *run) read(client int, options ...clientv3.OpOption) (*pb.ResponseHeader, error) {
	key := r.randomKey()
	answer, err := r.client(client).Get(r.ctx, key, options...)
	if err != nil {
		return nil, err
	}
	if len(answer.Kvs) != 1 {
		return nil, fmt.Errorf("%s doesn't exist; write the keys first", key)
	}
	return answer.Header, nil
}

// repeat starts callers with one request at a time. Each answer counts as `worth` operations.
func (r *run) repeat(callers int, send request, worth int64) {
	for caller := range callers {
		r.running.Go(func() {
			for sent := time.Now(); sent.Before(r.until); sent = time.Now() {
				if header, err := send(r, caller); r.record(sent, header, err) {
					r.operations.Add(worth)
				}
			}
		})
	}
}

func closedLoop(send request) workload {
	return func(r *run) error {
		r.begin()
		r.repeat(r.callers, send, 1)
		return nil
	}
}

// alone sends one request at a time to an idle cluster, through each client in turn.
func alone(send request) workload {
	return func(r *run) error {
		r.begin()
		r.running.Go(func() {
			for turn := 0; time.Now().Before(r.until); turn++ {
				time.Sleep(lonePause)
				sent := time.Now()
				if header, err := send(r, turn); r.record(sent, header, err) {
					r.operations.Add(1)
				}
			}
		})
		return nil
	}
}

func oneKeepAlive(r *run) error {
	lease, err := r.client(0).Grant(r.ctx, 60)
	if err != nil {
		return err
	}
	return alone(func(r *run, client int) (*pb.ResponseHeader, error) {
		answer, err := r.client(client).KeepAliveOnce(r.ctx, lease.ID)
		if err != nil {
			return nil, err
		}
		return answer.ResponseHeader, nil
	})(r)
}

// watchers counts the events that all watchers of all keys receive.
func watchers(r *run) error {
	var channels []clientv3.WatchChan
	for number := range watcherCount {
		channel, err := r.watch(number, keyPrefix)
		if err != nil {
			return err
		}
		channels = append(channels, channel)
	}
	r.begin()
	for _, channel := range channels {
		go r.receive(channel, 1)
	}
	r.repeat(watchWriters, put, 0)
	return nil
}

func (r *run) watch(client int, prefix string, options ...clientv3.OpOption) (clientv3.WatchChan, error) {
	options = append(options, clientv3.WithPrefix(), clientv3.WithCreatedNotify())
	channel := r.client(client).Watch(r.ctx, prefix, options...)
	if created := <-channel; !created.Created {
		return nil, errors.Join(fmt.Errorf("cannot watch %s", prefix), created.Err())
	}
	return channel, nil
}

// receive reads a watch until the run ends. Each event counts as `worth` operations.
func (r *run) receive(channel clientv3.WatchChan, worth int64) {
	for answer := range channel {
		if err := answer.Err(); err != nil {
			r.fail(err)
		} else if r.isMeasured(time.Now()) {
			r.operations.Add(worth * int64(len(answer.Events)))
		}
	}
}
