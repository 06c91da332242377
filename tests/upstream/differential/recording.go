package main

import (
	"bufio"
	"bytes"
	"compress/gzip"
	"encoding/json"
	"errors"
	"io"
	"iter"
	"log"
	"os"
	"time"
)

// Steps of a sequence.
const sequenceLength = 12

// Runs of a sequence whose outcome may depend on the clock. A new second between two steps comes by chance, and a
// replay would not have it. It makes $time ambiguous, and it changes a default such as the timeAdded of a taint, and
// with it the generation. A grace period makes $time ambiguous in each run, also in a replay.
const recordingAttempts = 3

// recording is a sequence with the outcomes on the reference server. The steps never depend on Kelson, and outcomes
// have placeholders for all that a server chooses, so one recording serves every build.
type recording struct {
	Seed     uint64    `json:"seed"`
	Home     *resource `json:"home"`
	Steps    []step    `json:"steps"`
	Outcomes []outcome `json:"outcomes"`
}

// record generates the sequence of a seed while the reference server runs it.
func record(material *catalog, seed uint64) recording {
	for attempt := 1; ; attempt++ {
		if r, isAmbiguous := recordOnce(material, seed); !isAmbiguous || attempt == recordingAttempts {
			return r
		}
	}
}

func recordOnce(material *catalog, seed uint64) (r recording, isAmbiguous bool) {
	g := newGenerator(material, seed)
	reference := newSession(material.reference, g.home)
	defer reference.close()
	r = recording{Seed: seed, Home: g.home}
	began := time.Now()
	for range sequenceLength {
		next := g.next(reference)
		isAmbiguous = isAmbiguous || reference.isAmbiguous(next)
		r.Steps, r.Outcomes = append(r.Steps, next), append(r.Outcomes, reference.run(next))
	}
	// A longer sequence has a new second in each run.
	hasNewSecond := time.Now().Unix() != began.Unix() && time.Since(began) < time.Second
	return r, isAmbiguous || hasNewSecond
}

// recordSteps runs given steps on the reference server.
func recordSteps(s *server, home *resource, steps []step) recording {
	reference := newSession(s, home)
	defer reference.close()
	r := recording{Home: home, Steps: steps}
	for _, next := range steps {
		r.Outcomes = append(r.Outcomes, reference.run(next))
	}
	return r
}

func check(err error) {
	if err != nil {
		log.Fatal(err)
	}
}

// writeRecordings writes compressed lines of JSON. The file gets its name only when it is complete.
func writeRecordings[T any](name string, recordings []T) {
	var content bytes.Buffer
	compressed := gzip.NewWriter(&content)
	encoder := json.NewEncoder(compressed)
	encoder.SetEscapeHTML(false)
	for _, r := range recordings {
		check(encoder.Encode(r))
	}
	check(compressed.Close())
	check(os.WriteFile(name+".part", content.Bytes(), 0o644))
	check(os.Rename(name+".part", name))
}

// readRecordings yields the recordings of a file whose seeds are wanted.
func readRecordings[T any](name string, wanted func(seed uint64) bool) iter.Seq[T] {
	return func(yield func(T) bool) {
		content, err := os.ReadFile(name)
		check(err)
		text, err := gzip.NewReader(bytes.NewReader(content))
		check(err)
		for lines := bufio.NewReader(text); ; {
			line, err := lines.ReadBytes('\n')
			if errors.Is(err, io.EOF) {
				return
			}
			check(err)
			// The seed is the first member, so that other lines need no decoding.
			var start struct{ Seed uint64 }
			head, _, _ := bytes.Cut(line, []byte(","))
			if check(json.Unmarshal([]byte(string(head)+"}"), &start)); !wanted(start.Seed) {
				continue
			}
			var r T
			decoder := json.NewDecoder(bytes.NewReader(line))
			decoder.UseNumber()
			if check(decoder.Decode(&r)); !yield(r) {
				return
			}
		}
	}
}
