package main

import (
	"context"
	"fmt"
	"math/rand/v2"

	clientv3 "go.etcd.io/etcd/client/v3"
	"go.etcd.io/etcd/client/v3/concurrency"
	"google.golang.org/protobuf/types/known/emptypb"
)

const (
	costPageKeys    = 500
	resumedWatchers = 2000
	lockRounds      = 100
)

// The jobs that etcd also runs.
var costJobs = map[string]func(*costRun) error{"pages": listInPages, "resume": resumeWatchers, "lock": takeFreeLock}

// listInPages reads all keys at one revision, as kube-apiserver does. After each page, a transaction creates, updates
// and deletes a key in the range. So a slower system gets no more writes than a faster one.
func listInPages(c *costRun) error {
	if err := c.putKeys(dataPrefix, c.size); err != nil {
		return err
	}
	client, random := c.clients[0], rand.New(rand.NewPCG(1, 1))
	cpu, err := c.cpuOf(fillPause, func() error {
		next, revision := dataPrefix, int64(0)
		for left := c.size; left > 0; left -= costPageKeys {
			page, err := client.Get(c.ctx, next, clientv3.WithRange(dataEnd), clientv3.WithLimit(costPageKeys), clientv3.WithRev(revision))
			if err != nil {
				return err
			}
			if page.Count != int64(left) || len(page.Kvs) != min(left, costPageKeys) {
				return fmt.Errorf("the page at %q has %d of %d keys, but %d are left", next, len(page.Kvs), page.Count, left)
			}
			if revision == 0 {
				revision = page.Header.Revision
			}
			next = string(page.Kvs[len(page.Kvs)-1].Key) + "\x00"
			changed := random.IntN(c.size)
			if _, err := client.Txn(c.ctx).Then(
				clientv3.OpPut(numbered(dataPrefix, random.IntN(c.size))+"-new", "value"),
				clientv3.OpPut(numbered(dataPrefix, changed+1), "updated"),
				clientv3.OpDelete(numbered(dataPrefix, changed)),
			).Commit(); err != nil {
				return err
			}
		}
		return nil
	})
	c.report("all keys in pages of 500, with the writes", cpu, asked)
	return err
}

// resumeWatchers starts watchers on one member from before c.size writes of other keys. Each has one event, which
// follows these writes.
func resumeWatchers(c *costRun) error {
	const smallKeys, largeKeys = 10, 100_000
	if err := c.putKeys("small/", smallKeys*resumedWatchers); err != nil {
		return err
	}
	if err := c.putKeys("large/", largeKeys); err != nil {
		return err
	}
	start, err := c.clients[0].Put(c.ctx, "start", "")
	if err != nil {
		return err
	}
	if err := c.overwrite("other/", fillOps); err != nil {
		return err
	}
	own := func(watcher int) string { return numbered("small/", smallKeys*watcher) }
	if err := c.write(resumedWatchers, fillOps, func(watcher int) clientv3.Op { return clientv3.OpPut(own(watcher), "last") }); err != nil {
		return err
	}
	if _, err := c.clients[0].Put(c.ctx, "large/last", "last"); err != nil {
		return err
	}
	s := c.settings
	s.endpoints, s.connections = c.clients[0].Endpoints()[0], resumedWatchers/10
	clients, err := connect(s)
	if err != nil {
		return err
	}
	// Each of these opens a stream of its own.
	var onStream []clientv3.Watcher
	for number := range resumedWatchers {
		onStream = append(onStream, clientv3.NewWatcher(clients[number%len(clients)]))
	}
	for _, shape := range []struct {
		name string
		keys func(watcher int) (key, end string)
	}{
		{"a key each", func(watcher int) (string, string) { return own(watcher), "" }},
		{"10 keys each", func(watcher int) (string, string) { return own(watcher), own(watcher + 1) }},
		{"the same 100,000 keys", func(int) (string, string) { return "large/", "large0" }},
	} {
		for _, streams := range []int{1, resumedWatchers} {
			ctx, cancel := context.WithCancel(c.ctx)
			cpu, err := c.cpuOf(fillPause, func() error {
				return inParallel(resumedWatchers, resumedWatchers, func(watcher int) error {
					key, end := shape.keys(watcher)
					got := <-onStream[watcher%streams].Watch(ctx, key, clientv3.WithRange(end), clientv3.WithRev(start.Header.Revision))
					if len(got.Events) != 1 || string(got.Events[0].Kv.Value) != "last" {
						return fmt.Errorf("the watcher of %s got %d events instead of its last write: %v", key, len(got.Events), got.Err())
					}
					return nil
				})
			})
			cancel()
			if err != nil {
				return err
			}
			c.report(fmt.Sprintf("%d watchers of %s, %d per stream", resumedWatchers, shape.name, resumedWatchers/streams), cpu, "")
		}
	}
	return nil
}

// takeFreeLock locks and unlocks after c.size earlier holders.
func takeFreeLock(c *costRun) error {
	if err := c.putEarlierHolders(); err != nil {
		return err
	}
	session, err := concurrency.NewSession(c.clients[0], concurrency.WithTTL(longTTLSeconds))
	if err != nil {
		return err
	}
	mutex, lease := concurrency.NewMutex(session, lockName), int64(session.Lease())
	for _, way := range []struct {
		name string
		lock func(context.Context) error
	}{
		{"Go's mutex", mutex.Lock},
		{"the Lock service", func(ctx context.Context) error {
			return c.clients[0].ActiveConnection().Invoke(ctx, lockService+"Lock", fields(lockName, lease), &emptypb.Empty{})
		}},
	} {
		cpu, err := c.cpuOf(fillPause, func() error {
			return inParallel(lockRounds, 1, func(int) error {
				if err := way.lock(c.ctx); err != nil {
					return err
				}
				_, err := c.clients[0].Delete(c.ctx, claimOf(lease))
				return err
			})
		})
		if err != nil {
			return err
		}
		c.report("lock and unlock with "+way.name, cpu/lockRounds, "")
	}
	return nil
}
