package main

import (
	"bufio"
	"context"
	"encoding/binary"
	"encoding/json"
	"fmt"
	"io"
	"net/http"
	"net/url"
	"slices"
	"strings"

	appsv1 "k8s.io/api/apps/v1"
	batchv1 "k8s.io/api/batch/v1"
	corev1 "k8s.io/api/core/v1"
	discoveryv1 "k8s.io/api/discovery/v1"
	policyv1 "k8s.io/api/policy/v1"
	metav1 "k8s.io/apimachinery/pkg/apis/meta/v1"
	"k8s.io/apimachinery/pkg/runtime"
	apischema "k8s.io/apimachinery/pkg/runtime/schema"
	"k8s.io/apimachinery/pkg/runtime/serializer/protobuf"
)

const protobufType = "application/vnd.kubernetes.protobuf"

// The forms of a response. The empty one is JSON.
const (
	asProtobuf         = "protobuf"
	asTable            = "table"
	asMetadata         = "metadata"
	asProtobufMetadata = "metadata in protobuf"
)

// The modes of a read.
const (
	// Lists when the stage has settled.
	settledList = "list"
	// Reads the first page before the stage, and the others after it.
	spanningList = "pages"
	// Lists after the stage, at the version from before it.
	earlierList = "earlier list"
	// Watches during the stage, from the version of a list or with initial events.
	listAndWatch  = "watch"
	streamingList = "streaming list"
	// Gets any path when the stage has settled. The response is compared as it is.
	wholeResponse = "get"
)

// read is a list or a watch of a kind. Its objects are checked against the mirror of the same server, and only the
// result of that check is compared. So what differs in the objects themselves is not reported a second time.
type read struct {
	user, kind, target, mode, form string
	limit                          int
}

func (r read) String() string {
	return strings.TrimSpace(fmt.Sprintf("%s: %s %s (limit %d) %s", r.user, r.mode, r.target, r.limit, r.form))
}

func (a *author) read(kind string) read {
	r := read{user: a.anyUser(), kind: kind, target: collectionPath(kind, "$ns") + "?"}
	r.mode = pick(a.dice, settledList, settledList, spanningList, earlierList, listAndWatch, listAndWatch, streamingList)
	r.form = pick(a.dice, "", "", "", asProtobuf, asProtobuf, asProtobuf, asTable, asTable, asTable, asMetadata, asProtobufMetadata)
	if r.mode == spanningList || a.percent(30) {
		r.limit = 1 + a.IntN(2)
	}
	query := url.Values{}
	if a.percent(35) {
		query.Set("labelSelector", pick(a.dice, "app=web", "app", "!app", "app notin (web)"))
	}
	if a.percent(20) {
		query.Set("fieldSelector", pick(a.dice, "metadata.name=web", "metadata.name!=web", "status.phase=Running"))
	}
	r.target += query.Encode()
	return r
}

func (r read) accept(isList bool) string {
	metadata := ";g=meta.k8s.io;v=v1;as=PartialObjectMetadata" + map[bool]string{true: "List"}[isList]
	return map[string]string{
		"": jsonType, asProtobuf: protobufType, asTable: jsonType + ";g=meta.k8s.io;v=v1;as=Table",
		asMetadata: jsonType + metadata, asProtobufMetadata: protobufType + metadata,
	}[r.form]
}

var scheme = func() *runtime.Scheme {
	s := runtime.NewScheme()
	builder := runtime.NewSchemeBuilder(corev1.AddToScheme, appsv1.AddToScheme, batchv1.AddToScheme,
		discoveryv1.AddToScheme, policyv1.AddToScheme, metav1.AddMetaToScheme)
	check(builder.AddToScheme(s))
	return s
}()

func asDocument(typed any) any {
	return decode([]byte(encode(typed)))
}

// decodeBody reads protobuf as client-go does.
func decodeBody(contentType string, body []byte) any {
	if !strings.HasPrefix(contentType, protobufType) {
		return decode(body)
	}
	typed, kind, err := protobuf.NewSerializer(scheme, scheme).Decode(body, nil, nil)
	if err != nil {
		return object{"kind": "undecodable: " + err.Error()}
	}
	return with(asDocument(typed), kind.Kind, "kind")
}

