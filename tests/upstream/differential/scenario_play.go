package main

import (
	"cmp"
	"encoding/json"
	"fmt"
	"log"
	"regexp"
	"slices"
	"strings"
	"time"
)

// Stages that a scenario plays after the one at which it is handed over.
const stagesAfterHandOver = 2

// play asks for one run of a scenario.
type play struct {
	Seed uint64
	// The indexes of the stages to play; nil for all.
	Stages []int
	// The name of a planted fault.
	Fault string
	// Receives the transcript.
	File string
}

// transcript is what the clients of one run saw. Only the name of the namespace is replaced by a placeholder.
type transcript struct {
	Seed    uint64 `json:"seed"`
	Results []stageResult
	// The faults that this run would have met.
	Reached []string
	// The position in Results of the stage at which the scenario was handed over; 0 if it was not.
	HandOverAt int
}

type stageResult struct {
	Stage int
	// What a hand-over has changed in a settled scenario, before this stage.
	HandOver objects `json:",omitempty"`
	// The objects that have changed until the control plane settled; nil for a deleted one.
	Changed          objects
	Responses, Reads []any
	IsRestless       bool `json:",omitempty"`
	// Not compared: they help to explain a difference.
	Refusals map[string]string `json:",omitempty"`
}

// run is a scenario that is being played.
type run struct {
	play
	cluster    *cluster
	scenario   scenario
	namespace  string
	transcript transcript
	// The round in which it plays its first stage.
	firstRound int
	// The objects when it last settled.
	settled objects
	// The values of $pod and $uid(Kind/name).
	actual map[string]string
	// The stage that has been sent, and the functions that end its reads.
	current  *stageResult
	endReads []func() any
}

func (c *cluster) newRun(p play) *run {
	c.namespaces++
	r := &run{play: p, cluster: c, namespace: fmt.Sprintf("case%05d", c.namespaces), scenario: newScenario(p.Seed)}
	r.actual = map[string]string{"$ns": r.namespace, "$webhook": c.webhooks.url, "$authority": c.webhooks.authority}
	r.transcript.Seed = p.Seed
	for index := 0; p.Stages == nil && index < len(r.scenario.stages); index++ {
		r.Stages = append(r.Stages, index)
	}
	c.proxy.faults.plant(r.namespace, p.Fault)
	c.track(r.namespace)
	return r
}

var scenarioPlaceholder = regexp.MustCompile(`\$(ns|pod|webhook|authority|uid\([^)]*\))`)

func (r *run) resolve(text string) string {
	return scenarioPlaceholder.ReplaceAllStringFunc(text, func(placeholder string) string {
		// Such as a pod while none runs, or an owner whose creation was refused.
		return cmp.Or(r.actual[placeholder], "missing")
	})
}

// choosePod orders the running pods by all that distinguishes them, except for what is left to chance.
func (r *run) choosePod(index int) string {
	var pods [][2]string
	for key, o := range r.settled {
		if kindOf(key) == "Pod" && at(o, "status", "phase") == "Running" && !isDeleting(o) {
			order := encode([]any{stableName(o), at(o, "spec", "nodeName"), at(o, "spec", "containers"),
				without(at(o, "metadata", "labels"), "controller-uid"), at(tidy("Pod", o), "status", "conditions", "Ready", "status"),
				len(listAt(o, "metadata", "ownerReferences"))})
			pods = append(pods, [2]string{uidPattern.ReplaceAllString(order, ""), nameOf(o)})
		}
	}
	if pods == nil {
		return ""
	}
	slices.SortFunc(pods, func(a, b [2]string) int { return strings.Compare(a[0], b[0]) })
	return pods[index%len(pods)][1]
}

// begin sends the requests of the next stage. Its reads are left out if they would not survive a hand-over.
func (r *run) begin(reads bool) {
	if r.current == nil {
		r.current = &stageResult{}
	}
	r.current.Stage, r.endReads = r.Stages[len(r.transcript.Results)], nil
	next := r.scenario.stages[r.current.Stage]
	r.cluster.track(r.namespace)
	r.actual["$pod"] = r.choosePod(next.pod)
	for _, one := range next.reads {
		if reads {
			r.endReads = append(r.endReads, one.begin(r))
		}
	}
	for _, one := range next.requests {
		answer := r.cluster.api.send(one.user, one.method, r.resolve(one.target), one.contentType, r.resolve(one.body))
		document := decode([]byte(answer.text))
		if uid := uidOf(document); uid != "" {
			r.actual[fmt.Sprintf("$uid(%s/%s)", at(document, "kind"), nameOf(document))] = uid
		}
		r.current.Responses = append(r.current.Responses, summarize(answer))
	}
}

