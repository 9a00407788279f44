package nodes

import (
	"sync"
	"sync/atomic"
)

const (
	podsPerNode = 10
	podsPerApp  = 50
	podsPrefix  = "/registry/pods/"
)

// A resource is a kind of object, with the mod revisions that the watch cache would know.
type resource struct {
	key *template
	// The value with which an object exists when the run begins.
	value    *template
	identify func(number int) identity
	// The objects that exist when the run begins.
	stored int
	// An object has the slot of its number, modulo the length. Events have none, because they are never updated.
	slots []slot
	// Acknowledged writes since the fill. Each watcher of the resource must receive as many events.
	writes atomic.Int64
}

// A slot is locked during a write, so that a slow write delays the next one instead of causing a conflict.
type slot struct {
	sync.Mutex
	revision int64
}

type objects struct {
	leases, nodes, pods, events *resource
}

func newObjects(nodes int, isFull bool) objects {
	ofNode := func(number int) identity { return identity{object: uint64(number), node: uint64(number)} }
	ofPod := func(number int) identity {
		return identity{object: uint64(number), node: mix(uint64(number)) % uint64(nodes), app: uint64(number / podsPerApp)}
	}
	create := func(key, value string, identify func(int) identity, stored, slots int) *resource {
		return &resource{
			key: newTemplate([]byte(key)), value: recordedTemplate(value), identify: identify, stored: stored, slots: make([]slot, slots),
		}
	}
	others := 0
	if isFull {
		others = nodes
	}
	pod := RecordedNamespace + "/" + RecordedPod
	return objects{
		leases: create("/registry/leases/kube-node-lease/"+RecordedNode, "lease", ofNode, nodes, nodes),
		nodes:  create("/registry/minions/"+RecordedNode, "node", ofNode, others, others),
		pods:   create(podsPrefix+pod, "pod-running", ofPod, others*podsPerNode, 2*others*podsPerNode+podSlotsSpare),
		events: create("/registry/events/"+pod+"."+RecordedEvent, "event", ofPod, 0, 0),
	}
}

// podSlotsSpare keeps new Pods from meeting old ones in a tiny cluster.
const podSlotsSpare = 100

func recordedTemplate(name string) *template {
	return newTemplate(recorded(name + ".bin"))
}

// watchedBy returns the resource whose writes this watch receives, or nil.
func (o objects) watchedBy(watch Watch) *resource {
	for _, r := range []*resource{o.leases, o.nodes, o.pods} {
		if r.key.hasPrefix(watch.Key) && r.stored > 0 {
			return r
		}
	}
	return nil
}
