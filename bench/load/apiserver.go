package main

import (
	"bytes"
	"encoding/json"
	"fmt"
	"io"
	"math/rand/v2"
	"net/http"
	"time"

	"go.etcd.io/etcd/client/pkg/v3/transport"
)

const (
	nodeCount = 5000
	// As the kubelet does by default.
	leasePeriod, nodeStatusPeriod = 10 * time.Second, 5 * time.Minute
	podUpdatePeriod               = 50 * time.Millisecond
	apiWorkers                    = 8
	apiStartTimeout               = 2 * time.Minute

	nodesPath  = "/api/v1/nodes"
	podsPath   = "/api/v1/namespaces/default/pods"
	leasesPath = "/apis/coordination.k8s.io/v1/namespaces/kube-node-lease/leases"
)

type object = map[string]any

// An apiClient calls a real kube-apiserver.
type apiClient struct {
	*run
	http http.Client
}

// apiServer creates Nodes with their Leases and -keys pods, and updates them as kubelets do. It measures the latency
// of puts that go to the store directly, since that of the API server is mostly its own.
func apiServer(r *run) error {
	a := &apiClient{run: r}
	for began := time.Now(); ; time.Sleep(time.Second) {
		if err := a.connect(); err == nil {
			break
		} else if time.Since(began) > apiStartTimeout {
			return err
		}
	}
	create := func(path string, count int, body func(int) object) error {
		return inParallel(count, apiWorkers, func(number int) error { return a.call("POST", path, body(number)) })
	}
	if err := create(nodesPath, nodeCount, newNode); err != nil {
		return err
	}
	if err := create(leasesPath, nodeCount, newLease); err != nil {
		return err
	}
	if err := create(podsPath, r.keys, newPod); err != nil {
		return err
	}
	if err := paced(put)(r); err != nil {
		return err
	}
	a.patchEvery(leasePeriod/nodeCount, leasesPath+"/node-%d", nodeCount, func() object {
		return object{"spec": object{"renewTime": time.Now().UTC().Format("2006-01-02T15:04:05.000000Z")}}
	})
	a.patchEvery(nodeStatusPeriod/nodeCount, nodesPath+"/node-%d/status", nodeCount, newStatus)
	a.patchEvery(podUpdatePeriod, podsPath+"/pod-%d/status", r.keys, newStatus)
	return nil
}

func (a *apiClient) connect() error {
	config, err := transport.TLSInfo{TrustedCAFile: a.apiCAFile}.ClientConfig()
	if err != nil {
		return err
	}
	a.http.Transport = &http.Transport{TLSClientConfig: config, ForceAttemptHTTP2: true}
	if err := a.call("GET", "/api/v1/namespaces/default", nil); err != nil {
		return err
	}
	return a.call("GET", "/api/v1/namespaces/kube-node-lease", nil)
}

// patchEvery falls behind its rate if the API server is too slow. The operations of the run show that.
func (a *apiClient) patchEvery(period time.Duration, path string, count int, body func() object) {
	began, places := time.Now(), make(chan struct{}, 4*apiWorkers)
	a.running.Go(func() {
		for number := 0; time.Now().Before(a.until); number++ {
			time.Sleep(time.Until(began.Add(time.Duration(number) * period)))
			places <- struct{}{}
			a.running.Go(func() {
				if err := a.call("PATCH", fmt.Sprintf(path, number%count), body()); err != nil {
					a.fail(err)
				} else if a.isMeasured(time.Now()) {
					a.operations.Add(1)
				}
				<-places
			})
		}
	})
}

func (a *apiClient) call(method, path string, body object) error {
	text, err := json.Marshal(body)
	if err != nil {
		return err
	}
	request, err := http.NewRequestWithContext(a.ctx, method, a.apiURL+path, bytes.NewReader(text))
	if err != nil {
		return err
	}
	request.Header.Set("Authorization", "Bearer "+a.apiToken)
	request.Header.Set("Accept", "application/vnd.kubernetes.protobuf")
	request.Header.Set("Content-Type", "application/json")
	if method == "PATCH" {
		request.Header.Set("Content-Type", "application/merge-patch+json")
	}
	answer, err := a.http.Do(request)
	if err != nil {
		return err
	}
	defer answer.Body.Close()
	if text, err = io.ReadAll(answer.Body); err == nil && answer.StatusCode >= http.StatusMultipleChoices {
		return fmt.Errorf("%s %s: %s: %.300q", method, path, answer.Status, text)
	}
	return err
}

func randomHex(words int) (text string) {
	for range words {
		text += fmt.Sprintf("%016x", rand.Uint64())
	}
	return text
}

func named(kind string, number int) object {
	return object{"name": fmt.Sprintf("%s-%d", kind, number), "labels": object{"app": randomHex(1)}}
}

func newStatus() object {
	return object{"status": object{"conditions": []object{{"type": "Ready", "status": "True", "message": randomHex(2)}}}}
}

func newLease(number int) object {
	spec := object{"holderIdentity": fmt.Sprintf("node-%d", number), "leaseDurationSeconds": 40}
	return object{"metadata": named("node", number), "spec": spec}
}

func newNode(number int) object {
	var images []object
	for range 30 {
		images = append(images, object{"names": []string{"registry.example/team/app@sha256:" + randomHex(4)}, "sizeBytes": rand.Int32()})
	}
	return object{"metadata": named("node", number), "status": object{"images": images}}
}

// newPod is stored in about 20 kB, with the fields that the API server adds.
func newPod(number int) object {
	var containers []object
	for container := range 4 {
		var env []object
		for range 26 {
			env = append(env, object{"name": "SERVICE_" + randomHex(1), "value": "https://" + randomHex(2) + ".default.svc.cluster.local"})
		}
		containers = append(containers, object{
			"name": fmt.Sprintf("part-%d", container), "image": "registry.example/team/app@sha256:" + randomHex(4), "env": env,
			"resources": object{"requests": object{"cpu": "100m", "memory": "128Mi"}},
		})
	}
	spec := object{"nodeName": fmt.Sprintf("node-%d", number%nodeCount), "containers": containers}
	return object{"metadata": named("pod", number), "spec": spec}
}
