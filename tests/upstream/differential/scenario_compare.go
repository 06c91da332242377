package main

import (
	"cmp"
	"fmt"
	"maps"
	"regexp"
	"slices"
	"strings"
)

// Most differences that are reported for one object. Listed ones must not crowd out the others.
const maxScenarioPlaces = 20

// The parts of a path that vary between cases with one cause.
var targetPattern = regexp.MustCompile(`^/(api|apis/[^/]+)/v\d/(namespaces/\$ns/)?|\d`)

// trial names transcripts of one scenario. A difference counts if at least half of Actual have it with each of
// Expected, in the same stage. So whatever Kubernetes has done in one of its runs is allowed.
type trial struct {
	Expected, Actual []string
}

func keysOfBoth[V any](left, right map[string]V) []string {
	all := maps.Clone(left)
	maps.Copy(all, right)
	return names(all)
}

// compareObjects pairs equal objects first, and then each other one with the most similar.
func compareObjects(key string, reference, kelson []any) (found []difference) {
	if len(reference) != len(kelson) {
		count := func(all []any) string { return fmt.Sprintf("%d of %s", len(all), key) }
		verb := map[bool]string{true: "lacks", false: "adds"}[len(kelson) < len(reference)]
		return []difference{{fmt.Sprintf("exists %s %s", verb, kindOf(key)), count(reference), count(kelson)}}
	}
	reference, kelson = sortedByText(reference), sortedByText(kelson)
	for len(reference) > 0 {
		var fewest []difference
		left, right := -1, -1
		for i, expected := range reference {
			for j, actual := range kelson {
				if places := unequalPlaces(nil, maxScenarioPlaces, "", expected, actual); left < 0 || len(places) < len(fewest) {
					fewest, left, right = places, i, j
				}
			}
		}
		for _, place := range fewest {
			signature := fmt.Sprintf("object %s of %s", generalize(place.signature), kindOf(key))
			found = append(found, difference{signature, key + ": " + place.reference, key + ": " + place.kelson})
		}
		reference, kelson = slices.Delete(reference, left, left+1), slices.Delete(kelson, right, right+1)
	}
	return found
}

// compareResponse compares the status, and the wording of a refusal. It reports whether the status is the same.
func compareResponse(what string, reference, kelson any) (found []difference, isAlike bool) {
	texts := func(summary any, name string) (all []string) {
		for _, text := range listAt(summary, name) {
			all = append(all, fmt.Sprint(text))
		}
		return all
	}
	status := func(summary any) string {
		return strings.TrimSpace(fmt.Sprint(at(summary, "code"), " ", textAt(summary, "reason")))
	}
	if status(reference) != status(kelson) {
		signature := fmt.Sprintf("code %s for %s of %s", status(kelson), status(reference), what)
		return []difference{{signature, encode(reference), encode(kelson)}}, false
	}
	// A refusal can lack the warning about a deprecated version.
	if expected, actual := listAt(reference, "warnings"), listAt(kelson, "warnings"); len(expected) != len(actual) && at(reference, "reason") == nil {
		found = append(found, difference{"number of warnings of " + what, encode(expected), encode(actual)})
	}
	for _, class := range []string{"message", "warning"} {
		if detail := firstUnshared(texts(reference, class+"s"), texts(kelson, class+"s")); detail != "" {
			found = append(found, difference{class + " " + detail, encode(at(reference, class+"s")), encode(at(kelson, class+"s"))})
		}
	}
	return found, true
}

func compareRead(r read, reference, kelson any) []difference {
	what := strings.TrimSpace(fmt.Sprintf("%s as %s %s", r.mode, cmp.Or(r.form, "JSON"), r.kind))
	found, isAlike := compareResponse(what, reference, kelson)
	if !isAlike {
		return found
	}
	content := func(summary any) any { return without(without(summary, "messages"), "warnings") }
	for _, place := range unequalPlaces(nil, maxScenarioPlaces, "", content(reference), content(kelson)) {
		found = append(found, difference{"read " + generalize(place.signature) + " of " + what, place.reference, place.kelson})
	}
	return found
}

const deeperCascade = "cascade goes deeper (a refused dependent does not block its owner)"

