package main

import (
	"regexp"
	"slices"
)

// Signatures of differences that the value of a time does not cause.
var wordingPattern = regexp.MustCompile(`^(null|message|warning) `)

// counts are totals of one sequence.
type counts struct {
	Requests int `json:"requests"`
	// Requests that the reference server accepted.
	Accepted int `json:"accepted"`
	// Requests that both servers refused with the same code, and those of them with different messages.
	Refusals      int `json:"refusals"`
	OtherMessages int `json:"other_messages"`
	// Requests with a warning from either server, and those of them with different warnings.
	Warned        int `json:"warned"`
	OtherWarnings int `json:"other_warnings"`
	// Whether a difference after an ambiguous $time ended the sequence: 0 or 1.
	Undecided int `json:"undecided"`
}

// comparison is the state of one replay.
type comparison struct {
	counts counts
}

// finding is a difference in the last of some steps.
type finding struct {
	difference
	steps []step
	// The text of the object that both servers held before that step.
	before string
}

func (f finding) explained() object {
	var steps []string
	for _, step := range f.steps {
		steps = append(steps, step.String())
	}
	return object{"length": len(steps), "steps": steps, "before": f.before, "reference": f.reference, "kelson": f.kelson}
}

// replay sends recorded steps to Kelson, until the servers hold different objects.
func (c *comparison) replay(s *server, r recording) (found []finding) {
	kelson := newSession(s, r.Home)
	defer kelson.close()
	var expected, actual observation
	for i, next := range r.Steps {
		before, isAmbiguous := expected, kelson.isAmbiguous(next)
		expected, actual = expected.after(r.Outcomes[i]), actual.after(kelson.run(next))
		if c.counts.Requests++; expected.succeeded() {
			c.counts.Accepted++
		}
		differences, diverged := c.compare(next, before.stored, expected, actual)
		isEffect := func(d difference) bool { return !wordingPattern.MatchString(d.signature) }
		if isAmbiguous && slices.ContainsFunc(differences, isEffect) {
			c.counts.Undecided++
			break
		}
		for _, d := range differences {
			found = append(found, finding{d, r.Steps[:i+1], string(before.storedText)})
		}
		if diverged {
			break
		}
	}
	return found
}

// observation is a decoded outcome, with the object that the server holds after it.
type observation struct {
	outcome
	answer, stored any
	storedText     []byte
}

// after returns the observation of the next step.
func (o observation) after(next outcome) observation {
	o.outcome, o.answer = next, decode(next.Answer)
	switch {
	case next.StoresAnswer:
		o.stored, o.storedText = o.answer, next.Answer
	case next.Stored != nil:
		o.stored, o.storedText = decode(next.Stored), next.Stored
	}
	return o
}
