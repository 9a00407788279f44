// Command crowd connects many of etcd's Go clients to the member whose URL is its argument. It reads commands as JSON
// from its standard input, prints one line of JSON for each, and exits when the input ends.
package main

import (
	"context"
	"encoding/json"
	"errors"
	"fmt"
	"io"
	"log"
	"os"
	"strings"
	"sync"
	"sync/atomic"
	"time"

	clientv3 "go.etcd.io/etcd/client/v3"
)

const (
	// The number of clients that connect or are checked at the same time.
	workers = 8
	timeout = 30 * time.Second
	// A client tries again after this time, so that an election doesn't count as a refusal.
	retryPause = 500 * time.Millisecond
)

type command struct {
	Verb       string
	Count      int
	Profile    profile
	ValueBytes int `json:"value_bytes"`
}

type report struct {
	// The clients or puts for which the command succeeded, and the first failure.
	Served int    `json:"served"`
	Error  string `json:"error,omitempty"`
	// The admitted clients that have ever lost their connection or a stream.
	Interrupted int `json:"interrupted"`
	// The events that all watches have received.
	Events int64 `json:"events"`
}

type crowd struct {
	endpoint string
	clients  []*client
}

func main() {
	if len(os.Args) != 2 {
		log.Fatal("usage: crowd URL")
	}
	c := crowd{endpoint: os.Args[1]}
	input, output := json.NewDecoder(os.Stdin), json.NewEncoder(os.Stdout)
	for {
		var next command
		if err := input.Decode(&next); errors.Is(err, io.EOF) {
			return
		} else if err != nil {
			log.Fatal("cannot read a command: ", err)
		}
		if err := output.Encode(c.run(next)); err != nil {
			log.Fatal("cannot print a report: ", err)
		}
	}
}

func (c *crowd) run(next command) (r report) {
	var err error
	switch next.Verb {
	case "add":
		r.Served, err = c.add(next.Count, next.Profile)
	case "retry":
		r.Served, err = c.retry(next.Count, next.Profile)
	case "check":
		r.Served, err = c.check()
	case "put":
		r.Served, err = c.put(next.Count, next.ValueBytes)
	default:
		log.Fatalf("unknown verb %q; expected add, retry, check or put", next.Verb)
	}
	if err != nil {
		r.Error = err.Error()
	}
	for _, one := range c.clients {
		r.Events += one.events.Load()
		if one.intact.Err() != nil {
			r.Interrupted++
		}
	}
	return r
}

// add connects more clients, and stops at the first that fails twice.
func (c *crowd) add(count int, p profile) (int, error) {
	config, err := p.config(c.endpoint)
	if err != nil {
		return 0, err
	}
	var mutex sync.Mutex
	first := len(c.clients)
	return each(count, workers, func(number int) error {
		one, err := connect(config, p, first+number)
		if err != nil {
			time.Sleep(retryPause)
			one, err = connect(config, p, first+number)
		}
		if err == nil {
			mutex.Lock()
			defer mutex.Unlock()
			c.clients = append(c.clients, one)
		}
		return err
	})
}

// retry starts clients that all have the default address, and keep trying to open a watch until the program exits.
func (c *crowd) retry(count int, p profile) (int, error) {
	config, err := p.config(c.endpoint)
	if err != nil {
		return 0, err
	}
	for range count {
		go func() {
			for ; ; time.Sleep(retryPause) {
				if etcd, err := clientv3.New(config); err == nil {
					for range etcd.Watch(context.Background(), p.Prefix) {
					}
					etcd.Close()
				}
			}
		}()
	}
	return count, nil
}

// check lets the first client of each prefix write a key, and then checks all clients.
func (c *crowd) check() (int, error) {
	ctx, cancel := context.WithTimeout(context.Background(), 4*timeout)
	defer cancel()
	revisions := map[string]int64{}
	for _, one := range c.clients {
		if revisions[one.Prefix] == 0 {
			response, err := one.etcd.Put(ctx, one.Prefix, "")
			if err != nil {
				return 0, fmt.Errorf("put %s: %w", one.Prefix, err)
			}
			revisions[one.Prefix] = response.Header.Revision
		}
	}
	return each(len(c.clients), workers, func(number int) error {
		one := c.clients[number]
		return one.check(revisions[one.Prefix])
	})
}

// put lets the first client send all puts at the same time.
func (c *crowd) put(count, valueBytes int) (int, error) {
	ctx, cancel := context.WithTimeout(context.Background(), timeout)
	defer cancel()
	one, value := c.clients[0], strings.Repeat("v", valueBytes)
	return each(count, count, func(number int) error {
		_, err := one.etcd.Put(ctx, fmt.Sprint(one.Prefix, number), value)
		return err
	})
}

// each calls work with the numbers below count until a call fails. It returns the number of successes.
func each(count, parallel int, work func(int) error) (int, error) {
	ctx, fail := context.WithCancelCause(context.Background())
	defer fail(nil)
	var started, succeeded atomic.Int64
	var group sync.WaitGroup
	for range parallel {
		group.Go(func() {
			for ctx.Err() == nil {
				number := int(started.Add(1)) - 1
				if number >= count {
					return
				}
				if err := work(number); err != nil {
					fail(err)
					return
				}
				succeeded.Add(1)
			}
		})
	}
	group.Wait()
	return int(succeeded.Load()), context.Cause(ctx)
}
