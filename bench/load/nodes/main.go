// Package nodes replays the recorded requests of kube-apiserver for a cluster of any number of nodes.
//
// It prints lines of JSON with one key each: "prepared" when the objects are stored, "began" after the warm-up,
// "progress" every ten seconds, "ended" after the last request, and then the "outcome". After "prepared", it waits
// for a line on standard input, or for its end.
package nodes

import (
	"bufio"
	"crypto/tls"
	"encoding/json"
	"errors"
	"flag"
	"fmt"
	"os"
	"runtime/debug"
	"strings"
	"time"

	"go.etcd.io/etcd/client/pkg/v3/transport"
)

// The heap is small, so rare collections cost little memory.
const gcPercent = 400

type settings struct {
	endpoints                      []string
	nodes                          int
	isFull, retries, givesUp       bool
	warmUp, duration, compactEvery time.Duration
	limits                         limits
}

type reporter func(kind string, content any)

// Main runs `raftery-load nodes` on an empty store.
func Main(arguments []string) error {
	var s settings
	var files transport.TLSInfo
	flags := flag.NewFlagSet("raftery-load nodes", flag.ExitOnError)
	endpoints := flags.String("endpoints", "", "client `URLs` of the members of an empty store, with commas")
	mix := flags.String("mix", "full", "full, or leases for the node Leases alone")
	flags.IntVar(&s.nodes, "nodes", 1000, "Kubernetes nodes")
	flags.DurationVar(&s.warmUp, "warm-up", 2*time.Second, "time before the measurement")
	flags.DurationVar(&s.duration, "measured", time.Minute, "duration of the measurement")
	flags.DurationVar(&s.compactEvery, "compact-every", 5*time.Minute, "interval between compactions")
	flags.BoolVar(&s.retries, "retry", false, "repeat requests and resume watches if a member fails")
	flags.BoolVar(&s.givesUp, "give-up", false, "end the run as soon as it cannot be sustained any more")
	flags.DurationVar(&s.limits.writeP99, "write-p99-max", 100*time.Millisecond, "limit for -give-up")
	flags.DurationVar(&s.limits.watchLag, "watch-lag-max", time.Second, "limit for -give-up")
	flags.StringVar(&files.CertFile, "cert-file", "", "the client's certificate")
	flags.StringVar(&files.KeyFile, "key-file", "", "the client's key")
	flags.StringVar(&files.TrustedCAFile, "trusted-ca-file", "", "the CA of the members")
	_ = flags.Parse(arguments)
	s.endpoints, s.isFull = strings.Split(*endpoints, ","), *mix == "full"
	switch {
	case flags.NArg() > 0:
		return fmt.Errorf("unexpected argument %q; see -help", flags.Arg(0))
	case !strings.Contains(*endpoints, "://"):
		return errors.New("-endpoints needs the client URLs of the members")
	case !s.isFull && *mix != "leases":
		return fmt.Errorf("unknown mix %q; use full or leases", *mix)
	case s.nodes < 1 || s.duration <= 0 || s.compactEvery <= 0:
		return errors.New("-nodes, -measured and -compact-every must be above 0")
	}
	var config *tls.Config
	if files.CertFile != "" || files.TrustedCAFile != "" {
		var err error
		if config, err = files.ClientConfig(); err != nil {
			return fmt.Errorf("cannot read the certificates: %w", err)
		}
	}
	return replayWith(s, config)
}

func replayWith(s settings, config *tls.Config) error {
	debug.SetGCPercent(gcPercent)
	report := func(kind string, content any) { _ = json.NewEncoder(os.Stdout).Encode(map[string]any{kind: content}) }
	r, err := newReplay(s, config)
	if err != nil {
		return err
	}
	if err := r.prepare(); err != nil {
		return err
	}
	report("prepared", struct{}{})
	_, _ = bufio.NewReader(os.Stdin).ReadString('\n')
	report("outcome", r.run(report))
	return nil
}
