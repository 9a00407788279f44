package nodes

import (
	"bytes"
	"embed"
	"encoding/json"
)

// The names in the recorded objects, which the replay replaces by others of the same length.
const (
	RecordedNode      = "worker-west-1b-nnnnnnnn"
	RecordedNamespace = "team-ttt"
	RecordedApp       = "service-aaaaaaaaaa"
	RecordedPod       = RecordedApp + "-ppppp"
	RecordedEvent     = "eeeeeeeeeeeeeeee"
	RecordedOwnerUID  = "b3e8a1c4-72d9-4f05-9a6e-c1d47f20853b"
	RecordedNodeIP    = "10.111.111.111"
	RecordedPodIP     = "10.222.222.222"
)

// RecordedObjects are the files of the recording that hold a stored value, without their extension.
var RecordedObjects = []string{"lease", "node", "event", "pod-created", "pod-scheduled", "pod-starting", "pod-running"}

// A Watch is one that kube-apiserver holds as long as it runs.
type Watch struct {
	Key            string `json:"key"`
	RangeEnd       string `json:"range_end,omitempty"`
	PrevKV         bool   `json:"prev_kv,omitempty"`
	ProgressNotify bool   `json:"progress_notify,omitempty"`
}

// The recording holds what a real kube-apiserver sent to etcd. It is fixed, so that runs stay comparable. The program
// that recorded it is bench/load/record in release 0.12.0.
//
//go:embed recording
var recording embed.FS

func recorded(name string) []byte {
	content, err := recording.ReadFile("recording/" + name)
	if err != nil {
		panic(err)
	}
	return content
}

func recordedWatches() (watches []Watch) {
	for line := range bytes.Lines(recorded("watches.jsonl")) {
		var watch Watch
		if err := json.Unmarshal(line, &watch); err != nil {
			panic(err)
		}
		watches = append(watches, watch)
	}
	return watches
}
