package main

import (
	"context"
	_ "embed"
	"fmt"
	"log"
	"maps"
	"net/http"
	"slices"
	"strconv"
	"strings"
	"sync"
	"sync/atomic"
	"time"
)

//go:embed scenario_fixtures.yaml
var scenarioFixtures string

// A control plane has settled when nothing has changed between two moments at which it had no work, and no timer can
// have been running for all that time. These are the timers of Kubernetes, with the flags that the driver gives it.
const (
	// Batches of Jobs, the scheduler's backoff and its wait for volumes, and the binder's period take a second. The second
	// retry of a Job that was ahead of its cache takes two.
	shortTimers = 2200 * time.Millisecond
	// Admission policies are reloaded every second.
	reloadTimer = 1300 * time.Millisecond
	// After a failed write, the slowest controllers try again in 1, 2 and 4 s.
	retryTimer = 4300 * time.Millisecond
	// The finalizer of a CRD polls every 5 s.
	definitionTimer = 6 * time.Second
	// A deleted namespace waits for 5 s, and is then checked every 8 s; by Kelson every 15 s.
	namespaceTimer = 16 * time.Second

	pollInterval = 100 * time.Millisecond
	// The metrics are read only after this time without a change, because that is expensive.
	calmBeforeMetrics = 300 * time.Millisecond
	settleDeadline    = 10 * time.Minute
	// A scenario with more changes in one stage is given up: its controllers are in a loop.
	maxChanges = 1500
)

// A change of this label makes a controller look at a workload, and has no other effect.
const wakeLabel = "example.com/wake"

var deletionTimers = map[string]time.Duration{"Namespace": namespaceTimer, "CustomResourceDefinition": definitionTimer}

var workloadKinds = []string{"Deployment", "ReplicaSet", "ReplicationController", "StatefulSet", "DaemonSet", "Job"}

// activity is what has happened in the namespace of a running scenario.
type activity struct {
	// In this stage.
	changes   int
	changedAt time.Time
	// The last response of each status code to each controller that was refused.
	refusals map[string]string
	// Whether a controller has ever met a refusal that does not end by itself, and whether the scenario has changed since
	// its workloads were last woken.
	isRefused, needsWaking bool
	// By kind, while its object is being deleted. A scenario has at most one of each.
	deletionTimers map[string]time.Duration
}

// cluster outlives a hand-over, in which its control plane is replaced.
type cluster struct {
	// The API server, the same through the proxy, and the ports of the controllers and the scheduler.
	api, proxied *client
	components   []*client
	proxy        *proxy
	webhooks     *webhooks
	nodes        *nodes
	mirror       *mirror
	stopMirror   context.CancelFunc
	isRunning    atomic.Bool
	namespaces   int

	lock     sync.Mutex
	activity map[string]*activity
	// The last change in any running scenario, and the end of the last retry timer.
	changedAt, retriesEnd time.Time
}

func newCluster() *cluster {
	c := &cluster{webhooks: startWebhooks(), activity: map[string]*activity{}}
	c.nodes = &nodes{working: map[string]bool{}, done: map[string]bool{}, counts: map[string]int{}}
	c.proxy = &proxy{onRefusal: c.noteRefusal, faults: faults{planted: map[string]string{}, reached: map[string][]string{}}}
	c.mirror = &mirror{onChange: c.noteChange}
	c.proxy.url, _ = serveTLS(c.proxy)
	c.proxied = newClient(c.proxy.url)
	return c
}

// attach connects to an API server whose controllers have not started yet.
func (c *cluster) attach(url string) {
	isNew := c.api == nil
	if c.api = newClient(url); isNew {
		install(newServer(url, administrator), scenarioFixtures)
		registerNodes(c.api)
	}
	c.proxy.target.Store(newClient(url))
}

// start waits until the controllers and the scheduler work, and have nothing left to do.
func (c *cluster) start(components []string) {
	c.components = nil
	for _, url := range components {
		c.components = append(c.components, newClient(url))
	}
	var ctx context.Context
	ctx, c.stopMirror = context.WithCancel(context.Background())
	c.mirror.clear()
	for kind, info := range kinds {
		if info.isObserved {
			c.mirror.follow(ctx, c.api, kind)
		}
	}
	c.isRunning.Store(true)
	for namespace := range c.activity {
		c.nodes.notice(c, namespace)
	}
	c.awaitControllers()
	c.settle()
}

