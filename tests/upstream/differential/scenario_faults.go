package main

import (
	"bufio"
	"bytes"
	"fmt"
	"io"
	"net/http"
	"regexp"
	"slices"
	"sync"
)

// fault makes one of Kelson's controllers or read paths look wrong to the rest of the cluster, by changing its messages
// in the proxy. So it needs no build of its own, and nothing in the product.
type fault struct {
	// The service account or user; empty for the reads of a scenario.
	sender string
	// Matches "METHOD TARGET ACCEPT".
	request *regexp.Regexp
	// What changes: the query, the body of a write, or that of a read's response. A lost write only seems to succeed.
	effect      effect
	pattern     *regexp.Regexp
	replacement string
}

type effect int

const (
	inQuery effect = iota
	inRequest
	inResponse
	lost
)

func newFault(sender, request string, effect effect, pattern, replacement string) fault {
	return fault{sender, regexp.MustCompile(request), effect, regexp.MustCompile(pattern), replacement}
}

var plantable = map[string]fault{
	"a Deployment keeps its first revision": newFault("deployment-controller", `^P.*/deployments/`, inRequest,
		`(deployment.kubernetes.io/revision":")[2-9]`, "${1}1"),
	"a ReplicaSet records no Events": newFault("replicaset-controller", `^POST .*/events`, lost, "", ""),
	"a StatefulSet's pods have the wrong subdomain": newFault("statefulset-controller", `^POST .*/pods`, inRequest,
		`"subdomain":"web"`, `"subdomain":"other"`),
	"a DaemonSet's pods lack a toleration": newFault("daemon-set-controller", `^POST .*/pods`, inRequest,
		`disk-pressure`, "other-pressure"),
	"a Job's pods keep their finalizer":        newFault("job-controller", `^PATCH .*/pods/`, lost, "", ""),
	"the garbage collector deletes nothing":    newFault("generic-garbage-collector", `^DELETE `, lost, "", ""),
	"a quota's limit of pods is one digit off": newFault("resourcequota-controller", `^P.*/status`, inRequest, `("hard":\{[^}]*"pods":"\d)"`, `${1}0"`),
	"the binder does not mark its claims": newFault("persistent-volume-binder", `^P.*/persistentvolumeclaims/`, inRequest,
		`bound-by-controller`, "bound-by-nobody"),
	"endpoints have the wrong port": newFault("endpointslice-controller", `^P.*/endpointslices`, inRequest,
		`"port":8080`, `"port":80`),
	"a list ignores its label selector": newFault("", `^GET `, inQuery, `labelSelector=[^&]*`, ""),
	"a list ends after its first page":  newFault("", `^GET .*limit=`, inResponse, `"continue":"[^"]+"`, `"continue":""`),
	"a watch omits changes":             newFault("", `^GET .*watch=true`, inResponse, `^\{"type":"(MODIFIED|DELETED)".*\n`, ""),
	"protobuf has a wrong value":        newFault("", `^GET .*protobuf$`, inResponse, `ClusterFirst|Filesystem`, ""),
	"a table has a wrong cell":          newFault("", `^GET .*as=Table`, inResponse, `("cells":\["[^"]*",)("[^"]*"|\d+)`, `${1}"wrong"`),
}

// change returns the text with the fault. Without a replacement, protobuf gets capitals, which keeps its lengths.
func (f fault) change(text []byte, isProtobuf bool) []byte {
	if isProtobuf && f.replacement == "" {
		return f.pattern.ReplaceAllFunc(text, bytes.ToUpper)
	}
	return f.pattern.ReplaceAll(text, []byte(f.replacement))
}

// faults has the fault of each namespace that has one. In other namespaces it notes which faults would have acted, so
// that each can later be planted in a scenario that reaches it.
type faults struct {
	lock    sync.Mutex
	planted map[string]string
	reached map[string][]string
}

func (all *faults) plant(namespace, name string) {
	all.lock.Lock()
	defer all.lock.Unlock()
	all.planted[namespace] = name
}

func (all *faults) reachedIn(namespace string) []string {
	all.lock.Lock()
	defer all.lock.Unlock()
	return slices.Sorted(slices.Values(all.reached[namespace]))
}

// acts notes that a fault has something to change, and reports whether it is planted.
func (all *faults) acts(namespace, name string) bool {
	all.lock.Lock()
	defer all.lock.Unlock()
	if !slices.Contains(all.reached[namespace], name) {
		all.reached[namespace] = append(all.reached[namespace], name)
	}
	return all.planted[namespace] == name
}

func faultsFor(namespace, sender string, r *http.Request) map[string]fault {
	if slices.Contains([]string{administrator, editor, viewer, operator}, sender) {
		sender = ""
	}
	found := map[string]fault{}
	for name, f := range plantable {
		if namespace != "" && f.sender == sender && f.request.MatchString(r.Method+" "+r.URL.RequestURI()+" "+r.Header.Get("Accept")) {
			found[name] = f
		}
	}
	return found
}

// intercept changes a request, and reports whether it has answered it.
func (all *faults) intercept(namespace, sender string, w http.ResponseWriter, r *http.Request) bool {
	for name, f := range faultsFor(namespace, sender, r) {
		switch {
		case f.effect == lost && all.acts(namespace, name):
			w.Header().Set("Content-Type", jsonType)
			fmt.Fprint(w, `{"metadata":{}}`)
			return true
		case f.effect == inQuery && f.pattern.MatchString(r.URL.RawQuery) && all.acts(namespace, name):
			r.URL.RawQuery = string(f.change([]byte(r.URL.RawQuery), false))
		case f.effect == inRequest && f.pattern.Match(peek(&r.Body)) && all.acts(namespace, name):
			changed := f.change(peek(&r.Body), false)
			r.Body, r.ContentLength = io.NopCloser(bytes.NewReader(changed)), int64(len(changed))
		}
	}
	return false
}

// alter changes a response.
func (all *faults) alter(namespace, sender string, r *http.Request, answer *http.Response) {
	isProtobuf := answer.Header.Get("Content-Type") == protobufType
	for name, f := range faultsFor(namespace, sender, r) {
		change := func(text []byte) []byte {
			if f.pattern.Match(text) && all.acts(namespace, name) {
				return f.change(text, isProtobuf)
			}
			return text
		}
		switch {
		case f.effect != inResponse:
		case !isWatch(r):
			answer.Body = io.NopCloser(bytes.NewReader(change(peek(&answer.Body))))
			answer.Header.Del("Content-Length")
		case answer.Header.Get("Content-Type") == jsonType:
			answer.Body = changedLines(answer.Body, change)
		}
	}
}

func changedLines(body io.ReadCloser, change func([]byte) []byte) io.ReadCloser {
	reader, writer := io.Pipe()
	go func() {
		defer body.Close()
		for lines := bufio.NewReader(body); ; {
			line, err := lines.ReadBytes('\n')
			if _, closed := writer.Write(change(line)); err != nil || closed != nil {
				writer.CloseWithError(err)
				return
			}
		}
	}()
	return reader
}
