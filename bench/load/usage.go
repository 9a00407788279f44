package main

import (
	"fmt"
	"os"
	"path/filepath"
	"strconv"
	"strings"
	"time"

	"golang.org/x/sys/unix"
)

// cpuTime returns the user and system time of these processes. The 10 ms ticks of /proc are too coarse for a light load.
func cpuTime(pids []string) (time.Duration, error) {
	var sum time.Duration
	for _, pid := range pids {
		var used unix.Timespec
		id, err := strconv.ParseInt(pid, 10, 32)
		if err == nil {
			// This is the clock that clock_getcpuclockid(3) returns on Linux.
			err = unix.ClockGettime(^int32(id)<<3|2, &used)
		}
		if err != nil {
			return 0, fmt.Errorf("process %s doesn't run; check -pids: %w", pid, err)
		}
		sum += time.Duration(used.Nano())
	}
	return sum, nil
}

// contextSwitches returns the voluntary and involuntary switches of each thread. The count of an exited thread is lost.
func contextSwitches(pids []string) map[string]int64 {
	counts := map[string]int64{}
	for _, pid := range pids {
		threads, _ := filepath.Glob("/proc/" + pid + "/task/*/status")
		for _, thread := range threads {
			status, _ := os.ReadFile(thread)
			for line := range strings.Lines(string(status)) {
				if _, text, ok := strings.Cut(line, "ctxt_switches:"); ok {
					count, _ := strconv.ParseInt(strings.TrimSpace(text), 10, 64)
					counts[thread] += count
				}
			}
		}
	}
	return counts
}