// fetch returns a summary of the response, and its document.
func (r read) fetch(in *run, query string) (object, any) {
	answer, header := in.cluster.proxied.exchange(r.user, http.MethodGet, in.resolve(r.target)+query, "", r.accept(true), "")
	document := decodeBody(header.Get("Content-Type"), []byte(answer.text))
	answer.text = encode(document)
	summary := summarize(answer)
	summary["type"], summary["kind"] = header.Get("Content-Type"), at(document, "kind")
	return summary, document
}

// view collects the objects of a read.
type view struct {
	read
	items   map[string]any
	rows    map[string]any
	columns []any
	// Broken promises of the API, such as an object that is listed twice.
	flaws []string
}

func (r read) newView() *view {
	return &view{read: r, items: map[string]any{}, rows: map[string]any{}}
}

// add takes an object or the row of a table, and returns its name.
func (v *view) add(item any) string {
	if v.form == asTable {
		v.rows[nameOf(at(item, "object"))] = without(item, "object")
		item = at(item, "object")
	}
	v.items[nameOf(item)] = item
	return nameOf(item)
}

// itemsOf returns the items or rows of a response. Only the first table of a watch has columns.
func (v *view) itemsOf(document any) []any {
	if len(v.columns) == 0 {
		v.columns = listAt(document, "columnDefinitions")
	}
	return slices.Concat(listAt(document, "items"), listAt(document, "rows"))
}

// inForm returns an object of the mirror as the read should show it.
func (v *view) inForm(o any) any {
	switch v.form {
	case "":
		return o
	case asProtobuf:
		typed, err := scheme.New(apischema.FromAPIVersionAndKind(kinds[v.kind].apiVersion, v.kind))
		if err != nil {
			return object{"protobuf": "does not exist for this kind"}
		}
		check(json.Unmarshal([]byte(encode(o)), typed))
		return asDocument(typed)
	}
	return object{"metadata": at(o, "metadata")}
}

// report completes a summary. `expected` has the objects at the time of the read.
func (v *view) report(summary object, expected objects) object {
	var rows []any
	for _, name := range names(v.items) {
		wanted := expected[v.kind+"/"+name]
		if wanted == nil {
			v.flaws = append(v.flaws, "has an object that does not exist")
			continue
		}
		item := without(without(v.items[name], "kind"), "apiVersion")
		for _, place := range unequalPlaces(nil, maxPlaces, "", withoutNulls(v.inForm(wanted)), withoutNulls(item)) {
			v.flaws = append(v.flaws, generalize(place.signature))
		}
		if row := v.rows[name]; row != nil {
			rows = append(rows, row)
		}
	}
	// The columns can come with the first bookmark or with the first row.
	if v.mode == streamingList && rows == nil {
		v.columns = nil
	}
	slices.Sort(v.flaws)
	summary["names"], summary["flaws"] = names(v.items), slices.Compact(v.flaws)
	summary["columnDefinitions"], summary["rows"] = v.columns, rows
	return summary
}

// begin returns the function that ends the read.
func (r read) begin(in *run) func() any {
	before := in.settled
	switch r.mode {
	case wholeResponse:
		return func() any {
			summary, document := r.fetch(in, "")
			if summary["code"] == http.StatusOK {
				summary["document"] = document
			}
			return summary
		}
	case settledList:
		return func() any { return r.list(in, "")(in.settled) }
	case spanningList:
		end := r.list(in, "")
		return func() any { return end(before) }
	case earlierList:
		version := versionOf(decode([]byte(in.cluster.api.must(http.MethodGet, in.resolve(collectionPath(r.kind, "$ns")), "", "").text)))
		return func() any { return r.list(in, "&resourceVersionMatch=Exact&resourceVersion="+version)(before) }
	}
	return r.watch(in)
}