// awaitControllers gives work to the scheduler, and to the controllers that start last because they read all kinds.
func (c *cluster) awaitControllers() {
	probe := c.newRun(play{})
	a := &author{user: administrator}
	a.create("Namespace", "$ns", "")
	a.create("ResourceQuota", "probe", "spec: {hard: {count/crates.%s: 1}}", customGroup)
	a.create("ConfigMap", "probe", "metadata: {ownerReferences: [{apiVersion: %s/v1, kind: Crate, name: none, uid: none}]}", customGroup)
	a.create("ReplicaSet", "probe", `spec: {selector: {matchLabels: {app: web}},
		template: {metadata: {labels: {app: web}}, spec: {containers: [{name: main, image: app}]}}}`)
	for _, r := range a.stage.requests {
		c.api.must(r.method, probe.resolve(r.target), r.contentType, probe.resolve(r.body))
	}
	for deadline := time.Now().Add(settleDeadline); ; time.Sleep(pollInterval) {
		all := c.mirror.snapshot(probe.namespace)
		hasStarted := at(all["ReplicaSet/probe"], "status", "readyReplicas") != nil && all["ConfigMap/probe"] == nil &&
			len(objectAt(all["ResourceQuota/probe"], "status", "used")) > 0
		if hasStarted {
			return
		}
		if time.Now().After(deadline) {
			log.Fatalf("the controllers or the scheduler have not started: %s", encode(all))
		}
	}
}

// detach leaves the control plane alone, in the middle of whatever it does.
func (c *cluster) detach() {
	c.proxy.target.Store(nil)
	c.isRunning.Store(false)
	for !c.nodes.isIdle() {
		time.Sleep(pollInterval)
	}
	c.stopMirror()
}

// track begins a stage in a namespace. Other namespaces do not keep the cluster from settling.
func (c *cluster) track(namespace string) {
	c.lock.Lock()
	defer c.lock.Unlock()
	if c.activity[namespace] == nil {
		c.activity[namespace] = &activity{deletionTimers: map[string]time.Duration{}}
	}
	a := c.activity[namespace]
	a.changes, a.refusals, a.needsWaking = 0, map[string]string{}, true
}

func (c *cluster) forget(namespace string) {
	c.lock.Lock()
	defer c.lock.Unlock()
	delete(c.activity, namespace)
}

func (c *cluster) activityIn(namespace string) (isRestless bool, refusals map[string]string) {
	c.lock.Lock()
	defer c.lock.Unlock()
	return c.activity[namespace].changes > maxChanges, maps.Clone(c.activity[namespace].refusals)
}

func (c *cluster) noteChange(namespace, kind string, before, after object) {
	c.lock.Lock()
	defer c.lock.Unlock()
	a := c.activity[namespace]
	if a == nil {
		return
	}
	if delete(a.deletionTimers, kind); isDeleting(after) {
		a.deletionTimers[kind] = deletionTimers[kind]
	}
	// An Event that repeats is no progress.
	if a.changes <= maxChanges && (kind != "Event" || before == nil) {
		a.changes++
		a.changedAt, c.changedAt = time.Now(), time.Now()
		isWaking := at(before, "metadata", "labels", wakeLabel) != at(after, "metadata", "labels", wakeLabel)
		a.needsWaking = a.needsWaking || !isWaking && kind != "Event"
	}
	if concernsNodes(kind) {
		c.nodes.notice(c, namespace)
	}
}

func (c *cluster) noteRefusal(namespace, sender string, answer response) {
	c.lock.Lock()
	defer c.lock.Unlock()
	a := c.activity[namespace]
	if a == nil || answer.code == http.StatusNotFound {
		return
	}
	a.refusals[fmt.Sprint(sender, " ", answer.code)] = answer.text
	status := decode([]byte(answer.text))
	blocking := c.mirror.snapshot(namespace)["Pod/"+textAt(status, "details", "name")]
	switch {
	case strings.Contains(answer.text, briefRefusal):
		// After other refusals, the backoff is too long for this wait.
		c.retriesEnd, a.needsWaking = time.Now().Add(retryTimer), true
	case strings.Contains(answer.text, "cannot patch resource"):
		// Kelson's controllers send an update next.
	case answer.code != http.StatusConflict:
		a.isRefused = true
	case at(status, "reason") == "AlreadyExists" && blocking != nil && at(blocking, "metadata", "ownerReferences") == nil:
		// A StatefulSet is not notified when the pod that it has released is deleted.
		a.isRefused = true
	case sender == "job-controller" || sender == "endpointslice-controller":
		c.retriesEnd = time.Now().Add(retryTimer)
	}
}

