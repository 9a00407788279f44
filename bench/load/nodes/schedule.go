package nodes

import (
	"math"
	"time"
)

const (
	// The kubelet's defaults.
	leaseInterval, nodeStatusInterval = 10 * time.Second, 5 * time.Minute
	// Each node gets a new Pod so often, and loses an old one.
	podInterval = 100 * time.Second
	// The time between two writes of a starting Pod.
	podStep = time.Second
)

// A series writes one object after the other at a constant rate.
type series struct {
	resource *resource
	// Without a value, the series deletes.
	value     *template
	perSecond float64
	// The number of the first object. If wraps is set, the series begins again after the last stored object.
	first int
	wraps bool
	// The share of an interval by which all writes are delayed, so that series of the same rate don't send bursts.
	phase float64
}

func (s *series) due(index int) time.Duration {
	return time.Duration((float64(index) + s.phase) / s.perSecond * float64(time.Second))
}

func (s *series) object(index int) int {
	if s.wraps {
		return index % s.resource.stored
	}
	return s.first + index
}

func (o objects) series() []*series {
	rate := func(interval time.Duration) float64 { return float64(o.leases.stored) / interval.Seconds() }
	all := []*series{{resource: o.leases, value: o.leases.value, perSecond: rate(leaseInterval), wraps: true}}
	if o.pods.stored == 0 {
		return all
	}
	newPods := rate(podInterval)
	all = append(all,
		&series{resource: o.nodes, value: o.nodes.value, perSecond: rate(nodeStatusInterval), wraps: true},
		&series{resource: o.pods, perSecond: newPods})
	for step, name := range []string{"pod-created", "pod-scheduled", "pod-starting", "pod-running"} {
		first := o.pods.stored - step*int(math.Ceil(podStep.Seconds()*newPods))
		all = append(all,
			&series{resource: o.pods, value: recordedTemplate(name), perSecond: newPods, first: first},
			&series{resource: o.events, value: o.events.value, perSecond: newPods, first: first})
	}
	for number, s := range all {
		s.phase = float64(number) / float64(len(all))
	}
	return all
}

// compactionTimes returns when the compactor runs. Each time but the first, it compacts to the revision of the time
// before. The last is shortly before the end, so that the compactions remove as much history as the run can have.
func compactionTimes(duration, interval time.Duration) (times []time.Duration) {
	last := duration - interval/10
	for at := last % interval; at >= 0 && at <= last; at += interval {
		times = append(times, at)
	}
	return times
}
