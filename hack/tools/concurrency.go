package main

import (
	"context"
	"errors"
	"fmt"
	"os"
	"strconv"
	"strings"
	"sync"
	"time"

	clientv3 "go.etcd.io/etcd/client/v3"
	"go.etcd.io/etcd/client/v3/concurrency"
)

const (
	recipesTimeout = 30 * time.Second
	// Seconds that a session's lease lives without being renewed.
	sessionTTL = 2
	workers    = 4
	rounds     = 5
)

// runConcurrency uses etcd's Go client and its recipes, as operators and databases do: sessions, locks,
// elections and software transactional memory. It prints what happened, without IDs, and fails with the
// first result that is wrong. It takes the files for TLS from etcdctl's environment variables.
func runConcurrency() {
	if len(os.Args) != 2 {
		fmt.Fprintln(os.Stderr, "usage: etcd-concurrency ENDPOINT,...")
		os.Exit(2)
	}
	if err := useRecipes(strings.Split(os.Args[1], ",")); err != nil {
		fmt.Fprintln(os.Stderr, "error:", err)
		os.Exit(1)
	}
}

func useRecipes(endpoints []string) error {
	config, err := clientv3.NewClientConfig(&clientv3.ConfigSpec{
		Endpoints:   endpoints,
		DialTimeout: 5 * time.Second,
		Secure: &clientv3.SecureConfig{
			Cacert: os.Getenv("ETCDCTL_CACERT"),
			Cert:   os.Getenv("ETCDCTL_CERT"),
			Key:    os.Getenv("ETCDCTL_KEY"),
		},
	}, nil)
	if err != nil {
		return err
	}
	client, err := clientv3.New(*config)
	if err != nil {
		return err
	}
	defer client.Close()
	ctx, cancel := context.WithTimeout(context.Background(), recipesTimeout)
	defer cancel()
	for _, recipe := range []struct {
		name string
		use  func(context.Context, *clientv3.Client) error
	}{
		{"session", useSession},
		{"lock", useLock},
		{"election", useElection},
		{"stm", useTransactions},
	} {
		if err := recipe.use(ctx, client); err != nil {
			return fmt.Errorf("%s: %w", recipe.name, err)
		}
	}
	return nil
}

// useSession keeps a key alive for longer than its lease, and ends the session.
func useSession(ctx context.Context, client *clientv3.Client) error {
	session, err := concurrency.NewSession(client, concurrency.WithTTL(sessionTTL))
	if err != nil {
		return err
	}
	if _, err := client.Put(ctx, "session", "here", clientv3.WithLease(session.Lease())); err != nil {
		return err
	}
	select {
	case <-session.Done():
		return errors.New("the session has expired although it was kept alive")
	case <-time.After((sessionTTL + 1) * time.Second):
	}
	if err := expectCount(ctx, client, "session", 1); err != nil {
		return err
	}
	if err := session.Close(); err != nil {
		return err
	}
	fmt.Println("session: kept alive and closed")
	return expectCount(ctx, client, "session", 0)
}

// useLock lets clients count with separate reads and writes, which only the lock makes atomic.
func useLock(ctx context.Context, client *clientv3.Client) error {
	count := func() error {
		session, err := concurrency.NewSession(client)
		if err != nil {
			return err
		}
		defer session.Close()
		mutex := concurrency.NewMutex(session, "lock")
		for range rounds {
			if err := mutex.Lock(ctx); err != nil {
				return err
			}
			if err := increment(ctx, client, "counter"); err != nil {
				return err
			}
			if err := mutex.Unlock(ctx); err != nil {
				return err
			}
		}
		return nil
	}
	if err := inParallel(count); err != nil {
		return err
	}
	answer, err := client.Get(ctx, "counter")
	if err != nil {
		return err
	}
	fmt.Printf("lock: %d clients have counted to %s\n", workers, answer.Kvs[0].Value)
	return tryLock(ctx, client)
}

