package main

import (
	"context"
	"errors"
	"fmt"

	pb "go.etcd.io/etcd/api/v3/etcdserverpb"
	clientv3 "go.etcd.io/etcd/client/v3"
)

const (
	dataPrefix, dataEnd = "data/", "data0"
	storedPrefix        = dataPrefix + "stored/"
	lockName            = dataPrefix + "lock"
	// It is written once, before the cluster is filled.
	unchangedKey   = dataPrefix + "quiet"
	longTTLSeconds = 3600
	costWorkers    = 64
)

// Each adds p.size of its kind to the cluster, where the probes come across them.
var dimensions = map[string]func(p *prober) error{
	"keys":       func(p *prober) error { return p.putKeys(storedPrefix, p.size) },
	"tombstones": func(p *prober) error { return p.putEarlierHolders() },
	"revisions":  func(p *prober) error { return p.overwrite(storedPrefix, 5) },
	"watchers":   addWatchers,
	"leases": func(p *prober) error {
		const first = 1000
		if err := inParallel(p.size, costWorkers, func(number int) error {
			_, err := pb.NewLeaseClient(p.leader).LeaseGrant(p.ctx, &pb.LeaseGrantRequest{ID: int64(first + number), TTL: longTTLSeconds})
			return err
		}); err != nil {
			return err
		}
		return p.write(p.size, fillOps, func(number int) clientv3.Op {
			return clientv3.OpPut(numbered("leased/", number), "", clientv3.WithLease(clientv3.LeaseID(first+number)))
		})
	},
	"roles": func(p *prober) error {
		return inParallel(p.size, costWorkers, func(number int) error { return p.grantPrefix(numbered("role/", number) + "/") })
	},
	"connections": func(p *prober) error {
		for number := range p.size {
			client, err := clientv3.New(clientv3.Config{Endpoints: p.leaderURL, Logger: p.clients[0].GetLogger()})
			if err != nil {
				return err
			}
			ctx, cancel := context.WithTimeout(p.asUser, connectTimeout)
			_, err = client.Get(ctx, unchangedKey, clientv3.WithSerializable())
			cancel()
			if err != nil {
				return fmt.Errorf("connection %d got no response; raise the limit on open files, or lower --size: %w", number+1, err)
			}
		}
		return nil
	},
}

// addWatchers watches one common key, separate keys and separate ranges in equal parts. None gets an event.
func addWatchers(p *prober) error {
	stream, err := pb.NewWatchClient(p.leader).Watch(p.asUser)
	if err != nil {
		return err
	}
	sent := make(chan error, 1)
	go func() {
		sent <- inParallel(p.size, 1, func(number int) error {
			own := numbered(dataPrefix+"watched/", number)
			keys := [][2]string{{unchangedKey, ""}, {own, ""}, {own + "/", own + "0"}}[number%3]
			return stream.Send(createWatcher(keys[0], keys[1], 0))
		})
	}()
	for range p.size {
		if response, err := stream.Recv(); err != nil || response.Canceled {
			return errors.Join(err, fmt.Errorf("a watcher was refused: %v", response))
		}
	}
	return <-sent
}
