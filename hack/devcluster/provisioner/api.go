package main

import (
	"bytes"
	"crypto/tls"
	"crypto/x509"
	"encoding/json"
	"errors"
	"fmt"
	"io"
	"log"
	"net/http"
	"os"
	"time"
)

const (
	responseTimeout = 10 * time.Second
	retryInterval   = time.Second
)

type object = map[string]any

// api is a client for Kubernetes' core API. It uses only the standard library, which keeps the build short.
type api struct {
	client http.Client
	server string
	token  string
}

func newAPI(server, caFile, tokenFile string) (*api, error) {
	ca, caErr := os.ReadFile(caFile)
	token, tokenErr := os.ReadFile(tokenFile)
	if err := errors.Join(caErr, tokenErr); err != nil {
		return nil, err
	}
	roots := x509.NewCertPool()
	roots.AppendCertsFromPEM(ca)
	transport := &http.Transport{
		TLSClientConfig:       &tls.Config{RootCAs: roots},
		TLSHandshakeTimeout:   responseTimeout,
		ResponseHeaderTimeout: responseTimeout,
	}
	return &api{http.Client{Transport: transport}, server, string(token)}, nil
}

// write creates, patches or deletes an object. It can be repeated: an object that was already
// created or deleted is no error.
func (a *api) write(method, path string, content object) error {
	body, err := json.Marshal(content)
	if err != nil {
		return err
	}
	response, err := a.send(method, path, body)
	if err != nil {
		return err
	}
	defer response.Body.Close()
	answer, err := io.ReadAll(response.Body)
	code := response.StatusCode
	if code < 300 || code == http.StatusNotFound || (code == http.StatusConflict && method == http.MethodPost) {
		return err
	}
	return fmt.Errorf("%s %s: %s", method, path, answer)
}

// watch calls handle for every object of a resource, and again whenever the object changes. After
// a failure it starts again with all objects. It never returns.
func watch[T any](a *api, resource string, handle func(T) error) {
	for {
		log.Printf("restarting the watch of %s: %v", resource, watchOnce(a, resource, handle))
		time.Sleep(retryInterval)
	}
}

func watchOnce[T any](a *api, resource string, handle func(T) error) error {
	response, err := a.send(http.MethodGet, resource+"?watch=true", nil)
	if err != nil {
		return err
	}
	defer response.Body.Close()
	if response.StatusCode != http.StatusOK {
		return errors.New(response.Status)
	}
	for events := json.NewDecoder(response.Body); ; {
		var event struct {
			Type   string
			Object T
		}
		if err := events.Decode(&event); err != nil {
			return err
		}
		if event.Type != "ADDED" && event.Type != "MODIFIED" {
			continue
		}
		if err := handle(event.Object); err != nil {
			log.Print(err)
			// End the watch a little later, so that one failing object doesn't block the others.
			time.AfterFunc(retryInterval, func() { response.Body.Close() })
		}
	}
}

func (a *api) send(method, path string, body []byte) (*http.Response, error) {
	request, err := http.NewRequest(method, a.server+"/api/v1/"+path, bytes.NewReader(body))
	if err != nil {
		return nil, err
	}
	request.Header.Set("Authorization", "Bearer "+a.token)
	if method == http.MethodPatch {
		request.Header.Set("Content-Type", "application/merge-patch+json")
	}
	return a.client.Do(request)
}
