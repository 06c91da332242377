package main

import (
	"cmp"
	"fmt"
	"maps"
	"regexp"
	"slices"
	"strings"
)

// This file removes from a transcript what Kubernetes leaves to chance.

var (
	uidPattern        = regexp.MustCompile(`[0-9a-f]{8}(-[0-9a-f]{4}){3}-[0-9a-f]{12}`)
	podAddressPattern = regexp.MustCompile(`10\.(96|244)\.\d+\.\d+`)
	// The random end of a generated name has no vowels, and none of the digits 0, 1 and 3.
	generatedPattern  = regexp.MustCompile(`-[b-df-hj-np-tv-xz24-9]{5}\b`)
	attachmentPattern = regexp.MustCompile(`csi-[0-9a-f]{64}`)
	webhookPattern    = regexp.MustCompile(`127\.0\.0\.1:\d+`)
	setNamePattern    = regexp.MustCompile(`web-[b-df-hj-np-tv-xz24-9]{6,10}\b`)
	// A disruption budget names whichever of these pods its controller has come to first.
	orphanPattern = regexp.MustCompile(`(found no controllers for pod \\")[^\\]+`)
	agePattern    = regexp.MustCompile(`^(\d+[smhdy]){1,2}$`)
)

// stableName returns a name without its random part. An attachment is named after its volume and its node.
func stableName(o any) string {
	if volume := textAt(o, "spec", "source", "persistentVolumeName"); volume != "" {
		return volume + " on " + textAt(o, "spec", "nodeName")
	}
	return generatedPattern.ReplaceAllString(nameOf(o), "-*")
}

// masker replaces the values that a server or a controller chooses freely. A UID becomes the name of its object.
type masker map[string]string

func (m masker) mask(document any) any {
	text := uidPattern.ReplaceAllStringFunc(encode(document), func(uid string) string { return "$uid(" + m[uid] + ")" })
	text = timePattern.ReplaceAllStringFunc(text, func(time string) string {
		if strings.Contains(longAgo, time) {
			return time
		}
		return "$time"
	})
	text = attachmentPattern.ReplaceAllString(text, "csi-*")
	text = generatedPattern.ReplaceAllString(text, "-*")
	text = orphanPattern.ReplaceAllString(text, "${1}*")
	text = podAddressPattern.ReplaceAllString(text, "$$address")
	text = webhookPattern.ReplaceAllString(text, "$$webhook")
	return decode([]byte(versionPattern.ReplaceAllString(text, "${1}$$version")))
}

func sortedByText(items []any) []any {
	texts := map[string][]any{}
	for _, item := range items {
		texts[encode(item)] = append(texts[encode(item)], item)
	}
	sorted := []any{}
	for _, text := range names(texts) {
		sorted = append(sorted, texts[text]...)
	}
	return sorted
}

// A Deployment in the middle of a rollout has whichever of these reasons its controller has written last.
var progressReasons = []string{"NewReplicaSetCreated", "FoundNewReplicaSet", "ReplicaSetUpdated"}

// tidy removes the traces of the way by which an object has reached its state.
func tidy(kind string, o any) any {
	o = without(without(o, "metadata", "resourceVersion"), "metadata", "labels", wakeLabel)
	// Kubernetes sets or removes it, depending on the changes that one run of its controller has seen.
	o = without(o, "metadata", "annotations", "endpoints.kubernetes.io/last-change-trigger-time")
	// So that a signature names the key, also if it is the only one.
	for _, name := range []string{"labels", "annotations"} {
		if objectAt(o, "metadata", name) == nil {
			o = with(o, object{}, "metadata", name)
		}
	}
	if conditions := listAt(o, "status", "conditions"); conditions != nil {
		byType := object{}
		for _, condition := range conditions {
			name := textAt(condition, "type")
			if byType[name] != nil {
				name += " again"
			}
			if slices.Contains(progressReasons, textAt(condition, "reason")) {
				condition = with(without(condition, "message"), "$progress", "reason")
			}
			// A message stays as long as its reason, so it names the ReplicaSet that was first seen with that reason.
			if message := textAt(condition, "message"); kind == "Deployment" && message != "" {
				condition = with(condition, setNamePattern.ReplaceAllString(message, "web-$$hash"), "message")
			}
			byType[name] = condition
		}
		o = with(o, byType, "status", "conditions")
	}
	// Controllers reach the spec of these in a varying number of writes.
	if generation := at(o, "metadata", "generation"); kind == "ReplicaSet" || kind == "EndpointSlice" {
		if o = without(o, "metadata", "generation"); at(o, "status", "observedGeneration") == generation && generation != nil {
			o = with(o, "$generation", "status", "observedGeneration")
		}
	}
	if kind == "ConfigMap" && at(o, "data", "ca.crt") != nil {
		o = with(o, "$certificate", "data", "ca.crt")
	}
	return o
}

