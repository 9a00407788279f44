package main

import (
	"context"
	"encoding/json"
	"fmt"
	"os"
	"strings"
	"time"

	clientv3 "go.etcd.io/etcd/client/v3"
)

const (
	// The members need this value as --max-txn-ops.
	fillOps     = 1000
	costTimeout = 30 * time.Minute
	// Members count as idle once they use less than a tenth of a core for one pause.
	idleShare     = 10
	idlePausesMax = 20
	requestPause  = 500 * time.Microsecond
	fillPause     = 100 * time.Millisecond
)

// A cost is the CPU time of all members for one request or job.
type cost struct {
	Name   string  `json:"name"`
	Micros float64 `json:"micros"`
	// Why it may grow with the size; empty if it must not.
	Grows string `json:"grows"`
}

// A costRun fills a new cluster to one size, and measures it. `raftery-bench costs` compares two sizes.
type costRun struct {
	settings settings
	ctx      context.Context
	// One for each member.
	clients []*clientv3.Client
	size    int
	costs   []cost
}

func measureCosts(s settings, name string, size int) error {
	measure := costJobs[name]
	if dimensions[name] != nil {
		measure = func(c *costRun) error { return everyMethod(c, name) }
	}
	if measure == nil || s.endpoints == "" || size < 0 {
		return fmt.Errorf("cannot measure -cost=%s with these options; run it through `raftery-bench costs`", name)
	}
	s.connections = len(strings.Split(s.endpoints, ","))
	clients, err := connect(s)
	if err != nil {
		return err
	}
	ctx, cancel := context.WithTimeout(context.Background(), costTimeout)
	defer cancel()
	c := &costRun{settings: s, ctx: ctx, clients: clients, size: size}
	if err := measure(c); err != nil {
		return err
	}
	return json.NewEncoder(os.Stdout).Encode(c.costs)
}

func (c *costRun) report(name string, cpu time.Duration, grows string) {
	c.costs = append(c.costs, cost{name, cpu.Seconds() * 1e6, grows})
}

// cpuOf includes the work that members do after the response, such as applying an entry on the followers.
func (c *costRun) cpuOf(pause time.Duration, work func() error) (time.Duration, error) {
	before, err := c.cpuWhenIdle(pause)
	if err != nil {
		return 0, err
	}
	if err := work(); err != nil {
		return 0, err
	}
	after, err := c.cpuWhenIdle(requestPause)
	return after - before, err
}

func (c *costRun) cpuWhenIdle(pause time.Duration) (time.Duration, error) {
	now, err := c.cpu()
	for pauses := 0; err == nil && pauses < idlePausesMax; pauses++ {
		before := now
		time.Sleep(pause)
		if now, err = c.cpu(); now-before < pause/idleShare {
			break
		}
	}
	return now, err
}

func (c *costRun) cpu() (time.Duration, error) {
	return cpuTime(strings.Split(c.settings.pids, ","))
}

// write executes count operations in transactions of perTxn.
func (c *costRun) write(count, perTxn int, op func(number int) clientv3.Op) error {
	return inParallel((count+perTxn-1)/perTxn, max(2, fillOps/perTxn), func(txn int) error {
		var ops []clientv3.Op
		for number := txn * perTxn; number < min(count, (txn+1)*perTxn); number++ {
			ops = append(ops, op(number))
		}
		_, err := c.clients[0].Txn(c.ctx).Then(ops...).Commit()
		return err
	})
}

func numbered(prefix string, number int) string {
	return fmt.Sprintf("%s%08d", prefix, number)
}

func (c *costRun) putKeys(prefix string, count int) error {
	return c.write(count, fillOps, func(number int) clientv3.Op { return clientv3.OpPut(numbered(prefix, number), "value") })
}

// overwrite makes c.size writes to a few keys.
func (c *costRun) overwrite(prefix string, keys int) error {
	return c.write(c.size, keys, func(number int) clientv3.Op { return clientv3.OpPut(numbered(prefix, number%keys), "value") })
}

// putEarlierHolders leaves the deleted keys of c.size holders of the lock.
func (c *costRun) putEarlierHolders() error {
	if err := c.putKeys(lockName+"/", c.size); err != nil {
		return err
	}
	return c.write(c.size, fillOps, func(number int) clientv3.Op { return clientv3.OpDelete(numbered(lockName+"/", number)) })
}