// withoutDeeperCascade undoes the result of one race in Kelson's facts, and returns the object that it began with.
//
// An owner in a foreground deletion does not wait for a dependent without blockOwnerDeletion. If the deletion of that
// dependent is refused, the retry is in the foreground only if the owner is still there. Otherwise the objects below
// the dependent stay for as long as a finalizer holds it. See attemptToDeleteItem in Kubernetes' garbage collector.
func withoutDeeperCascade(s stage, reference, kelson facts) (facts, string) {
	wasRefused := func(f facts) bool {
		return strings.Contains(f.Refusals["generic-garbage-collector 400"], briefRefusal)
	}
	if !wasRefused(reference) || !wasRefused(kelson) {
		return kelson, ""
	}
	wasNotAwaited := func(owner any) bool {
		kind, name := textAt(owner, "kind"), textAt(owner, "name")
		deletion := collectionPath(kind, "$ns") + "/" + name + "?propagationPolicy=Foreground"
		return at(owner, "blockOwnerDeletion") != true && kelson.deleted[kind+"/"+name] > 0 &&
			slices.ContainsFunc(s.requests, func(r request) bool { return r.target == deletion })
	}
	for _, key := range names(kelson.objects) {
		expected, actual := at(reference.objects[key], 0), kelson.objects[key][0]
		held := listAt(expected, "metadata", "finalizers")
		awaiting := append(slices.Clone(held), "foregroundDeletion")
		if !isDeleting(expected) || encode(listAt(actual, "metadata", "finalizers")) != encode(awaiting) ||
			!slices.ContainsFunc(listAt(actual, "metadata", "ownerReferences"), wasNotAwaited) {
			continue
		}
		kelson.objects, kelson.deleted = maps.Clone(kelson.objects), maps.Clone(kelson.deleted)
		kelson.objects[key], kelson.Reads = []any{with(actual, held, "metadata", "finalizers")}, reference.Reads
		for _, below := range reference.dependentsOf(key) {
			kelson.objects[below], kelson.deleted[below] = reference.objects[below], reference.deleted[below]
		}
		return kelson, key
	}
	return kelson, ""
}

// dependentsOf includes indirect dependents. Scenarios have no cycles of owners.
func (f facts) dependentsOf(owner string) (found []string) {
	isOwner := func(reference any) bool { return at(reference, "uid") == "$uid("+owner+")" }
	for key, all := range f.objects {
		if slices.ContainsFunc(listAt(all, 0, "metadata", "ownerReferences"), isOwner) {
			found = append(append(found, key), f.dependentsOf(key)...)
		}
	}
	return found
}

// compareStage leaves out Events and reads after a hand-over: a process that ends loses its Events and its watches.
func compareStage(s stage, reference, kelson facts, isHandedOver bool) (found []difference) {
	if reference.IsRestless || kelson.IsRestless {
		if reference.IsRestless == kelson.IsRestless {
			return nil
		}
		return []difference{{"settles differently", fmt.Sprint("loops: ", reference.IsRestless), fmt.Sprint("loops: ", kelson.IsRestless)}}
	}
	found = slices.Clone(kelson.handOver)
	kelson, raced := withoutDeeperCascade(s, reference, kelson)
	if raced != "" {
		found = append(found, difference{deeperCascade, raced + " keeps its dependents", raced + " deletes them"})
	}
	for index, r := range s.requests {
		target, _, _ := strings.Cut(r.target, "?")
		what := r.method + " " + targetPattern.ReplaceAllString(target, "")
		differences, _ := compareResponse(what, reference.Responses[index], kelson.Responses[index])
		found = append(found, differences...)
	}
	for _, key := range keysOfBoth(reference.objects, kelson.objects) {
		found = append(found, compareObjects(key, reference.objects[key], kelson.objects[key])...)
	}
	for _, key := range keysOfBoth(reference.deleted, kelson.deleted) {
		if expected, actual := reference.deleted[key], kelson.deleted[key]; expected != actual {
			verb := map[bool]string{true: "keeps", false: "deletes"}[actual < expected]
			found = append(found, difference{fmt.Sprintf("deletion %s %s", verb, kindOf(key)),
				fmt.Sprintf("deleted %d of %s", expected, key), fmt.Sprintf("deleted %d of %s", actual, key)})
		}
	}
	if isHandedOver {
		return found
	}
	for _, key := range keysOfBoth(reference.events, kelson.events) {
		if what, _, _ := strings.Cut(key, "/"); !kelson.events[key] {
			found = append(found, difference{"event lacks " + what, key, "absent"})
		} else if !reference.events[key] {
			found = append(found, difference{"event adds " + what, "absent", key})
		}
	}
	for index, r := range s.reads {
		found = append(found, compareRead(r, reference.Reads[index], kelson.Reads[index])...)
	}
	return found
}

// judged is a transcript with its facts.
type judged struct {
	transcript
	facts []facts
}

func load(files []string) (all []judged) {
	for _, file := range files {
		for t := range readRecordings[transcript](file, func(uint64) bool { return true }) {
			all = append(all, judged{t, factsOf(t)})
		}
	}
	return all
}

