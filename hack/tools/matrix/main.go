// The Go application of the client matrix. tests/e2e/tests/processes/matrix/record.rs describes its output.
//
// hack/tools/matrix-clients.sh builds it twice: with the client that hack/tools/go.mod pins, and with the one in this
// directory's go.mod, the last version that resumes a watch at the revision of a progress notification.
package main

import (
	"context"
	"encoding/json"
	"flag"
	"fmt"
	"log"
	"os"
	"strings"
	"time"

	"go.etcd.io/etcd/client/pkg/v3/transport"
	clientv3 "go.etcd.io/etcd/client/v3"
)

const (
	leaseSeconds = 30
	timeout      = 30 * time.Second
	writePause   = 500 * time.Millisecond
)

func main() {
	progress := flag.String("progress", "", "the watched keys for which progress notifications are requested")
	login := flag.String("login", "{}", "the username and password, or the token, as JSON")
	watchesOnly := flag.Bool("watches-only", false, "hold no lease, and neither write nor read")
	flag.Parse()

	client, err := connect(*login)
	if err != nil {
		log.Fatal(err)
	}
	for _, key := range []string{"quiet", "busy"} {
		go watch(client, key, strings.Contains(*progress, key))
	}
	if *watchesOnly {
		select {}
	}
	go holdLease(client)
	for {
		if _, err := os.Stat(os.Getenv("MATRIX_WRITES")); err == nil {
			putAndGet(client)
		}
		time.Sleep(writePause)
	}
}

func connect(login string) (*clientv3.Client, error) {
	config := clientv3.Config{Endpoints: strings.Split(os.Getenv("ETCDCTL_ENDPOINTS"), ","), DialTimeout: timeout}
	// The older client has no field for a token, so the source can't name it.
	err := json.Unmarshal([]byte(login), &config)
	if ca := os.Getenv("ETCDCTL_CACERT"); ca != "" && err == nil {
		files := transport.TLSInfo{TrustedCAFile: ca, CertFile: os.Getenv("ETCDCTL_CERT"), KeyFile: os.Getenv("ETCDCTL_KEY")}
		config.TLS, err = files.ClientConfig()
	}
	if err != nil {
		return nil, err
	}
	return clientv3.New(config)
}

// watch starts again only after a compaction. The library handles all other interruptions.
func watch(client *clientv3.Client, key string, wantsProgress bool) {
	for from := int64(1); from != 0; {
		options := []clientv3.OpOption{clientv3.WithRev(from)}
		if wantsProgress {
			options = append(options, clientv3.WithProgressNotify())
		}
		from = 0
		for response := range client.Watch(context.Background(), key, options...) {
			if err := response.Err(); err != nil {
				fmt.Printf("error watch %s: %v\n", key, err)
				from = response.CompactRevision
			} else if len(response.Events) == 0 {
				fmt.Println("empty", key)
			}
			for _, event := range response.Events {
				fmt.Println("event", key, event.Kv.ModRevision)
			}
		}
	}
	log.Fatalf("the watch of %s is closed", key)
}

func holdLease(client *clientv3.Client) {
	lease, err := client.Grant(context.Background(), leaseSeconds)
	for err != nil {
		fmt.Println("error grant:", err)
		time.Sleep(writePause)
		lease, err = client.Grant(context.Background(), leaseSeconds)
	}
	renewals, err := client.KeepAlive(context.Background(), lease.ID)
	if err != nil {
		log.Fatal(err)
	}
	for range renewals {
		fmt.Println("renewed")
	}
	fmt.Println("lost")
}

func putAndGet(client *clientv3.Client) {
	ctx, cancel := context.WithTimeout(context.Background(), timeout)
	defer cancel()
	put, err := client.Put(ctx, "busy", "go")
	if err != nil {
		fmt.Println("error put:", err)
		return
	}
	fmt.Println("put", put.Header.Revision)
	got, err := client.Get(ctx, "busy")
	if err != nil {
		fmt.Println("error get:", err)
		return
	}
	fmt.Println("got", got.Kvs[0].ModRevision)
}