// withSortedEndpoints sorts the lists whose order comes from a map or from addresses.
func withSortedEndpoints(o any) any {
	all := []path{{"endpoints"}}
	for index := range listAt(o, "subsets") {
		all = append(all, path{"subsets", index, "addresses"}, path{"subsets", index, "notReadyAddresses"})
	}
	for _, place := range all {
		if items := listAt(o, place...); items != nil {
			o = with(o, sortedByText(items), place...)
		}
	}
	return o
}

// Reasons of Events about a passing state, which a controller may or may not see.
var passingReasons = []string{
	// A write was based on an outdated cache.
	"FailedToUpdateEndpoint", "FailedToUpdateEndpointSlices", "FailedToCreateEndpoint",
	// The binder has looked at a claim before the scheduler or the provisioner did.
	"WaitForPodScheduled", "WaitForFirstConsumer", "ExternalProvisioning", "FailedBinding",
	// A budget was created before its pods.
	"NoPods",
	// The scheduler has looked at a pod before its claim was there, or bound.
	"FailedScheduling",
}

// isLeftToChance reports whether an Event depends on timing. One about a state in which its object still is does not.
func isLeftToChance(event, subject any) bool {
	kind, reason := textAt(event, "involvedObject", "kind"), textAt(event, "reason")
	isStillWaiting := kind == "PersistentVolumeClaim" && at(subject, "status", "phase") == "Pending" ||
		kind == "Pod" && at(subject, "spec", "nodeName") == nil
	// The successor of a pod may find its volume still attached.
	mayInherit := reason == "SuccessfulAttachVolume" && at(subject, "metadata", "generateName") != nil
	return slices.Contains(passingReasons, reason) && !isStillWaiting || mayInherit ||
		strings.Contains(textAt(event, "message"), "Operation cannot be fulfilled")
}

// facts are what is compared of one settled stage.
type facts struct {
	stageResult
	// By kind and stable name. Several pods can have the same one.
	objects map[string][]any
	// Of the objects that exist, by "TYPE REASON from COMPONENT for KIND" and stable name.
	events map[string]bool
	// How many objects of the previous stage are gone, also if another has taken their name.
	deleted map[string]int
	// What a hand-over has done to the settled scenario.
	handOver []difference
	// The keys in events of FailedCreate that have had another cause than a quota which still counted an ended pod.
	realRefusals map[string]bool
	// The usage of a quota before and after a stage in which a pod has ended, for all stages so far.
	recounts [][2]object
}

func (all objects) apply(changed objects) {
	maps.Copy(all, changed)
	maps.DeleteFunc(all, func(_ string, o object) bool { return o == nil })
}

// endedPods returns the pods that have finished or disappeared in a stage, as they were before it.
func endedPods(before, byUID objects) (ended []object) {
	isActive := func(pod object) bool {
		return pod != nil && !slices.Contains([]string{"Succeeded", "Failed"}, textAt(pod, "status", "phase"))
	}
	for key, o := range before {
		if kindOf(key) == "Pod" && isActive(o) && !isActive(byUID[uidOf(o)]) {
			ended = append(ended, o)
		}
	}
	return ended
}

// isEarlyReplacement reports whether a quota has refused a workload in a stage in which one of its pods has ended, and
// after which it has all its pods again. A ReplicaSet also replaces the pods of an earlier one, as in a Recreate.
func isEarlyReplacement(event, workload object, ended []object) bool {
	isOwned := func(pod object) bool {
		owner := at(pod, "metadata", "ownerReferences", 0)
		return textAt(owner, "uid") == uidOf(workload) ||
			textAt(owner, "kind") == "ReplicaSet" && textAt(event, "involvedObject", "kind") == "ReplicaSet"
	}
	replicas := at(workload, "status", "replicas")
	return strings.Contains(textAt(event, "message"), "exceeded quota") && slices.ContainsFunc(ended, isOwned) &&
		replicas != nil && replicas == at(workload, "spec", "replicas")
}

