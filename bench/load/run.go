package main

import (
	"context"
	"errors"
	"math"
	"math/rand/v2"
	"os"
	"slices"
	"strconv"
	"strings"
	"sync"
	"sync/atomic"
	"time"

	pb "go.etcd.io/etcd/api/v3/etcdserverpb"
	clientv3 "go.etcd.io/etcd/client/v3"
)

const (
	// A request without an answer this long after the measurement is an error.
	lastAnswersTimeout = 10 * time.Second
	// A stopped member must not cause a busy loop.
	pauseAfterError = 20 * time.Millisecond
	// Values are slices of a pool of random bytes, and start below this offset.
	poolBytes = 64 << 10
)

// A run holds the clients of one workload and what its callers have measured.
type run struct {
	settings
	// The context of all requests. It is cancelled when the last answers are overdue.
	ctx     context.Context
	cancel  context.CancelFunc
	clients []*clientv3.Client
	servers []string
	pool    []byte
	running sync.WaitGroup
	// Both are set by begin, before any caller runs.
	from, until time.Time
	operations  atomic.Int64
	// Only the workload `quiet` sets this.
	quiet *quietLoad
	// Only the workload `breadth` sets this.
	rows []row

	mutex      sync.Mutex
	latencies  []time.Duration
	terms      map[uint64]bool
	errors     int
	firstError string
}

type outcome struct {
	Seconds          float64 `json:"seconds"`
	Operations       int64   `json:"operations"`
	P50Micros        float64 `json:"p50_us"`
	P99Micros        float64 `json:"p99_us"`
	ServerCPUSeconds float64 `json:"server_cpu_seconds"`
	ServerSwitches   int64   `json:"server_switches"`
	LoadCPUSeconds   float64 `json:"load_cpu_seconds"`
	Elections        int     `json:"elections"`
	Errors           int     `json:"errors"`
	FirstError       string  `json:"first_error"`

	Quiet *quietOutcome `json:"quiet,omitempty"`
	Rows  []row         `json:"rows,omitempty"`
}

func newRun(s settings, clients []*clientv3.Client) *run {
	r := &run{settings: s, clients: clients, terms: map[uint64]bool{}}
	r.ctx, r.cancel = context.WithCancel(context.Background())
	r.servers = strings.FieldsFunc(s.pids, func(c rune) bool { return c == ',' })
	r.pool = make([]byte, poolBytes+s.valueBytes)
	_, _ = rand.NewChaCha8([32]byte{}).Read(r.pool)
	return r
}

// begin starts the warm-up.
func (r *run) begin() {
	r.from = time.Now().Add(r.warmUp)
	r.until = r.from.Add(r.measured)
}

func (r *run) client(number int) *clientv3.Client {
	return r.clients[number%len(r.clients)]
}

func (r *run) value(bytes int) string {
	start := rand.IntN(poolBytes)
	return string(r.pool[start : start+bytes])
}

func (r *run) isMeasured(moment time.Time) bool {
	return !moment.Before(r.from) && moment.Before(r.until)
}

// record takes the answer to a request that was due at `due`, and reports whether it counts.
// The latency counts by when the request was due, so a slow server can't push its worst answers out of the measurement.
func (r *run) record(due time.Time, header *pb.ResponseHeader, err error) bool {
	took := time.Since(due)
	if err != nil {
		r.fail(err)
		time.Sleep(pauseAfterError)
		return false
	}
	r.mutex.Lock()
	defer r.mutex.Unlock()
	r.terms[header.GetRaftTerm()] = true
	if r.isMeasured(due) {
		r.latencies = append(r.latencies, took)
	}
	return r.isMeasured(due.Add(took))
}

func (r *run) fail(err error) {
	r.mutex.Lock()
	defer r.mutex.Unlock()
	if r.errors++; r.errors == 1 {
		r.firstError = err.Error()
	}
}

// measure waits for the warm-up, the measurement and the last answers.
func (r *run) measure() (outcome, error) {
	own := []string{strconv.Itoa(os.Getpid())}
	time.Sleep(time.Until(r.from))
	serverBefore, err1 := cpuTime(r.servers)
	loadBefore, err2 := cpuTime(own)
	switchesBefore := contextSwitches(r.servers)
	time.Sleep(time.Until(r.until))
	serverAfter, err3 := cpuTime(r.servers)
	loadAfter, err4 := cpuTime(own)
	var switches int64
	for thread, count := range contextSwitches(r.servers) {
		switches += max(count-switchesBefore[thread], 0)
	}
	time.AfterFunc(lastAnswersTimeout, r.cancel)
	r.running.Wait()

	r.mutex.Lock()
	defer r.mutex.Unlock()
	slices.Sort(r.latencies)
	return outcome{
		Seconds:          r.measured.Seconds(),
		Operations:       r.operations.Load(),
		P50Micros:        quantile(r.latencies, 0.5).Seconds() * 1e6,
		P99Micros:        quantile(r.latencies, 0.99).Seconds() * 1e6,
		ServerCPUSeconds: (serverAfter - serverBefore).Seconds(),
		ServerSwitches:   switches,
		LoadCPUSeconds:   (loadAfter - loadBefore).Seconds(),
		Elections:        max(len(r.terms)-1, 0),
		Errors:           r.errors,
		FirstError:       r.firstError,
		Quiet:            r.quiet.figures(),
		Rows:             r.rows,
	}, errors.Join(err1, err2, err3, err4)
}

func quantile(sorted []time.Duration, share float64) time.Duration {
	if len(sorted) == 0 {
		return 0
	}
	return sorted[int(math.Ceil(share*float64(len(sorted))))-1]
}
