package main

import (
	"context"
	"flag"
	"fmt"
	"net"
	"os"
	"sync"
	"time"

	clientv3 "go.etcd.io/etcd/client/v3"
	"google.golang.org/grpc"
)

// Leases that are granted at the same time.
const holderGrants = 100

// runHolder keeps many leases alive with one client, as a service registry does. It prints "connected" for each
// connection, and "round N." when all leases have been renewed N times. It fails if a lease is lost.
func runHolder() {
	leases := flag.Int("leases", 1, "the number of leases")
	ttl := flag.Int64("ttl", 60, "their time to live in seconds")
	flag.Parse()
	fmt.Fprintln(os.Stderr, "error:", hold(flag.Args(), *leases, *ttl))
	os.Exit(1)
}

func hold(endpoints []string, leases int, ttl int64) error {
	dial := func(ctx context.Context, address string) (net.Conn, error) {
		connection, err := (&net.Dialer{}).DialContext(ctx, "tcp", address)
		if err == nil {
			fmt.Println("connected")
		}
		return connection, err
	}
	client, err := clientv3.New(clientv3.Config{
		Endpoints: endpoints,
		// The client also waits this long for the first renewal of a lease.
		DialTimeout: time.Minute,
		DialOptions: []grpc.DialOption{grpc.WithContextDialer(dial)},
	})
	if err != nil {
		return err
	}
	defer client.Close()
	var mutex sync.Mutex
	renewed := map[int]int{}
	granting, failures := make(chan struct{}, holderGrants), make(chan error)
	keep := func() error {
		granting <- struct{}{}
		lease, err := client.Grant(context.Background(), ttl)
		<-granting
		if err != nil {
			return err
		}
		renewals, err := client.KeepAlive(context.Background(), lease.ID)
		if err != nil {
			return err
		}
		round := 0
		for range renewals {
			round++
			mutex.Lock()
			if renewed[round]++; renewed[round] == leases {
				fmt.Printf("round %d.\n", round)
			}
			mutex.Unlock()
		}
		return fmt.Errorf("lease %x is lost after %d renewals", lease.ID, round)
	}
	for range leases {
		go func() { failures <- keep() }()
	}
	return <-failures
}
