package main

import (
	"fmt"
	"net/http"
	"slices"
)

// podSpec returns members of a pod's spec. The zone has one node, so that the scheduler's choice is not left to chance.
func (a *author) podSpec(zone, container string) string {
	// A quota stops counting a terminating pod after this time. A deleted namespace is checked again after half of it.
	grace := 36000
	if a.endsNamespace {
		grace = 2
	}
	selector := ""
	if zone != "" {
		selector = fmt.Sprintf("nodeSelector: {zone: %s},", zone)
	}
	return fmt.Sprintf(`%s terminationGracePeriodSeconds: %d, automountServiceAccountToken: %t,
		containers: [{name: main, image: "app:1", %s}]`, selector, grace, a.percent(15), container)
}

func (a *author) zone() string {
	return pick(a.dice, zones...)
}

// workload creates the object `web` of a kind with pods. `spec` and `pod` are members of its spec and of its pods'.
func (a *author) workload(kind, spec, pod string) {
	selector := "{matchLabels: {app: web}}"
	if kind == "ReplicationController" {
		selector = "{app: web}"
	}
	a.create(kind, "web", "spec: {selector: %s, template: {metadata: {labels: {app: web}}, spec: {%s}}, %s}", selector, pod, spec)
}

// No run reaches this deadline, so that its speed does not matter.
const distantDeadline = "progressDeadlineSeconds: 100000,"

func (a *author) strategy(kind string) string {
	switch kind {
	case "Deployment":
		return distantDeadline + pick(a.dice, "", "strategy: {type: Recreate},",
			"strategy: {rollingUpdate: {maxSurge: 0, maxUnavailable: 1}},",
			"strategy: {rollingUpdate: {maxSurge: 2, maxUnavailable: 0}},",
			"strategy: {rollingUpdate: {maxSurge: 50%, maxUnavailable: 50%}},")
	case "StatefulSet":
		return "serviceName: web," + a.maybe(40, "podManagementPolicy: Parallel,") + a.maybe(15, "ordinals: {start: 2},") +
			pick(a.dice, "", "", "updateStrategy: {type: OnDelete},", "updateStrategy: {rollingUpdate: {partition: 1}},")
	case "DaemonSet":
		// Which of the nodes a rollout takes first is left to chance, unless it takes all.
		return pick(a.dice, "updateStrategy: {type: OnDelete},", "updateStrategy: {rollingUpdate: {maxUnavailable: 100%}},",
			"updateStrategy: {rollingUpdate: {maxSurge: 100%, maxUnavailable: 0}},")
	}
	return ""
}

func (a *author) setImage(kind, image string) {
	a.patch(kind, "web", "spec: {template: {spec: {containers: [{name: main, image: %q}]}}}", image)
}

func (a *author) scale(kind string) {
	a.replaceIn(kind, "web"+a.maybe(50, "/scale"), "spec: {replicas: %d}", pick(a.dice, 0, 1, 2, 3, 3, 4))
}

// setPodStatus acts for the pod's node.
func (a *author) setPodStatus(status string) {
	a.as(administrator, func() { a.patch("Pod", "$pod/status", "status: {%s}", status) })
}

func (a *author) evict() {
	body := fromYAML("{apiVersion: policy/v1, kind: Eviction, metadata: {name: $pod}}")
	a.send(http.MethodPost, collectionPath("Pod", "$ns")+"/$pod/eviction", jsonType, body)
}

// slowShutdown returns a move that makes the nodes keep terminating pods, or ends that.
func (a *author) slowShutdown() func() {
	isSlow := false
	return func() {
		isSlow = !isSlow && !a.endsNamespace
		a.as(administrator, func() {
			a.patch("Namespace", "$ns", `metadata: {annotations: {%s: "%t"}}`, slowShutdownAnnotation, isSlow)
		})
	}
}

// deleteOrCreate returns a move that deletes the object `web`, and the move that must follow it.
func (a *author) deleteOrCreate(kind string, create, other func()) func() {
	exists := true
	return func() {
		switch {
		case !exists:
			create()
			exists = true
		case a.percent(10):
			a.delete(kind, "web", a.propagation())
			exists = false
		default:
			other()
		}
	}
}