// tryLock is refused while another session holds the lock, and gets it when that session ends.
func tryLock(ctx context.Context, client *clientv3.Client) error {
	holder, err := concurrency.NewSession(client)
	if err != nil {
		return err
	}
	other, err := concurrency.NewSession(client)
	if err != nil {
		return err
	}
	defer other.Close()
	if err := concurrency.NewMutex(holder, "lock").Lock(ctx); err != nil {
		return err
	}
	mutex := concurrency.NewMutex(other, "lock")
	fmt.Println("lock: while it is held:", mutex.TryLock(ctx))
	if err := holder.Close(); err != nil {
		return err
	}
	fmt.Println("lock: after the holder's session:", mutex.TryLock(ctx))
	return nil
}

// useElection lets two candidates lead in turn, while a third client observes them.
func useElection(ctx context.Context, client *clientv3.Client) error {
	var elections []*concurrency.Election
	for range 3 {
		session, err := concurrency.NewSession(client)
		if err != nil {
			return err
		}
		defer session.Close()
		elections = append(elections, concurrency.NewElection(session, "election"))
	}
	first, second := elections[0], elections[1]
	if _, err := elections[2].Leader(ctx); !errors.Is(err, concurrency.ErrElectionNoLeader) {
		return fmt.Errorf("a leader before the election: %w", err)
	}
	observed := elections[2].Observe(ctx)
	if err := first.Campaign(ctx, "first"); err != nil {
		return err
	}
	fmt.Printf("election: observed %s\n", (<-observed).Kvs[0].Value)
	won := make(chan error)
	go func() { won <- second.Campaign(ctx, "second") }()
	if err := first.Proclaim(ctx, "still first"); err != nil {
		return err
	}
	fmt.Printf("election: observed %s\n", (<-observed).Kvs[0].Value)
	select {
	case err := <-won:
		return fmt.Errorf("the second candidate doesn't wait: %w", err)
	case <-time.After(200 * time.Millisecond):
	}
	if err := first.Resign(ctx); err != nil {
		return err
	}
	if err := <-won; err != nil {
		return err
	}
	fmt.Printf("election: observed %s\n", (<-observed).Kvs[0].Value)
	return nil
}

// useTransactions moves money between two accounts with every level of isolation. The sum must stay.
func useTransactions(ctx context.Context, client *clientv3.Client) error {
	for _, account := range []string{"account/a", "account/b"} {
		if _, err := client.Put(ctx, account, "100"); err != nil {
			return err
		}
	}
	move := func(stm concurrency.STM) error {
		from, err := strconv.Atoi(stm.Get("account/a"))
		if err != nil {
			return err
		}
		to, err := strconv.Atoi(stm.Get("account/b"))
		if err != nil {
			return err
		}
		stm.Put("account/a", strconv.Itoa(from-1))
		stm.Put("account/b", strconv.Itoa(to+1))
		return nil
	}
	for _, level := range []concurrency.Isolation{
		concurrency.SerializableSnapshot, concurrency.Serializable, concurrency.RepeatableReads,
	} {
		transfer := func() error {
			for range rounds {
				_, err := concurrency.NewSTM(client, move, concurrency.WithIsolation(level), concurrency.WithAbortContext(ctx))
				if err != nil {
					return err
				}
			}
			return nil
		}
		if err := inParallel(transfer); err != nil {
			return err
		}
	}
	answer, err := client.Get(ctx, "account/", clientv3.WithPrefix())
	if err != nil {
		return err
	}
	for _, kv := range answer.Kvs {
		fmt.Printf("stm: %s has %s\n", kv.Key, kv.Value)
	}
	return nil
}

// increment isn't atomic.
func increment(ctx context.Context, client *clientv3.Client, key string) error {
	answer, err := client.Get(ctx, key)
	if err != nil {
		return err
	}
	value := 0
	if len(answer.Kvs) > 0 {
		if value, err = strconv.Atoi(string(answer.Kvs[0].Value)); err != nil {
			return err
		}
	}
	_, err = client.Put(ctx, key, strconv.Itoa(value+1))
	return err
}

func expectCount(ctx context.Context, client *clientv3.Client, key string, count int64) error {
	answer, err := client.Get(ctx, key)
	if err == nil && answer.Count != count {
		err = fmt.Errorf("%d keys %q instead of %d", answer.Count, key, count)
	}
	return err
}

// inParallel runs the same work in several goroutines.
func inParallel(work func() error) error {
	failures := make([]error, workers)
	var group sync.WaitGroup
	for i := range failures {
		group.Go(func() { failures[i] = work() })
	}
	group.Wait()
	return errors.Join(failures...)
}