// factsAt leaves out the runs that were given up before a position.
func factsAt(runs []judged, position int) (found []facts) {
	for _, one := range runs {
		if position < len(one.facts) {
			found = append(found, one.facts[position])
		}
	}
	return found
}

// unlike returns the differences of a run from all expected ones. A run that was given up has no later positions.
func unlike(s stage, position int, expected []judged, kelson judged) (shared []difference) {
	for index, reference := range expected {
		if position >= len(reference.facts) || position >= len(kelson.facts) {
			return nil
		}
		found := compareStage(s, reference.facts[position], kelson.facts[position], kelson.HandOverAt > 0)
		if index == 0 {
			shared = found
		}
		shared = slices.DeleteFunc(shared, func(d difference) bool {
			return !slices.ContainsFunc(found, func(other difference) bool { return other.signature == d.signature })
		})
		if len(shared) == 0 {
			return nil
		}
	}
	return shared
}

// common returns the differences that at least half of the actual runs have, and all that a hand-over has done.
func common(s stage, position int, expected, actual []judged) (found []difference) {
	runs := map[string]int{}
	for _, kelson := range actual {
		seen := map[string]bool{}
		for _, d := range unlike(s, position, expected, kelson) {
			if !seen[d.signature] {
				seen[d.signature] = true
				needed := (len(actual) + 1) / 2
				if strings.HasPrefix(d.signature, "hand-over ") {
					// It compares a run with itself, so Kubernetes' chance does not explain a rare one.
					needed = 1
				}
				if runs[d.signature]++; runs[d.signature] == needed {
					found = append(found, d)
				}
			}
		}
	}
	return found
}

// scenarioCircumstances ends a signature, so that a difference can be listed for one case alone.
func scenarioCircumstances(d difference, steps []string, seed uint64, expected, actual []facts) string {
	// Odd seeds are handed over to Kubernetes.
	isUnseen := seed%2 == 1 && strings.Contains(strings.Join(steps, ""), "the hand-over, at once")
	switch {
	case strings.Contains(d.signature, "conditions.Unused") && isUnseen && !strings.HasPrefix(d.signature, "hand-over "):
		return " (before Kubernetes started)"
	case (strings.Contains(d.signature, "PodDisruptionBudget") || strings.Contains(d.signature, "FailedCreate from statefulset") ||
		isRefusedEviction(d)) && strings.Contains(strings.Join(steps, ""), `"app":null`):
		return " (a pod has lost its label)"
	case strings.Contains(d.signature, "PodDisruptionBudget") && blockedScalePattern.MatchString(strings.Join(steps, "")):
		return " (a scale without new pods was handed over)"
	case strings.Contains(d.signature, "SuccessfulUpdate") && strings.Contains(strings.Join(steps, ""), `"whenDeleted":"Delete"`):
		return " (owns its claims)"
	case strings.Contains(d.signature, "changes metadata.ownerReferences of") && handsOverLateDependent(steps):
		return " (a late dependent was handed over)"
	case strings.Contains(d.signature, "changes metadata.ownerReferences of") && namespaceEndPattern.MatchString(strings.Join(steps, "\n")):
		return " (in a deleted namespace)"
	case podEndPattern.MatchString(strings.Join(steps, "")) &&
		(lacksEarlyReplacement(d, expected, actual) || differsInUsage(d, expected[0].recounts)):
		return " (a quota still counts a pod)"
	case strings.Contains(d.signature, "Endpoint") && unreadyPodEndPattern.MatchString(strings.Join(steps, "")):
		return " (an unready pod has ended)"
	case completionPattern.MatchString(d.reference) && refusedStatusPattern.MatchString(strings.Join(steps, "")):
		return " (the start of a rollout was not recorded)"
	case strings.HasSuffix(d.reference, `. not found"`),
		// After a hand-over to Kubernetes, the later message is that of kube-scheduler.
		seed%2 == 1 && strings.HasPrefix(d.signature, "hand-over ") && strings.HasSuffix(d.kelson, `. not found"`):
		return " (not found)"
	case pausedRecreatePattern.MatchString(strings.Join(steps, "")):
		return " (a Recreate without history is paused)"
	}
	return ""
}

var (
	podEndPattern       = regexp.MustCompile(`DELETE \S+/pods/|"phase":"(Succeeded|Failed)"`)
	namespaceEndPattern = regexp.MustCompile(`(?m)DELETE /api/v1/namespaces/\$ns$`)
	usagePattern        = regexp.MustCompile(`, used: (\S+),`)

	pausedRecreatePattern = regexp.MustCompile(`(?s)"revisionHistoryLimit":0,.*"type":"Recreate".*"image".*"paused":true`)
	completionPattern     = regexp.MustCompile(`Progressing\.(reason = "NewReplicaSetAvailable"|message = .*successfully progressed)`)
	refusedStatusPattern  = regexp.MustCompile(`(?s)refuse-first/.*"resources":\["deployments/status"\].*"image":"app:broken"`)
	blockedScalePattern   = regexp.MustCompile(`(?s)"status":"False","type":"Ready"}]}}.*/statefulsets/\w+/scale.*the hand-over`)
	unreadyPodEndPattern  = regexp.MustCompile(`(?s)"status":"False","type":"Ready"}]}}.*"phase":"(Succeeded|Failed)"`)
)