// summarize leaves out the object in a response: the controllers may have changed it already.
func summarize(answer response) object {
	summary := object{"code": answer.code, "warnings": slices.Sorted(slices.Values(answer.warnings))}
	if document := decode([]byte(answer.text)); !answer.succeeded() {
		summary["reason"], summary["messages"] = at(document, "reason"), messages(document)
	}
	return summary
}

// changes returns what has changed since the scenario last settled.
func (r *run) changes() objects {
	before, changed := r.settled, objects{}
	r.settled = r.cluster.mirror.snapshot(r.namespace)
	for key := range before {
		if r.settled[key] == nil {
			changed[key] = nil
		}
	}
	for key, o := range r.settled {
		if versionOf(o) != versionOf(before[key]) {
			changed[key] = objectAt(without(o, "metadata", "managedFields"))
		}
	}
	return changed
}

// end notes the settled state, and writes the transcript after the last stage.
func (r *run) end() {
	r.current.Changed = r.changes()
	r.current.IsRestless, r.current.Refusals = r.cluster.activityIn(r.namespace)
	for _, endRead := range r.endReads {
		r.current.Reads = append(r.current.Reads, endRead())
	}
	if r.transcript.Results = append(r.transcript.Results, *r.current); r.current.IsRestless {
		r.Stages = r.Stages[:len(r.transcript.Results)]
	}
	if r.current = nil; r.isOver() {
		r.cluster.forget(r.namespace)
		r.transcript.Reached = r.cluster.proxy.faults.reachedIn(r.namespace)
		writeRecordings(r.File, []json.RawMessage{[]byte(strings.ReplaceAll(encode(r.transcript), r.namespace, "$ns"))})
	}
}

func (r *run) isOver() bool {
	return len(r.transcript.Results) == len(r.Stages)
}

// batch plays scenarios in rounds: each sends one stage, and then the whole control plane settles. That is cheaper than
// settling for each of them, and only the whole control plane can be known to have no work.
type batch struct {
	cluster *cluster
	runs    []*run
	round   int
	// The round in which all scenarios reach their hand-over; 0 for none.
	handOverRound int
}

func newBatch(c *cluster, plays []play, handsOver bool) *batch {
	b := &batch{cluster: c}
	for _, p := range plays {
		r := c.newRun(p)
		if b.runs = append(b.runs, r); handsOver {
			position, _ := slices.BinarySearch(r.Stages, r.scenario.handOverAt)
			r.transcript.HandOverAt = min(position, len(r.Stages)-1)
			r.Stages = r.Stages[:min(len(r.Stages), position+1+stagesAfterHandOver)]
			b.handOverRound = max(b.handOverRound, r.transcript.HandOverAt)
		}
	}
	for _, r := range b.runs {
		r.firstRound = b.handOverRound - r.transcript.HandOverAt
	}
	return b
}

func (b *batch) selected(wanted func(*run) bool) []*run {
	return slices.DeleteFunc(slices.Clone(b.runs), func(r *run) bool { return r.isOver() || r.firstRound > b.round || !wanted(r) })
}

func isBetweenStages(r *run) bool {
	return r.current == nil
}

// play returns when all scenarios are over, or at the hand-over.
func (b *batch) play() {
	for ; slices.ContainsFunc(b.runs, func(r *run) bool { return !r.isOver() }); b.round++ {
		began := time.Now()
		if b.handOverRound > 0 && b.round == b.handOverRound {
			inParallel(b.selected(func(r *run) bool { return r.scenario.handsOverMidway }), func(r *run) { r.begin(false) })
			b.cluster.detach()
			return
		}
		playing := b.selected(func(*run) bool { return true })
		inParallel(playing, func(r *run) { r.begin(b.handOverRound == 0) })
		b.cluster.settle()
		inParallel(playing, (*run).end)
		log.Printf("round %d: %d scenarios settled in %.1f s", b.round, len(playing), time.Since(began).Seconds())
	}
}

// resume goes on after the hand-over, when the new control plane has settled.
func (b *batch) resume() {
	settled, midway := b.selected(isBetweenStages), b.selected(func(r *run) bool { return !isBetweenStages(r) })
	for _, r := range settled {
		r.current = &stageResult{HandOver: r.changes()}
	}
	inParallel(midway, (*run).end)
	b.round++
	b.play()
}
