package main

import (
	"errors"
	"fmt"
	"math/rand/v2"
	"sync"
	"sync/atomic"

	clientv3 "go.etcd.io/etcd/client/v3"
)

const (
	podsPerNamespace = 100
	// An hour then has Kubernetes' five minutes between compactions.
	compactionsPerRun = 12
)

// largeLoad has -keys pods of -value-bytes, and keeps as many revisions of history.
func largeLoad(r *run) *apiLoad {
	namespaces := max(r.keys/podsPerNamespace, 1)
	return &apiLoad{
		run:            r,
		revisions:      make([]atomic.Int64, namespaces*podsPerNamespace),
		namespaces:     namespaces,
		objectBytes:    func() int { return r.valueBytes },
		compactSeconds: max(int(r.measured.Seconds())/compactionsPerRun, 1),
		keptRevisions:  int64(r.keys),
	}
}

// largeFill creates the pods and makes -updates random updates for each, with compactions. It measures nothing.
func largeFill(r *run) error {
	l := largeLoad(r)
	if err := l.createPods(); err != nil {
		return err
	}
	count := len(l.revisions)
	for range r.updates * compactionsPerRun {
		err := inParallel(count/compactionsPerRun, writers, func(number int) error {
			_, err := l.client(number).Put(l.ctx, l.podKey(rand.IntN(count)), l.object())
			return err
		})
		if err == nil {
			_, err = l.compact(l.client(0))
		}
		if err != nil {
			return err
		}
	}
	return nil
}

// largeKubernetes is the workload `kubernetes` on the pods of largeFill.
func largeKubernetes(r *run) error {
	l := largeLoad(r)
	err := inParallel(l.namespaces, 1, func(namespace int) error {
		prefix := namespacePrefix(namespace)
		answer, err := l.client(0).Get(l.ctx, prefix, clientv3.WithPrefix(), clientv3.WithKeysOnly())
		if err != nil {
			return err
		}
		for _, pair := range answer.Kvs {
			var pod int
			if _, err := fmt.Sscanf(string(pair.Key), prefix+"pod-%d", &pod); err != nil || pod >= len(l.revisions) {
				return fmt.Errorf("%s is not from large-fill with the same -keys", pair.Key)
			}
			l.revisions[pod].Store(pair.ModRevision)
		}
		return nil
	})
	if err != nil {
		return err
	}
	return l.start()
}

// inParallel calls work for each number below count. A worker stops at its first error.
func inParallel(count, workers int, work func(number int) error) error {
	var group sync.WaitGroup
	failures := make([]error, workers)
	for worker := range workers {
		group.Go(func() {
			for number := worker; number < count && failures[worker] == nil; number += workers {
				failures[worker] = work(number)
			}
		})
	}
	group.Wait()
	return errors.Join(failures...)
}