func isRefusedEviction(d difference) bool {
	return strings.HasPrefix(d.signature, "code 429 TooManyRequests for 201") && strings.HasSuffix(d.signature, "/eviction")
}

// lacksEarlyReplacement reports whether each such FailedCreate that Kelson lacks is about a replacement that came
// before the count of a quota. One difference stands for all objects of a kind, so it looks at all of them.
func lacksEarlyReplacement(d difference, expected, actual []facts) bool {
	what, isMissing := strings.CutPrefix(d.signature, "event lacks ")
	if !isMissing || !strings.HasPrefix(what, "Warning FailedCreate ") {
		return false
	}
	for _, reference := range expected {
		for event := range reference.realRefusals {
			lacks := func(kelson facts) bool { return reference.events[event] && !kelson.events[event] }
			if strings.HasPrefix(event, what+"/") && slices.ContainsFunc(actual, lacks) {
				return false
			}
		}
	}
	return true
}

// differsInUsage reports whether two refusals by a quota are equal, except that one names the usage before the end of a
// pod and the other the usage after it.
func differsInUsage(d difference, recounts [][2]object) bool {
	expected, actual := usagePattern.FindStringSubmatch(d.reference), usagePattern.FindStringSubmatch(d.kelson)
	if expected == nil || actual == nil || strings.Replace(d.reference, expected[0], actual[0], 1) != d.kelson {
		return false
	}
	agrees := func(amounts string, used object) bool {
		return !slices.ContainsFunc(strings.Split(amounts, ","), func(one string) bool {
			resource, amount, _ := strings.Cut(one, "=")
			return used[resource] != amount
		})
	}
	return slices.ContainsFunc(recounts, func(used [2]object) bool {
		return agrees(expected[1], used[0]) && agrees(actual[1], used[1]) ||
			agrees(expected[1], used[1]) && agrees(actual[1], used[0])
	})
}

var foregroundPattern = regexp.MustCompile(`/(part\d+)\?propagationPolicy=Foreground`)

// handsOverLateDependent reports whether an object gets an owner after that one's foreground deletion, and a hand-over
// follows.
func handsOverLateDependent(steps []string) bool {
	before, _, isHandedOver := strings.Cut(strings.Join(steps, ""), "the hand-over")
	return isHandedOver && slices.ContainsFunc(foregroundPattern.FindAllStringSubmatchIndex(before, -1), func(at []int) bool {
		return strings.Contains(before[at[1]:], "/"+before[at[2]:at[3]]+`)"`)
	})
}

// judge returns the first example of each signature, in the form that survey has for a sequence.
func (t trial) judge() object {
	expected, actual := load(t.Expected), load(t.Actual)
	first := actual[0]
	s, signatures := newScenario(first.Seed), object{}
	var steps []string
	var stages []int
	for position, result := range first.Results {
		step := s.stages[result.Stage].String()
		if position > 0 && position == first.HandOverAt {
			step = map[bool]string{true: step + "\n     the hand-over, at once", false: "the hand-over\n     " + step}[s.handsOverMidway]
		}
		if steps, stages = append(steps, step), append(stages, result.Stage); position < first.HandOverAt {
			continue
		}
		found, hasDiverged := common(s.stages[result.Stage], position, expected, actual), false
		// The other differences follow from the pod that has stayed.
		if index := slices.IndexFunc(found, isRefusedEviction); index >= 0 {
			found, hasDiverged = found[index:index+1], true
		}
		for _, d := range found {
			references, runs := factsAt(expected, position), factsAt(actual, position)
			d.signature += scenarioCircumstances(d, steps, first.Seed, references, runs)
			if signatures[d.signature] == nil {
				signatures[d.signature] = object{"length": len(steps), "steps": steps, "stages": stages, "reference": d.reference, "kelson": d.kelson}
			}
			hasDiverged = hasDiverged || strings.HasPrefix(d.signature, "exists ") || d.signature == deeperCascade
		}
		// All that follows would only repeat it.
		if hasDiverged {
			break
		}
	}
	return object{"seed": first.Seed, "kind": s.theme, "signatures": signatures, "reached": first.Reached}
}