// wake changes a label of the workloads whose controllers were refused, in place of waiting for a backoff of up to
// 1000 s. It reports whether there were any.
func (c *cluster) wake() bool {
	var targets []string
	c.lock.Lock()
	for namespace, a := range c.activity {
		if a.isRefused && a.needsWaking {
			a.needsWaking = false
			for key, o := range c.mirror.snapshot(namespace) {
				if slices.Contains(workloadKinds, kindOf(key)) {
					targets = append(targets, collectionPath(kindOf(key), namespace)+"/"+nameOf(o))
				}
			}
		}
	}
	c.lock.Unlock()
	patch := fmt.Sprintf(`{"metadata":{"labels":{%q:"%d"}}}`, wakeLabel, time.Now().UnixMilli())
	inParallel(targets, func(target string) { c.api.send(administrator, http.MethodPatch, target, mergeType, patch) })
	return targets != nil
}

// timers returns the time of the last change, and the end of the timers that are longer than shortTimers.
func (c *cluster) timers() (changedAt, end time.Time) {
	c.lock.Lock()
	defer c.lock.Unlock()
	end = c.retriesEnd
	for _, a := range c.activity {
		for _, timer := range a.deletionTimers {
			if a.changedAt.Add(timer).After(end) {
				end = a.changedAt.Add(timer)
			}
		}
	}
	return c.changedAt, end
}

// work describes some work in progress; it is empty if there is none.
func (c *cluster) work() string {
	if c.proxy.open.Load() > 0 || !c.nodes.isIdle() {
		return "requests are open"
	}
	// Keys that wait or run, by queue.
	keys := map[string]float64{}
	for _, component := range c.components {
		answer, _ := component.exchange("", http.MethodGet, "/metrics", "", "text/plain", "")
		if !answer.succeeded() {
			log.Fatalf("GET %s/metrics: %s", component.url, answer.text)
		}
		for line := range strings.Lines(answer.text) {
			metric, rest, _ := strings.Cut(line, "{")
			labels, text, _ := strings.Cut(rest, "} ")
			value, _ := strconv.ParseFloat(strings.TrimSpace(text), 64)
			switch {
			case metric == "workqueue_depth", metric == "workqueue_queue_duration_seconds_count",
				metric == "scheduler_pending_pods" && labels == `queue="active"`:
				keys[labels] += value
			case metric == "workqueue_work_duration_seconds_count":
				keys[labels] -= value
			}
		}
	}
	for _, queue := range names(keys) {
		if keys[queue] > 0 {
			return fmt.Sprintf("the queue {%s} has %v keys", queue, keys[queue])
		}
	}
	if c.proxy.open.Load() > 0 {
		return "requests are open"
	}
	return ""
}

func (c *cluster) settle() {
	began, work := time.Now(), ""
	// The first moment without work since the last change.
	var idleSince time.Time
	for time.Sleep(reloadTimer); ; time.Sleep(pollInterval) {
		changedAt, timersEnd := c.timers()
		if time.Since(began) > settleDeadline {
			log.Fatalf("the control plane does not settle: the last change was %v ago, and %s", time.Since(changedAt), work)
		}
		isStillIdle := idleSince.After(changedAt)
		isWaiting := isStillIdle && (time.Since(idleSince) < shortTimers || time.Now().Before(timersEnd))
		if isWaiting || time.Since(changedAt) < calmBeforeMetrics {
			continue
		}
		work = c.work()
		switch latest, _ := c.timers(); {
		case work != "" || latest != changedAt:
		case c.wake():
			idleSince = time.Time{}
		case isStillIdle:
			return
		default:
			idleSince = time.Now()
		}
	}
}

// Requests that scenarios have open at the same time. The first writes to a new CRD wait for two seconds.
const parallelRequests = 16

func inParallel[T any](items []T, work func(T)) {
	var group sync.WaitGroup
	slots := make(chan struct{}, parallelRequests)
	for _, item := range items {
		slots <- struct{}{}
		group.Go(func() {
			work(item)
			<-slots
		})
	}
	group.Wait()
}
