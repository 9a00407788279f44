package main

import (
	"cmp"
	"context"
	"errors"
	"fmt"
	"net"
	"sync/atomic"
	"time"

	"go.etcd.io/etcd/client/pkg/v3/transport"
	clientv3 "go.etcd.io/etcd/client/v3"
	"go.uber.org/zap"
	"google.golang.org/grpc"
)

const (
	leaseSeconds = 60
	// Clients come from many loopback addresses, as pods do, so that no limit for one address applies.
	clientsPerAddress = 60
)

var errHangs = errors.New("the client hangs")

// A profile says who a client is, and what it holds besides its connection.
type profile struct {
	Prefix         string
	HasWatch       bool `json:"has_watch"`
	HasLease       bool `json:"has_lease"`
	CA, Cert, Key  string
	User, Password string
}

func (p profile) config(endpoint string) (config clientv3.Config, err error) {
	config = clientv3.Config{Endpoints: []string{endpoint}, Username: p.User, Password: p.Password, Logger: zap.NewNop()}
	// The client also waits this long for the first renewal of a lease.
	config.DialTimeout = 2 * timeout
	if p.CA != "" {
		config.TLS, err = transport.TLSInfo{TrustedCAFile: p.CA, CertFile: p.Cert, KeyFile: p.Key}.ClientConfig()
	}
	return config, err
}

type client struct {
	profile
	etcd  *clientv3.Client
	lease clientv3.LeaseID
	// intact ends when the connection or a stream breaks, which etcd's client hides by trying again.
	intact    context.Context
	interrupt context.CancelCauseFunc
	// usable ends when the application has lost its watch or its lease.
	usable           context.Context
	fail             context.CancelCauseFunc
	events, revision atomic.Int64
}

// connect returns a client that has got everything in its profile without an interruption.
func connect(config clientv3.Config, p profile, number int) (*client, error) {
	c := &client{profile: p}
	c.intact, c.interrupt = context.WithCancelCause(context.Background())
	c.usable, c.fail = context.WithCancelCause(context.Background())
	defer time.AfterFunc(timeout, func() { c.interrupt(errHangs) }).Stop()
	stopFailing := context.AfterFunc(c.intact, func() { c.fail(context.Cause(c.intact)) })

	dialer := net.Dialer{LocalAddr: &net.TCPAddr{IP: net.IPv4(127, 0, 1, byte(1+number/clientsPerAddress%250))}}
	var hasDialed atomic.Bool
	dial := func(ctx context.Context, address string) (net.Conn, error) {
		if hasDialed.Swap(true) {
			c.interrupt(errors.New("the connection was closed"))
		}
		return dialer.DialContext(ctx, "tcp", address)
	}
	config.Context = c.usable
	config.DialOptions = []grpc.DialOption{grpc.WithContextDialer(dial), grpc.WithChainStreamInterceptor(c.observeStream)}
	var err error
	if c.etcd, err = clientv3.New(config); err != nil {
		return nil, cmp.Or(context.Cause(c.intact), err)
	}
	if err = c.begin(); err != nil || !stopFailing() {
		defer c.etcd.Close()
		return nil, cmp.Or(context.Cause(c.intact), err)
	}
	return c, nil
}

func (c *client) observeStream(ctx context.Context, stream *grpc.StreamDesc, connection *grpc.ClientConn, method string,
	open grpc.Streamer, options ...grpc.CallOption) (grpc.ClientStream, error) {
	ended := grpc.OnFinish(func(err error) {
		if ctx.Err() == nil {
			c.interrupt(fmt.Errorf("%s ended: %v", method, err))
		}
	})
	return open(ctx, stream, connection, method, append([]grpc.CallOption{ended}, options...)...)
}

func (c *client) begin() error {
	if _, err := c.etcd.Get(c.usable, c.Prefix); err != nil {
		return fmt.Errorf("get: %w", err)
	}
	if c.HasLease {
		if err := c.keepLease(); err != nil {
			return fmt.Errorf("lease: %w", err)
		}
	}
	if c.HasWatch {
		return c.watch()
	}
	// A full member answers requests for a moment before it closes the connection, but it refuses streams at once.
	ctx, cancel := context.WithCancel(c.usable)
	defer cancel()
	return checkCreated(<-c.etcd.Watch(ctx, c.Prefix, clientv3.WithCreatedNotify()))
}

func checkCreated(response clientv3.WatchResponse) error {
	if !response.Created || response.Canceled {
		return fmt.Errorf("the watch was not created: %v", response.Err())
	}
	return nil
}

func (c *client) keepLease() error {
	lease, err := c.etcd.Grant(c.usable, leaseSeconds)
	if err != nil {
		return err
	}
	c.lease = lease.ID
	renewals, err := c.etcd.KeepAlive(c.usable, lease.ID)
	if err != nil {
		return err
	}
	if <-renewals == nil {
		return errors.New("it was never renewed")
	}
	go func() {
		for range renewals {
		}
		c.fail(errors.New("the lease is lost"))
	}()
	return nil
}

func (c *client) watch() error {
	responses := c.etcd.Watch(c.usable, c.Prefix, clientv3.WithPrefix(), clientv3.WithCreatedNotify())
	last := <-responses
	if err := checkCreated(last); err != nil {
		return err
	}
	go func() {
		for last = range responses {
			for _, event := range last.Events {
				c.events.Add(1)
				c.revision.Store(event.Kv.ModRevision)
			}
		}
		c.fail(fmt.Errorf("the watch has ended: %v", last.Err()))
	}()
	return nil
}

// check fails unless the client can read, its lease exists, and its watch gets the event of this revision.
func (c *client) check(revision int64) error {
	ctx, cancel := context.WithTimeoutCause(c.usable, timeout, errHangs)
	defer cancel()
	for c.HasWatch && c.revision.Load() < revision && ctx.Err() == nil {
		time.Sleep(10 * time.Millisecond)
	}
	_, err := c.etcd.Get(ctx, c.Prefix)
	if err == nil && c.HasLease {
		var lease *clientv3.LeaseTimeToLiveResponse
		if lease, err = c.etcd.TimeToLive(ctx, c.lease); err == nil && lease.TTL < 0 {
			err = errors.New("the lease has expired")
		}
	}
	return cmp.Or(context.Cause(ctx), err)
}
