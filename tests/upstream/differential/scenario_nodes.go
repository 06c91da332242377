package main

import (
	"fmt"
	"log"
	"net/http"
	"slices"
	"strings"
	"sync"
	"time"
)

// Each zone has one node, whose name is node-ZONE.
var zones = []string{"a", "b", "c"}

const (
	// Its pods run, but never become ready.
	brokenImage = "app:broken"
	// While a namespace has it with the value true, its terminating pods stay.
	slowShutdownAnnotation = "example.com/slow-shutdown"
	driverName             = "disk.example.com"
	// The time of all that the nodes report about pods. So minReadySeconds and the backoff of Jobs are over at once, and
	// the ranking of pods by the time since they are ready does not depend on the speed of a run.
	longAgo = `"2020-01-01T00:00:00Z"`
)

func readiness(isReady bool) string {
	status := map[bool]string{true: "True", false: "False"}[isReady]
	return fmt.Sprintf(`conditions: [{type: Ready, status: %q, lastTransitionTime: %s}]`, status, longAgo)
}

func containerStatus(isReady bool, state string) string {
	return fmt.Sprintf(`containerStatuses: [{name: main, image: app, imageID: app, restartCount: 0, ready: %t, state: {%s}}]`,
		isReady, state)
}

func finishedStatus(exitCode int) string {
	phase := map[bool]string{true: "Succeeded", false: "Failed"}[exitCode == 0]
	state := fmt.Sprintf("terminated: {exitCode: %d, startedAt: %s, finishedAt: %[2]s}", exitCode, longAgo)
	return fmt.Sprintf("phase: %s, %s, %s", phase, readiness(false), containerStatus(false, state))
}

// registerNodes creates nodes that have room for all scenarios. They send no heartbeats.
func registerNodes(api *client) {
	for index, zone := range zones {
		node := fromYAML(`{apiVersion: v1, kind: Node, metadata: {name: node-%s, labels: {zone: %[1]s, kubernetes.io/hostname: node-%[1]s},
			annotations: {volumes.kubernetes.io/controller-managed-attach-detach: "true"}},
			status: {capacity: {cpu: 100k, memory: 100Ti, pods: 100k}, addresses: [{type: InternalIP, address: 192.0.2.%d}],
			conditions: [{type: Ready, status: "True", lastHeartbeatTime: %q, lastTransitionTime: %[3]q}]}}`,
			zone, 10+index, time.Now().UTC().Format(time.RFC3339))
		api.must(http.MethodPost, "/api/v1/nodes", jsonType, encode(node))
	}
}

// nodes does the work of kubelets and of a CSI driver, in the same way for both control planes. Kelson's simulated
// nodes would not do: they are under test themselves, and their pods follow the clock and not the scenario.
type nodes struct {
	lock sync.Mutex
	// The namespaces that have a worker, each with whether it must look again.
	working map[string]bool
	// The requests that were made, by verb and UID. The mirror shows their results a little later.
	done map[string]bool
	// Counts of pod addresses, and of the volumes for each claim's name.
	counts map[string]int
}

func (n *nodes) isIdle() bool {
	n.lock.Lock()
	defer n.lock.Unlock()
	return len(n.working) == 0
}

// notice makes a worker look at the objects of a namespace.
func (n *nodes) notice(c *cluster, namespace string) {
	n.lock.Lock()
	defer n.lock.Unlock()
	_, hasWorker := n.working[namespace]
	if n.working[namespace] = true; hasWorker {
		return
	}
	mustLook := func() bool {
		n.lock.Lock()
		defer n.lock.Unlock()
		again := n.working[namespace]
		if n.working[namespace] = false; !again {
			delete(n.working, namespace)
		}
		return again
	}
	go func() {
		for mustLook() {
			if c.isRunning.Load() {
				n.work(c.api, namespace, c.mirror.snapshot(namespace))
			}
		}
	}()
}

func (n *nodes) isFirst(verb string, o object) bool {
	n.lock.Lock()
	defer n.lock.Unlock()
	wasDone := n.done[verb+uidOf(o)]
	n.done[verb+uidOf(o)] = true
	return !wasDone
}

func (n *nodes) count(what string) int {
	n.lock.Lock()
	defer n.lock.Unlock()
	n.counts[what]++
	return n.counts[what]
}

