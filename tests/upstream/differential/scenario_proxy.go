package main

import (
	"bytes"
	"context"
	"crypto/tls"
	"encoding/base64"
	"io"
	"log"
	"net/http"
	"net/http/httputil"
	"net/url"
	"strings"
	"sync/atomic"
	"time"
)

// client calls one server on the loopback interface as any user, from many goroutines.
type client struct {
	url  string
	http *http.Client
}

func newClient(url string) *client {
	// The servers sign their own certificates.
	transport := &http.Transport{TLSClientConfig: &tls.Config{InsecureSkipVerify: true}, DisableCompression: true,
		ForceAttemptHTTP2: true, MaxIdleConnsPerHost: 256}
	return &client{url, &http.Client{Transport: transport}}
}

func (c *client) open(ctx context.Context, user, method, target, contentType, accept, body string) (*http.Response, error) {
	r, err := http.NewRequestWithContext(ctx, method, c.url+target, strings.NewReader(body))
	check(err)
	r.Header.Set("User-Agent", "differential/1.0")
	r.Header.Set("Accept", accept)
	if user != "" {
		r.Header.Set("Authorization", "Bearer "+user)
	}
	if body != "" {
		r.Header.Set("Content-Type", contentType)
	}
	return c.http.Do(r)
}

// exchange ends the program if the server cannot be reached: no later result would have a meaning.
func (c *client) exchange(user, method, target, contentType, accept, body string) (response, http.Header) {
	ctx, cancel := context.WithTimeout(context.Background(), 2*requestTimeout)
	defer cancel()
	answer, err := c.open(ctx, user, method, target, contentType, accept, body)
	// kube-apiserver refuses reads while the cache of a custom kind is filled. Its clients try again, too.
	for err == nil && method == http.MethodGet && answer.StatusCode == http.StatusTooManyRequests {
		answer.Body.Close()
		time.Sleep(pollInterval)
		answer, err = c.open(ctx, user, method, target, contentType, accept, body)
	}
	check(err)
	defer answer.Body.Close()
	text, err := io.ReadAll(answer.Body)
	check(err)
	return response{answer.StatusCode, string(text), answer.Header.Values("Warning")}, answer.Header
}

func (c *client) send(user, method, target, contentType, body string) response {
	answer, _ := c.exchange(user, method, target, contentType, jsonType, body)
	return answer
}

// must sends a request of the administrator that the run depends on.
func (c *client) must(method, target, contentType, body string) response {
	answer := c.send(administrator, method, target, contentType, body)
	if !answer.succeeded() {
		log.Fatalf("%s %s: %s", method, target, answer.text)
	}
	return answer
}

// proxy stands between an API server and its controllers, its scheduler and the reads of scenarios. It knows which of
// their requests are open and which have failed, and it plants faults.
type proxy struct {
	url string
	// Requests other than watches.
	open   atomic.Int64
	target atomic.Pointer[client]
	faults faults
	// Called for each write that the server refuses. The text is JSON, although Kubernetes' controllers get protobuf.
	onRefusal func(namespace, sender string, answer response)
}

// senderOf returns the name of a request's service account, or else its user.
func senderOf(r *http.Request) string {
	token := strings.TrimPrefix(r.Header.Get("Authorization"), "Bearer ")
	if parts := strings.Split(token, "."); len(parts) == 3 {
		claims, _ := base64.RawURLEncoding.DecodeString(parts[1])
		_, subject, _ := strings.Cut(string(claims), `"system:serviceaccount:kube-system:`)
		token, _, _ = strings.Cut(subject, `"`)
	}
	return token
}

func isWatch(r *http.Request) bool {
	value := r.URL.Query().Get("watch")
	return value == "true" || value == "1"
}

func (p *proxy) ServeHTTP(w http.ResponseWriter, r *http.Request) {
	target := p.target.Load()
	if target == nil {
		http.Error(w, "the control plane is being replaced", http.StatusServiceUnavailable)
		return
	}
	if !isWatch(r) {
		p.open.Add(1)
		defer p.open.Add(-1)
	}
	namespace, sender := namespacePattern.FindString(r.URL.Path), senderOf(r)
	if p.faults.intercept(namespace, sender, w, r) {
		return
	}
	address, err := url.Parse(target.url)
	check(err)
	forward := httputil.ReverseProxy{
		Rewrite:   func(out *httputil.ProxyRequest) { out.SetURL(address) },
		Transport: target.http.Transport,
		ErrorLog:  log.New(io.Discard, "", 0),
		ModifyResponse: func(answer *http.Response) error {
			if r.Method != http.MethodGet && answer.StatusCode >= http.StatusBadRequest && !strings.Contains(r.URL.Path, "/events") {
				status := decodeBody(answer.Header.Get("Content-Type"), peek(&answer.Body))
				p.onRefusal(namespace, sender, response{code: answer.StatusCode, text: encode(status)})
			}
			p.faults.alter(namespace, sender, r, answer)
			return nil
		},
	}
	forward.ServeHTTP(w, r)
}

// peek reads a body, and puts a copy in its place. The receiver notices if it is cut short.
func peek(body *io.ReadCloser) []byte {
	text, _ := io.ReadAll(*body)
	(*body).Close()
	*body = io.NopCloser(bytes.NewReader(text))
	return text
}
