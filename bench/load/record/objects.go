package main

import (
	"crypto/rand"
	"embed"
	"encoding/hex"
	"encoding/json"
	"fmt"
	"strings"
	"text/template"
	"time"

	"raftery.dev/bench/load/nodes"
)

//go:embed objects/*.json.in
var bodies embed.FS

// act writes what a kubelet, the scheduler and the controllers write for one node and one Pod.
func act(api *apiClient, recorder *proxy) error {
	const (
		namespace = "/api/v1/namespaces/" + nodes.RecordedNamespace
		pod       = namespace + "/pods/" + nodes.RecordedPod
		node      = "/api/v1/nodes/" + nodes.RecordedNode
		leases    = "/apis/coordination.k8s.io/v1/namespaces/kube-node-lease/leases"
		kubelet   = "?fieldManager=kubelet"
	)
	uids := map[string]string{}
	templates, err := template.New("").Funcs(functions(uids)).ParseFS(bodies, "objects/*")
	if err != nil {
		return err
	}
	for _, step := range []struct{ name, method, path, body string }{
		{"", "POST", "/api/v1/namespaces", "namespace"},
		{"", "POST", namespace + "/serviceaccounts", "account"},
		{"node-created", "POST", "/api/v1/nodes" + kubelet, "node"},
		{"node", "PATCH", node + "/status" + kubelet, "node-status"},
		{"lease-created", "POST", leases + kubelet, "lease"},
		{"lease", "PATCH", leases + "/" + nodes.RecordedNode + kubelet, "lease"},
		{"pod-created", "POST", namespace + "/pods?fieldManager=kube-controller-manager", "pod"},
		{"pod-scheduled", "POST", pod + "/binding?fieldManager=kube-scheduler", "binding"},
		{"pod-starting", "PATCH", pod + "/status" + kubelet, "pod-starting"},
		{"pod-running", "PATCH", pod + "/status" + kubelet, "pod-running"},
		{"event", "POST", namespace + "/events" + kubelet, "event"},
		{"consistent-list", "GET", namespace + "/pods", ""},
		{"pod-deleted", "DELETE", pod + "?gracePeriodSeconds=0", ""},
	} {
		var body strings.Builder
		if step.body != "" {
			if err := templates.ExecuteTemplate(&body, step.body+".json.in", nil); err != nil {
				return err
			}
		}
		recorder.begin(step.name)
		response, err := api.call(step.method, step.path, body.String())
		if err != nil {
			return err
		}
		recorder.begin("")
		var object struct{ Metadata struct{ UID string } }
		if err := json.Unmarshal(response, &object); err != nil {
			return err
		}
		uids[step.body] = object.Metadata.UID
		// The watch cache learns of the write meanwhile, so that the next update needs no read.
		time.Sleep(200 * time.Millisecond)
	}
	return nil
}

func functions(uids map[string]string) template.FuncMap {
	fixed := func(text string) func() string { return func() string { return text } }
	digests := map[any]string{}
	return template.FuncMap{
		"node": fixed(nodes.RecordedNode), "namespace": fixed(nodes.RecordedNamespace), "app": fixed(nodes.RecordedApp),
		"pod": fixed(nodes.RecordedPod), "event": fixed(nodes.RecordedEvent),
		"ownerUID": fixed(nodes.RecordedOwnerUID), "nodeIP": fixed(nodes.RecordedNodeIP), "podIP": fixed(nodes.RecordedPodIP),
		"uid": func(object string) string { return uids[object] },
		"now": func() string { return time.Now().UTC().Format(time.RFC3339) },
		// Half a second or more takes five bytes, which leaves room for any other fraction.
		"nowMicros": func() string {
			return time.Now().UTC().Format("2006-01-02T15:04:05") + fmt.Sprintf(".%dZ", 500_000+time.Now().Nanosecond()/2000)
		},
		"longAgo": fixed(time.Now().Add(-72 * time.Hour).UTC().Format(time.RFC3339)),
		"digest": func(name any) string {
			if digests[name] == "" {
				var random [32]byte
				_, _ = rand.Read(random[:])
				digests[name] = hex.EncodeToString(random[:])
			}
			return digests[name]
		},
		"list": func(words ...string) []string { return words },
	}
}
