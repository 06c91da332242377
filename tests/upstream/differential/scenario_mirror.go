package main

import (
	"context"
	"encoding/json"
	"log"
	"maps"
	"net/http"
	"regexp"
	"strings"
	"sync"
	"time"
)

// The namespace of a scenario, which is also in the names of its objects without a namespace.
var namespacePattern = regexp.MustCompile(`case\d{5}`)

// objects are those of one scenario, by "Kind/name". Nothing changes an object once it is in here.
type objects map[string]object

func kindOf(key string) string {
	kind, _, _ := strings.Cut(key, "/")
	return kind
}

func nameOf(o any) string {
	return textAt(o, "metadata", "name")
}

func uidOf(o any) string {
	return textAt(o, "metadata", "uid")
}

func versionOf(o any) string {
	return textAt(o, "metadata", "resourceVersion")
}

func isDeleting(o any) bool {
	return at(o, "metadata", "deletionTimestamp") != nil
}

// mirror has the observed objects of all scenarios, from one watch for each kind.
type mirror struct {
	lock       sync.Mutex
	namespaces map[string]objects
	// Called after each change, without the lock. `before` or `after` is nil if the object does not exist.
	onChange func(namespace, kind string, before, after object)
}

func (m *mirror) clear() {
	m.lock.Lock()
	defer m.lock.Unlock()
	m.namespaces = map[string]objects{}
}

func (m *mirror) snapshot(namespace string) objects {
	m.lock.Lock()
	defer m.lock.Unlock()
	return maps.Clone(m.namespaces[namespace])
}

func (m *mirror) update(kind string, o object, isDeleted bool) {
	namespace := namespacePattern.FindString(textAt(o, "metadata", "namespace") + " " + nameOf(o) + " " +
		textAt(o, "spec", "source", "persistentVolumeName") + " " + textAt(o, "involvedObject", "name"))
	if namespace == "" {
		return
	}
	key := kind + "/" + nameOf(o)
	// The items of a list lack these.
	delete(o, "kind")
	delete(o, "apiVersion")
	m.lock.Lock()
	if m.namespaces[namespace] == nil {
		m.namespaces[namespace] = objects{}
	}
	before := m.namespaces[namespace][key]
	if m.namespaces[namespace][key] = o; isDeleted {
		delete(m.namespaces[namespace], key)
		o = nil
	}
	m.lock.Unlock()
	m.onChange(namespace, kind, before, o)
}

// follow lists a kind, and watches it until the context ends.
func (m *mirror) follow(ctx context.Context, api *client, kind string) {
	target := collectionPath(kind, "")
	list := decode([]byte(api.must(http.MethodGet, target, "", "").text))
	for _, item := range listAt(list, "items") {
		m.update(kind, objectAt(item), false)
	}
	version := versionOf(list)
	watch := func() {
		answer, err := api.open(ctx, administrator, http.MethodGet, target+"?watch=true&allowWatchBookmarks=true&resourceVersion="+version, "", jsonType, "")
		if err != nil {
			return
		}
		defer answer.Body.Close()
		decoder := json.NewDecoder(answer.Body)
		for decoder.UseNumber(); ; {
			var event object
			if decoder.Decode(&event) != nil {
				return
			}
			if answer.StatusCode != http.StatusOK || event["type"] == "ERROR" {
				log.Fatalf("the watch of %s has lost its place: %s", target, encode(event))
			}
			if version = versionOf(event["object"]); event["type"] != "BOOKMARK" {
				m.update(kind, objectAt(event, "object"), event["type"] == "DELETED")
			}
		}
	}
	go func() {
		for ctx.Err() == nil {
			watch()
			time.Sleep(pollInterval)
		}
	}()
}