// list reads the first page, and returns a function that reads the others.
func (r read) list(in *run, version string) func(expected objects) any {
	limit := ""
	if r.limit > 0 {
		limit = fmt.Sprint("&limit=", r.limit)
	}
	summary, page := r.fetch(in, limit+version)
	return func(expected objects) any {
		v, first, previous := r.newView(), versionOf(page), ""
		// The numbers of items and of remaining items. With a selector, the servers may end a page early.
		var pages []any
		for summary["code"] == http.StatusOK && len(pages) < maxChanges {
			items := v.itemsOf(page)
			for _, item := range items {
				name := v.add(item)
				if name <= previous {
					v.flaws = append(v.flaws, "is not in the order of names")
				}
				previous = name
			}
			if versionOf(page) != first {
				v.flaws = append(v.flaws, "has pages of different versions")
			}
			if r.limit > 0 && len(items) > r.limit {
				v.flaws = append(v.flaws, "exceeds its limit")
			}
			pages = append(pages, []any{len(items), at(page, "metadata", "remainingItemCount")})
			token := textAt(page, "metadata", "continue")
			if token == "" {
				break
			}
			summary, page = r.fetch(in, limit+"&continue="+url.QueryEscape(token))
		}
		if !strings.Contains(r.target, "Selector=") {
			summary["pages"] = pages
		}
		return v.report(summary, expected)
	}
}

// readEvents returns the events of a watch until it ends.
func readEvents(answer *http.Response) (events []any) {
	contentType, body := answer.Header.Get("Content-Type"), bufio.NewReader(answer.Body)
	for !strings.HasPrefix(contentType, protobufType) {
		line, err := body.ReadBytes('\n')
		if err != nil {
			return events
		}
		events = append(events, decode(line))
	}
	for {
		var length uint32
		if binary.Read(body, binary.BigEndian, &length) != nil {
			return events
		}
		frame, err := io.ReadAll(io.LimitReader(body, int64(length)))
		var event metav1.WatchEvent
		if err != nil || event.Unmarshal(frame) != nil {
			return append(events, object{"type": "undecodable"})
		}
		events = append(events, object{"type": event.Type, "object": decodeBody(contentType, event.Object.Raw)})
	}
}

// watch keeps a view up to date as an informer does.
func (r read) watch(in *run) func() any {
	v, query := r.newView(), "&sendInitialEvents=true&resourceVersionMatch=NotOlderThan&allowWatchBookmarks=true"
	if r.mode == listAndWatch {
		summary, list := r.fetch(in, "")
		if summary["code"] != http.StatusOK {
			return func() any { return summary }
		}
		for _, item := range v.itemsOf(list) {
			v.add(item)
		}
		query = "&resourceVersion=" + versionOf(list)
	}
	ctx, cancel := context.WithCancel(context.Background())
	answer, err := in.cluster.proxied.open(ctx, r.user, http.MethodGet, in.resolve(r.target)+"&watch=true"+query, "", r.accept(false), "")
	check(err)
	received := make(chan []any, 1)
	go func() {
		defer answer.Body.Close()
		received <- readEvents(answer)
	}()
	return func() any {
		summary := object{"code": answer.StatusCode, "type": answer.Header.Get("Content-Type")}
		if answer.StatusCode != http.StatusOK {
			cancel()
			return summary
		}
		summary["ended"] = len(received) > 0
		cancel()
		for _, event := range <-received {
			v.apply(event, summary)
		}
		return v.report(summary, in.settled)
	}
}

// apply checks an event. How many there are depends on the timing of the controllers.
func (v *view) apply(event any, summary object) {
	change, items := textAt(event, "type"), []any{at(event, "object")}
	if v.form == asTable && change != "ERROR" {
		items = v.itemsOf(items[0])
	}
	if change == "BOOKMARK" {
		if at(event, "object", "metadata", "annotations", metav1.InitialEventsAnnotationKey) == "true" {
			summary["initialObjects"] = len(v.items)
		}
		return
	}
	for _, item := range items {
		known := len(v.items)
		name := v.add(item)
		if isNew := len(v.items) > known; isNew != (change == "ADDED") {
			v.flaws = append(v.flaws, fmt.Sprintf("has %s for an object that is new: %t", change, isNew))
		}
		if change == "DELETED" {
			delete(v.items, name)
		}
	}
}
