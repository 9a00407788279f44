// Command record runs a real kube-apiserver on etcd, and records the objects, watches and requests that
// `raftery-load nodes` replays. Run it with `hack/bench.sh record`.
package main

import (
	"bytes"
	"context"
	"crypto/rand"
	"crypto/rsa"
	"crypto/x509"
	"encoding/pem"
	"errors"
	"flag"
	"fmt"
	"io"
	"net"
	"net/http"
	"os"
	"os/exec"
	"os/signal"
	"path/filepath"
	"syscall"
	"time"

	"go.etcd.io/etcd/client/pkg/v3/transport"
)

const startTimeout = 2 * time.Minute

func main() {
	tools := flag.String("tools", os.Getenv("RAFTERY_TOOLS"), "`directory` with etcd and kube-apiserver")
	output := flag.String("output", "nodes/recording", "`directory` for the recording")
	port := flag.Int("port", 21000, "the first of four free ports of 127.0.0.1")
	flag.Parse()
	if err := record(*tools, *output, *port); err != nil {
		fmt.Fprintln(os.Stderr, "record:", err)
		os.Exit(1)
	}
}

func record(tools, output string, port int) error {
	ctx, stop := signal.NotifyContext(context.Background(), os.Interrupt, syscall.SIGTERM)
	defer stop()
	directory, err := os.MkdirTemp("", "record-")
	if err != nil {
		return err
	}
	defer os.RemoveAll(directory)
	address := func(offset int) string { return fmt.Sprintf("127.0.0.1:%d", port+offset) }
	file := func(name string) string { return filepath.Join(directory, name) }
	token := rand.Text()
	if err := writeCredentials(file("tokens.csv"), token, file("accounts.key")); err != nil {
		return err
	}
	listener, err := net.Listen("tcp", address(2))
	if err != nil {
		return err
	}
	recorder, err := startProxy(listener, address(0))
	if err != nil {
		return err
	}
	for _, command := range [][]string{
		{"etcd", "--data-dir=" + file("etcd"), "--listen-client-urls=http://" + address(0),
			"--advertise-client-urls=http://" + address(0), "--listen-peer-urls=http://" + address(1)},
		{"kube-apiserver", "--etcd-servers=http://" + address(2), fmt.Sprintf("--secure-port=%d", port+3),
			"--cert-dir=" + directory, "--token-auth-file=" + file("tokens.csv"),
			"--service-account-key-file=" + file("accounts.key"), "--service-account-signing-key-file=" + file("accounts.key"),
			"--service-account-issuer=https://kubernetes.default.svc", "--service-cluster-ip-range=10.0.0.0/16",
			"--bind-address=127.0.0.1", "--advertise-address=127.0.0.1", "--endpoint-reconciler-type=none"},
	} {
		server := exec.Command(filepath.Join(tools, command[0]), command[1:]...)
		if err := server.Start(); err != nil {
			return err
		}
		defer func() { _ = errors.Join(server.Process.Kill(), server.Wait()) }()
	}
	api := &apiClient{ctx: ctx, url: "https://" + address(3), token: token}
	for began := time.Now(); ; time.Sleep(time.Second) {
		if err := api.connect(file("apiserver.crt")); err == nil {
			break
		} else if time.Since(began) > startTimeout || ctx.Err() != nil {
			return fmt.Errorf("kube-apiserver is not ready; are the ports from %d on free? %w", port, err)
		}
	}
	if err := act(api, recorder); err != nil {
		return err
	}
	return recorder.save(output)
}

func writeCredentials(tokenFile, token, keyFile string) error {
	key, err := rsa.GenerateKey(rand.Reader, 2048)
	if err != nil {
		return err
	}
	encoded := pem.EncodeToMemory(&pem.Block{Type: "RSA PRIVATE KEY", Bytes: x509.MarshalPKCS1PrivateKey(key)})
	return errors.Join(os.WriteFile(keyFile, encoded, 0o600),
		os.WriteFile(tokenFile, []byte(token+",admin,admin,system:masters\n"), 0o600))
}

type apiClient struct {
	ctx        context.Context
	url, token string
	http       http.Client
}

func (a *apiClient) connect(caFile string) error {
	config, err := transport.TLSInfo{TrustedCAFile: caFile}.ClientConfig()
	if err != nil {
		return err
	}
	a.http.Transport = &http.Transport{TLSClientConfig: config}
	for _, path := range []string{"/readyz", "/api/v1/namespaces/kube-node-lease"} {
		if _, err := a.call("GET", path, ""); err != nil {
			return err
		}
	}
	return nil
}

func (a *apiClient) call(method, path, body string) ([]byte, error) {
	request, err := http.NewRequestWithContext(a.ctx, method, a.url+path, bytes.NewReader([]byte(body)))
	if err != nil {
		return nil, err
	}
	request.Header.Set("Authorization", "Bearer "+a.token)
	request.Header.Set("Content-Type", "application/json")
	if method == "PATCH" {
		request.Header.Set("Content-Type", "application/strategic-merge-patch+json")
	}
	response, err := a.http.Do(request)
	if err != nil {
		return nil, err
	}
	defer response.Body.Close()
	text, err := io.ReadAll(response.Body)
	if err == nil && response.StatusCode >= http.StatusMultipleChoices {
		err = fmt.Errorf("%s %s: %s: %.600s", method, path, response.Status, text)
	}
	return text, err
}
