// Command raftery-load puts one workload on a cluster through etcd's Go client,
// and prints what it measured as one line of JSON. `raftery-bench` runs it.
// `raftery-load nodes` replays the load of a Kubernetes cluster instead.
package main

import (
	"context"
	"encoding/json"
	"errors"
	"flag"
	"fmt"
	"maps"
	"os"
	"slices"
	"strings"
	"time"

	"go.etcd.io/etcd/client/pkg/v3/transport"
	clientv3 "go.etcd.io/etcd/client/v3"
	"go.uber.org/zap"

	"raftery.dev/bench/load/nodes"
)

const connectTimeout = 5 * time.Second

type settings struct {
	endpoints, workload, pids, snapshotFile      string
	ctl, utl                                     string
	callers, connections, keys, valueBytes, rate int
	greedyPuts                                   int
	warmUp, measured                             time.Duration
	tls                                          transport.TLSInfo
}

// A workload prepares the cluster and starts its callers, which stop when the measurement ends.
type workload func(*run) error

var workloads = map[string]workload{
	"fill":             fill,
	"put":              closedLoop(put),
	"get":              closedLoop(get),
	"watch":            watchers,
	"one-put":          alone(put),
	"one-keep-alive":   oneKeepAlive,
	"paced-put":        paced(put),
	"paced-get":        paced(get),
	"paced-keep-alive": keepAlives(paced, 30),
	"quiet":            quiet,
	"breadth":          breadth,

	// The training of the profile-guided build also runs these.
	"serializable-get": closedLoop(serializableGet),
	"mix":              closedLoop(mix),
	"update":           closedLoop(update),
	"paced-update":     pacedUpdate,
	"list":             closedLoop(list(0)),
	"list-pages":       closedLoop(list(500)),
	"list-stream":      closedLoop(listStream),
	"grant":            closedLoop(grant),
	"keep-alive":       keepAlives(closedLoop, 256),
	"snapshot":         saveSnapshot,
}

func main() {
	if len(os.Args) > 1 && os.Args[1] == "nodes" {
		exitOn(nodes.Main(os.Args[2:]))
		return
	}
	var s settings
	flag.StringVar(&s.endpoints, "endpoints", "", "client `URLs` of the members, with commas")
	flag.StringVar(&s.workload, "workload", "put", strings.Join(slices.Sorted(maps.Keys(workloads)), ", "))
	flag.StringVar(&s.pids, "pids", "", "process `IDs` of the servers, with commas; their CPU time is reported")
	flag.IntVar(&s.callers, "callers", 256, "concurrent callers, each with one request at a time")
	flag.IntVar(&s.connections, "connections", 16, "clients, each with a connection to one member")
	flag.IntVar(&s.keys, "keys", 100_000, "keys from bench/00000000 on; get needs them to exist")
	flag.IntVar(&s.valueBytes, "value-bytes", 256, "size of each value")
	flag.IntVar(&s.rate, "rate", 1000, "requests a second in quiet and paced-*")
	flag.IntVar(&s.greedyPuts, "greedy-puts", 0, "puts of -value-bytes that one more client keeps under way in quiet")
	flag.StringVar(&s.snapshotFile, "snapshot-file", "", "the `file` that the workloads snapshot and breadth write")
	flag.StringVar(&s.ctl, "ctl", "etcdctl", "the `program` with etcdctl's commands in breadth")
	flag.StringVar(&s.utl, "utl", "etcdutl", "the `program` with etcdutl's commands in breadth")
	flag.DurationVar(&s.warmUp, "warm-up", 2*time.Second, "time before the measurement")
	flag.DurationVar(&s.measured, "measured", 8*time.Second, "duration of the measurement")
	flag.StringVar(&s.tls.CertFile, "cert-file", "", "the client's certificate")
	flag.StringVar(&s.tls.KeyFile, "key-file", "", "the client's key")
	flag.StringVar(&s.tls.TrustedCAFile, "trusted-ca-file", "", "the CA of the members")
	flag.Parse()

	if flag.NArg() > 0 {
		exitOn(fmt.Errorf("unexpected argument %q; see -help", flag.Arg(0)))
	}
	exitOn(load(s))
}

func exitOn(err error) {
	if err != nil {
		fmt.Fprintln(os.Stderr, "raftery-load:", err)
		os.Exit(1)
	}
}

func load(s settings) error {
	start, ok := workloads[s.workload]
	switch {
	case !ok:
		return fmt.Errorf("unknown workload %q; see -help", s.workload)
	case s.endpoints == "":
		return errors.New("-endpoints is missing; give the client URLs of the members")
	case min(s.callers, s.connections, s.keys, s.valueBytes, s.rate) < 1 || s.measured <= 0:
		return errors.New("-callers, -connections, -keys, -value-bytes, -rate and -measured must be above 0")
	}
	clients, err := connect(s)
	if err != nil {
		return err
	}
	r := newRun(s, clients)
	if _, err := cpuTime(r.servers); err != nil {
		return err
	}
	if err := start(r); err != nil {
		return fmt.Errorf("cannot prepare %s: %w", s.workload, err)
	}
	outcome, err := r.measure()
	if err != nil {
		return err
	}
	return json.NewEncoder(os.Stdout).Encode(outcome)
}

// connect spreads the clients evenly over the members, and checks that each member answers.
func connect(s settings) ([]*clientv3.Client, error) {
	config := clientv3.Config{Logger: zap.NewNop()}
	if s.tls.CertFile != "" || s.tls.TrustedCAFile != "" {
		var err error
		if config.TLS, err = s.tls.ClientConfig(); err != nil {
			return nil, fmt.Errorf("cannot read the certificates: %w", err)
		}
	}
	endpoints := strings.Split(s.endpoints, ",")
	var clients []*clientv3.Client
	for number := range s.connections {
		config.Endpoints = []string{endpoints[number%len(endpoints)]}
		client, err := clientv3.New(config)
		if err == nil {
			ctx, cancel := context.WithTimeout(context.Background(), connectTimeout)
			// A member whose linearizable reads fail can still be measured.
			_, err = client.Get(ctx, keyPrefix, clientv3.WithSerializable())
			cancel()
		}
		if err != nil {
			return nil, fmt.Errorf("%s doesn't answer; check the address and the certificates: %w", config.Endpoints[0], err)
		}
		clients = append(clients, client)
	}
	return clients, nil
}