func (n *nodes) work(api *client, namespace string, all objects) {
	isSlow := at(all["Namespace/"+namespace], "metadata", "annotations", slowShutdownAnnotation) == "true"
	for _, key := range names(all) {
		o, kind := all[key], kindOf(key)
		target := collectionPath(kind, namespace) + "/" + nameOf(o)
		send := func(method, target, contentType string, body any) {
			answer := api.send(administrator, method, target, contentType, encode(body))
			// The object can be gone, or have been replaced. Any other refusal shows as a difference of the objects.
			if !answer.succeeded() && answer.code != http.StatusNotFound && answer.code != http.StatusConflict {
				log.Printf("a node's %s %s: %s", method, target, answer.text)
			}
		}
		setStatus := func(format string, arguments ...any) {
			patch := with(fromYAML("{status: {"+format+"}}", arguments...), uidOf(o), "metadata", "uid")
			send(http.MethodPatch, target+"/status", patchTypes[strategicPatch], patch)
		}
		remove := func() {
			send(http.MethodDelete, target, jsonType, object{"gracePeriodSeconds": 0, "preconditions": object{"uid": uidOf(o)}})
		}
		phase, annotations := textAt(o, "status", "phase"), objectAt(o, "metadata", "annotations")
		switch {
		case kind == "Pod" && at(o, "spec", "nodeName") == nil:
		case kind == "Pod" && isDeleting(o):
			if !isSlow && n.isFirst("stop", o) {
				// Only a Job looks at the end of a deleted pod.
				if at(o, "metadata", "labels", "job-name") != nil && (phase == "Pending" || phase == "Running") {
					setStatus("%s", finishedStatus(137))
				}
				remove()
			}
		case kind == "Pod" && phase == "Pending" && n.isFirst("start", o):
			isReady, number := at(o, "spec", "containers", 0, "image") != brokenImage, n.count("address")
			// A Job then removes its highest index first. Otherwise the second in which each pod was created would decide.
			index := textAt(annotations, "batch.kubernetes.io/job-completion-index")
			ready := strings.Replace(readiness(isReady), ":00Z", ":"+("00" + index)[len(index):]+"Z", 1)
			setStatus("phase: Running, startTime: %s, podIP: 10.244.%d.%d, %s, %s", longAgo, number/250%250, 1+number%250,
				ready, containerStatus(isReady, "running: {startedAt: "+longAgo+"}"))
		case kind == "PersistentVolumeClaim" && annotations["volume.kubernetes.io/storage-provisioner"] == driverName:
			if at(o, "spec", "volumeName") == nil && !isDeleting(o) && n.isFirst("provision", o) {
				send(http.MethodPost, collectionPath("PersistentVolume", ""), jsonType, n.volumeFor(namespace, o))
			}
		case kind == "PersistentVolume" && phase == "Released" && at(o, "spec", "persistentVolumeReclaimPolicy") == "Delete":
			if n.isFirst("delete", o) {
				remove()
			}
		case kind == "VolumeAttachment" && at(o, "status", "attached") != true && n.isFirst("attach", o):
			setStatus("attached: true")
		}
	}
}

func (n *nodes) volumeFor(namespace string, claim object) any {
	name, class := namespace+"-"+nameOf(claim), textAt(claim, "spec", "storageClassName")
	name = fmt.Sprint(name, "-volume", n.count(name))
	volume := fromYAML(`{apiVersion: v1, kind: PersistentVolume,
		metadata: {name: %s, annotations: {pv.kubernetes.io/provisioned-by: %s}},
		spec: {csi: {driver: %[2]s, volumeHandle: %[1]s}, accessModes: [ReadWriteOnce], capacity: {storage: %[3]s},
		storageClassName: %s, persistentVolumeReclaimPolicy: %s,
		claimRef: {apiVersion: v1, kind: PersistentVolumeClaim, namespace: %s, name: %s, uid: %q}}}`,
		name, driverName, at(claim, "spec", "resources", "requests", "storage"), class,
		map[bool]string{true: "Retain", false: "Delete"}[class == "retained"], namespace, nameOf(claim), uidOf(claim))
	if node := textAt(claim, "metadata", "annotations", "volume.kubernetes.io/selected-node"); node != "" {
		affinity := fromYAML(`{required: {nodeSelectorTerms: [{matchExpressions: [
			{key: kubernetes.io/hostname, operator: In, values: [%s]}]}]}}`, node)
		return with(volume, affinity, "spec", "nodeAffinity")
	}
	return volume
}

// Only objects of these kinds give the nodes work.
func concernsNodes(kind string) bool {
	return slices.Contains([]string{"Pod", "PersistentVolumeClaim", "PersistentVolume", "VolumeAttachment", "Namespace"}, kind)
}
