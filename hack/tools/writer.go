package main

import (
	"context"
	"fmt"
	"os"
	"time"

	clientv3 "go.etcd.io/etcd/client/v3"
)

const (
	writerPause   = 10 * time.Millisecond
	writerTimeout = 20 * time.Second
)

// runWriter puts a key of its own again and again, and prints the member that has answered each put. It fails
// if a put fails or takes effect twice.
func runWriter() {
	if len(os.Args) < 2 {
		fmt.Fprintln(os.Stderr, "usage: etcd-writer ENDPOINT...")
		os.Exit(2)
	}
	fmt.Fprintln(os.Stderr, "error:", write(os.Args[1:]))
	os.Exit(1)
}

func write(endpoints []string) error {
	client, err := clientv3.New(clientv3.Config{Endpoints: endpoints})
	if err != nil {
		return err
	}
	defer client.Close()
	key := fmt.Sprintf("written/%d", os.Getpid())
	for puts := int64(0); ; puts++ {
		ctx, cancel := context.WithTimeout(context.Background(), writerTimeout)
		answer, err := client.Put(ctx, key, "", clientv3.WithPrevKV())
		cancel()
		if err != nil {
			return err
		}
		if version := answer.PrevKv.GetVersion(); version != puts {
			return fmt.Errorf("%d puts have made %d versions", puts, version)
		}
		fmt.Printf("put %d at %x.\n", puts+1, answer.Header.MemberId)
		time.Sleep(writerPause)
	}
}