func rolloutTheme(a *author) func() {
	kind := pick(a.dice, "Deployment", "Deployment", "Deployment", "Deployment", "StatefulSet", "StatefulSet", "DaemonSet",
		"DaemonSet", "ReplicaSet", "ReplicationController")
	hasRevisions := kind != "ReplicaSet" && kind != "ReplicationController"
	spec, zone := a.strategy(kind)+a.maybe(20, "minReadySeconds: 5,"), ""
	if hasRevisions {
		spec += a.maybe(40, fmt.Sprintf("revisionHistoryLimit: %d,", a.IntN(2)))
	}
	if kind != "DaemonSet" {
		spec, zone = spec+fmt.Sprintf("replicas: %d,", 1+a.IntN(3)), a.zone()
	}
	pod := a.podSpec(zone, "ports: [{name: http, containerPort: 8080}]")
	create := func() { a.workload(kind, spec, pod) }
	create()
	a.readable = []string{kind, "Pod", "Pod"}
	a.refusable = []write{createPods, createPods, deletePods, bindPods, statusOf(kind)}
	if kind == "Deployment" {
		a.readable = append(a.readable, "ReplicaSet")
		a.refusable = append(a.refusable, write{"CREATE", "replicasets", true}, write{"UPDATE", "replicasets", true})
	} else if hasRevisions {
		a.readable = append(a.readable, "ControllerRevision")
		a.refusable = append(a.refusable, write{"CREATE", "controllerrevisions", true})
	}
	if a.percent(50) {
		a.create("Service", "web", "spec: {selector: {app: web}, ports: [{port: 80, targetPort: http}], %s}",
			a.maybe(30, "clusterIP: None,")+a.maybe(20, "publishNotReadyAddresses: true,"))
		a.readable = append(a.readable, "Service", "EndpointSlice", "Endpoints")
		a.refusable = append(a.refusable, write{"UPDATE", "endpointslices", false}, write{"UPDATE", "endpoints", false})
	}
	if kind != "DaemonSet" && a.percent(35) {
		a.create("PodDisruptionBudget", "web", "spec: {selector: {matchLabels: {app: web}}, %s}",
			pick(a.dice, "minAvailable: 2", "minAvailable: 50%", "maxUnavailable: 1", "maxUnavailable: 0"))
		a.readable = append(a.readable, "PodDisruptionBudget")
	}

	image := func() { a.setImage(kind, pick(a.dice, "app:1", "app:2", "app:3", brokenImage)) }
	moves := []func(){
		image, image, image, a.evict, a.slowShutdown(),
		func() { a.delete("Pod", "$pod", "") },
		func() { a.patch("Pod", "$pod", "metadata: {labels: {app: null}}") },
		func() { a.setPodStatus(readiness(false)) },
		func() { a.setPodStatus(finishedStatus(1)) },
		func() {
			a.patch(kind, "web", "spec: {template: {spec: {nodeSelector: {zone: %s}}}}", pick(a.dice, a.zone(), a.zone(), "none"))
		},
	}
	if kind != "DaemonSet" {
		moves = append(moves, slices.Repeat([]func(){func() { a.scale(kind) }}, 3)...)
	}
	switch isPaused := false; kind {
	case "Deployment":
		moves = append(moves, func() {
			isPaused = !isPaused
			a.patch(kind, "web", "spec: {paused: %t}", isPaused)
		}, func() {
			a.patch(kind, "web", "metadata: {annotations: {kubernetes.io/change-cause: cause-%d}}", a.IntN(3))
		})
	case "StatefulSet":
		moves = append(moves, func() {
			a.patch(kind, "web", "spec: {updateStrategy: {type: RollingUpdate, rollingUpdate: {partition: %d}}}", a.IntN(3))
		})
	}
	return a.deleteOrCreate(kind, create, func() { a.oneOf(moves...) })
}

func jobTheme(a *author) func() {
	spec := fmt.Sprintf("parallelism: %d, backoffLimit: %d,", 1+a.IntN(3), pick(a.dice, 0, 1, 2, 6))
	isIndexed := a.percent(45)
	if isIndexed {
		spec += fmt.Sprintf("completionMode: Indexed, completions: %d,", 2+a.IntN(3))
		spec += a.maybe(25, `successPolicy: {rules: [{succeededIndexes: "0-1", succeededCount: 1}]},`)
		spec += a.maybe(35, "backoffLimitPerIndex: 1,"+a.maybe(50, "maxFailedIndexes: 0,"))
	} else {
		spec += a.maybe(80, fmt.Sprintf("completions: %d,", 2+a.IntN(3)))
	}
	spec += pick(a.dice, "", "", "podReplacementPolicy: Failed,", `podFailurePolicy: {rules: [
		{action: FailJob, onExitCodes: {operator: In, values: [42]}},
		{action: Ignore, onExitCodes: {operator: In, values: [3]}},
		{action: Ignore, onPodConditions: [{type: DisruptionTarget, status: "True"}]}]},`)
	spec += a.maybe(15, "ttlSecondsAfterFinished: 0,")
	isSuspended := a.percent(15)
	spec += fmt.Sprintf("suspend: %t,", isSuspended)
	pod := a.podSpec(a.zone(), "")
	create := func() { a.create("Job", "web", "spec: {template: {spec: {restartPolicy: Never, %s}}, %s}", pod, spec) }
	create()
	a.readable = []string{"Job", "Pod"}
	a.refusable = []write{createPods, createPods, bindPods, statusOf("Job"), {"UPDATE", "pods", false}}

	succeed := func() { a.setPodStatus(finishedStatus(0)) }
	fail := func() { a.setPodStatus(finishedStatus(pick(a.dice, 1, 1, 3, 42))) }
	suspend := func() {
		isSuspended = !isSuspended
		a.patch("Job", "web", "spec: {suspend: %t}", isSuspended)
	}
	moves := []func(){
		succeed, succeed, succeed, succeed, fail, fail, fail, suspend, a.slowShutdown(),
		func() { a.patch("Job", "web", "spec: {parallelism: %d}", a.IntN(4)) },
		func() {
			// The Job's backoff counts from the time at which the pod became unready, which is long ago for the nodes.
			a.setPodStatus(readiness(false))
			a.oneOf(a.evict, func() { a.delete("Pod", "$pod", "") })
		},
	}
	return a.deleteOrCreate("Job", create, func() {
		switch {
		case isSuspended && a.percent(60):
			suspend()
		case !isSuspended && a.percent(5):
			a.patch("Job", "web", "spec: {activeDeadlineSeconds: 1}")
		default:
			a.oneOf(moves...)
		}
	})
}
