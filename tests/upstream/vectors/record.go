package main

import (
	"encoding/json"
	"errors"
	"fmt"
	"io"
	"io/fs"
	"os"
	"path/filepath"
	"slices"
	"strings"

	"k8s.io/apiserver/pkg/util/feature"
	"k8s.io/component-base/featuregate"
)

// Which fields are changed one at a time.
type selection struct {
	Vary   []string         `json:"vary"`
	Skip   []string         `json:"skip"`
	Values map[string][]any `json:"values"`
}

// The member `vectors` of a sample.
type plan struct {
	selection
	Steps  []string        `json:"steps"`
	Stored bool            `json:"stored"`
	Gates  map[string]bool `json:"gates"`
	Cases  []planCase      `json:"cases"`
}

type planCase struct {
	selection
	Name string `json:"name"`
	Step string `json:"step"`
	Old  object `json:"old"`
	Set  object `json:"set"`
}

// A write. The vectors that follow it in a recording change one field of its object.
type base struct {
	Name   string          `json:"name"`
	Step   string          `json:"step"`
	Gates  map[string]bool `json:"gates,omitempty"`
	Object object          `json:"object"`
	Old    object          `json:"old,omitempty"`
	// The object to which the stored objects of the vectors are relative.
	Reference object `json:"reference"`
}

// One line of a recording.
type vector struct {
	Base *base `json:"base,omitempty"`
	change
	// The fields in which the stored object differs from the reference, by JSON pointer; null for an absent field.
	Set      object   `json:"set,omitempty"`
	Errors   []string `json:"errors,omitempty"`
	Warnings []string `json:"warnings,omitempty"`
}

type recorder struct {
	encoder *json.Encoder
	api     string
	// Kinds, and writes by their name, that the file had so far.
	seen  map[string]bool
	count int
}

func newRecorder(out io.Writer, api string) *recorder {
	encoder := json.NewEncoder(out)
	encoder.SetEscapeHTML(false)
	return &recorder{encoder: encoder, api: api, seen: map[string]bool{}}
}

func (r *recorder) sample(sample object) {
	var plan plan
	parse(marshal(sample["vectors"]), &plan)
	delete(sample, "vectors")
	// The recording of an earlier version has the samples whose gates are locked in this one.
	for name, isOn := range plan.Gates {
		if gate := feature.DefaultMutableFeatureGate.GetAll()[featuregate.Feature(name)]; gate.LockToDefault && gate.Default != isOn {
			return
		}
	}
	defer setGates(plan.Gates)()
	kind := kindOf(sample)
	name := fmt.Sprint(sample["kind"], " ", lookup(sample, "/metadata/name"))
	if r.seen[typeName(sample)] && plan.Vary == nil {
		plan.Skip = append(plan.Skip, "/metadata")
	}
	r.seen[typeName(sample)] = true
	if plan.Vary == nil {
		plan.Vary = []string{""}
	}
	if plan.Steps == nil {
		plan.Steps = kind.defaultSteps(sample, plan.Stored)
	}
	old, err := kind.oldObject(sample, plan.Stored)
	if err != nil {
		check(fmt.Errorf("%s: %w", name, err))
	}
	input := with(with(sample, "/metadata/deletionTimestamp", nil), "/metadata/deletionGracePeriodSeconds", nil)
	write := func(name, step string, oldChanges, changes object) base {
		if step == "create" {
			return base{Name: name, Step: step, Gates: plan.Gates, Object: withAll(input, changes)}
		}
		before, err := normalized(withAll(old, oldChanges))
		check(err)
		return base{Name: name, Step: step, Gates: plan.Gates, Object: withAll(before, changes), Old: before}
	}
	all := r.allFields(sample)
	for _, step := range plan.Steps {
		base := write(name, step, nil, nil)
		// A write of the status ignores the rest, and other writes ignore the status.
		r.write(base, slices.DeleteFunc(plan.changes(base, all), func(change change) bool {
			if step == "status" {
				return !isBelow(change.Path, "/status") && strings.Count(change.Path, "/") > 2
			}
			return step != "approval" && strings.HasPrefix(change.Path, "/status/")
		}))
	}
	for _, one := range plan.Cases {
		if one.Step == "" {
			one.Step = "update"
		}
		base := write(name+"/"+one.Name, one.Step, one.Old, one.Set)
		r.write(base, one.changes(base, all))
	}
}

// Records a write, and each of its changes.
func (r *recorder) write(base base, changes []change) {
	id := fmt.Sprint(base.Name, " ", base.Step)
	if r.seen[id] {
		check(fmt.Errorf("%s: the name occurs twice", id))
	}
	r.seen[id] = true
	kind := kindOf(base.Object)
	for at, change := range append([]change{{}}, changes...) {
		result, done := kind.attempt(base.Step, change.apply(base.Object), base.Old)
		if !done && at == 0 {
			check(fmt.Errorf("%s: upstream panics", id))
		} else if !done {
			continue
		}
		line := vector{change: change, Errors: result.errors, Warnings: result.warnings}
		if at == 0 {
			line.Base, base.Reference = &base, result.stored
			if result.stored == nil {
				base.Reference = base.Object
			}
		}
		if result.stored != nil {
			line.Set = difference(base.Reference, result.stored)
		}
		check(r.encoder.Encode(line))
		r.count++
	}
}

// The object of upstream's test data in which every field of the kind is set; nil if there is none.
func (r *recorder) allFields(sample object) object {
	version := groupVersion(sample)
	if version.Group == "" {
		version.Group = "core"
	}
	name := fmt.Sprintf("%s.%s.%s.json", version.Group, version.Version, sample["kind"])
	text, err := os.ReadFile(filepath.Join(r.api, "testdata", "HEAD", name))
	if errors.Is(err, fs.ErrNotExist) && strings.HasPrefix(version.Group, "api") {
		return nil
	}
	check(err)
	var all object
	parse(text, &all)
	return all
}

// Sets feature gates. The result restores them.
func setGates(gates map[string]bool) func() {
	before := map[string]bool{}
	for name := range gates {
		before[name] = feature.DefaultFeatureGate.Enabled(featuregate.Feature(name))
	}
	check(feature.DefaultMutableFeatureGate.SetFromMap(gates))
	return func() { check(feature.DefaultMutableFeatureGate.SetFromMap(before)) }
}