func factsOf(t transcript) (found []facts) {
	all, m, masked := objects{}, masker{}, map[string]any{}
	realRefusals := map[string]bool{}
	var recounts [][2]object
	for _, result := range t.Results {
		f := facts{stageResult: result, objects: map[string][]any{}, events: map[string]bool{}, deleted: map[string]int{}}
		f.handOver = handOverChanges(all, result.HandOver)
		before := maps.Clone(all)
		all.apply(result.HandOver)
		all.apply(result.Changed)
		byUID := objects{}
		for key, o := range all {
			byUID[uidOf(o)], m[uidOf(o)] = o, kindOf(key)+"/"+stableName(o)
		}
		for key, o := range before {
			// A volume is detached only if the controller sees the moment between a pod and its successor.
			isAttachedAgain := kindOf(key) == "VolumeAttachment" && all[key] != nil
			if kindOf(key) != "Event" && byUID[uidOf(o)] == nil && !isAttachedAgain {
				f.deleted[m[uidOf(o)]]++
			}
		}
		ended := endedPods(before, byUID)
		for key, o := range all {
			if kindOf(key) == "ResourceQuota" && ended != nil {
				usages := [2]object{objectAt(before[key], "status", "used"), objectAt(o, "status", "used")}
				recounts = append(recounts, usages)
			}
			if kindOf(key) != "Event" {
				if masked[key] == nil || result.Changed[key] != nil || result.HandOver[key] != nil {
					masked[key] = withSortedEndpoints(m.mask(tidy(kindOf(key), o)))
				}
				f.objects[m[uidOf(o)]] = append(f.objects[m[uidOf(o)]], masked[key])
				continue
			}
			if subject := byUID[textAt(o, "involvedObject", "uid")]; subject != nil && !isLeftToChance(o, subject) {
				component := cmp.Or(textAt(o, "source", "component"), textAt(o, "reportingComponent"))
				event := fmt.Sprintf("%s %s from %s for %s", o["type"], o["reason"], component, m[uidOf(subject)])
				f.events[event] = true
				isNew := versionOf(o) != versionOf(before[key])
				if o["reason"] == "FailedCreate" && isNew && !isEarlyReplacement(o, subject, ended) {
					realRefusals[event] = true
				}
			}
		}
		f.realRefusals, f.recounts = maps.Clone(realRefusals), recounts
		f.Responses, f.Reads = listAt(m.mask(result.Responses)), nil
		for _, summary := range listAt(m.mask(result.Reads)) {
			f.Reads = append(f.Reads, tidyRead(summary))
		}
		found = append(found, f)
	}
	return found
}

// tidyRead hides ages, and sorts what was in the order of random names.
func tidyRead(summary any) any {
	for _, table := range []path{{}, {"document"}} {
		columns := listAt(summary, table.with("columnDefinitions")...)
		var rows []any
		for _, row := range listAt(summary, table.with("rows")...) {
			cells := object{}
			for index, cell := range listAt(row, "cells") {
				if text, isText := cell.(string); isText && agePattern.MatchString(text) {
					cell = "$age"
				}
				cells[cmp.Or(textAt(columns, index, "name"), fmt.Sprint(index))] = cell
			}
			rows = append(rows, without(with(row, cells, "cells"), "object", "metadata", "managedFields"))
		}
		if rows != nil {
			summary = with(summary, sortedByText(rows), table.with("rows")...)
		}
	}
	for index := range listAt(summary, "document", "items") {
		summary = without(summary, "document", "items", index, "metadata", "managedFields")
	}
	// So that a signature names the flaw.
	flaws := object{}
	for _, flaw := range listAt(summary, "flaws") {
		flaws[fmt.Sprint(flaw)] = true
	}
	summary = with(summary, flaws, "flaws")
	if listed := listAt(summary, "names"); listed != nil {
		summary = with(summary, sortedByText(listed), "names")
	}
	return without(summary, "document", "metadata", "managedFields")
}

// handOverChanges compares the objects of one run, so names, UIDs and times must stay too.
func handOverChanges(before, changed objects) (found []difference) {
	for _, key := range names(changed) {
		kind, old, current := kindOf(key), before[key], changed[key]
		compared := func(o object) any { return withSortedEndpoints(tidy(kind, o)) }
		switch {
		case kind == "Event":
		case current == nil || old != nil && uidOf(old) != uidOf(current):
			found = append(found, difference{"hand-over deletes " + kind, key, "deleted"})
		case old == nil:
			found = append(found, difference{"hand-over creates " + kind, "absent", key})
		default:
			for _, place := range unequalPlaces(nil, maxScenarioPlaces, "", compared(old), compared(current)) {
				found = append(found, difference{fmt.Sprintf("hand-over %s of %s", generalize(place.signature), kind),
					key + " before: " + place.reference, key + " after: " + place.kelson})
			}
		}
	}
	return found
}
