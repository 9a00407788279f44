package main

import (
	"context"
	"errors"
	"fmt"
	"os"
	"time"

	clientv3 "go.etcd.io/etcd/client/v3"
	"go.etcd.io/etcd/client/v3/concurrency"
)

// Seconds that the observer's session lives without being renewed.
const observerTTL = 10

// runObserver keeps a watch and a session open through the first endpoint, with a client that knows all
// endpoints, as kube-apiserver does. It prints "ready", then the value of each put under "watched/". It
// fails if the watch or the session ends.
func runObserver() {
	if len(os.Args) < 2 {
		fmt.Fprintln(os.Stderr, "usage: etcd-observer ENDPOINT...")
		os.Exit(2)
	}
	fmt.Fprintln(os.Stderr, "error:", observe(os.Args[1:]))
	os.Exit(1)
}

func observe(endpoints []string) error {
	client, err := clientv3.New(clientv3.Config{Endpoints: endpoints[:1], DialTimeout: 5 * time.Second})
	if err != nil {
		return err
	}
	defer client.Close()
	ctx := clientv3.WithRequireLeader(context.Background())
	events := client.Watch(ctx, "watched/", clientv3.WithPrefix(), clientv3.WithPrevKV(), clientv3.WithCreatedNotify(), clientv3.WithProgressNotify())
	if created := <-events; !created.Created {
		return fmt.Errorf("the watch wasn't created: %w", created.Err())
	}
	session, err := concurrency.NewSession(client, concurrency.WithTTL(observerTTL))
	if err != nil {
		return err
	}
	// The session's stream is open once a renewal was answered on it.
	renewals, err := client.KeepAlive(context.Background(), session.Lease())
	if err != nil {
		return err
	}
	<-renewals
	client.SetEndpoints(endpoints...)
	fmt.Println("ready")
	for {
		select {
		case <-renewals:
		case <-session.Done():
			return errors.New("the session is lost")
		case response, isOpen := <-events:
			if !isOpen || response.Err() != nil {
				return fmt.Errorf("the watch has ended: %w", response.Err())
			}
			for _, event := range response.Events {
				fmt.Printf("saw %s.\n", event.Kv.Value)
			}
		}
	}
}
