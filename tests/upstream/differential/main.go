// Sends seeded random sequences of requests to Kelson and to a real kube-apiserver, and compares what clients see.
// The files scenario*.go do the same with scenarios for whole control planes.
// tests/suites/kubernetes/differential.py starts the servers and this program.
//
// Each line of the standard input is a command in JSON, and is answered with one line of JSON.
package main

import (
	"encoding/json"
	"errors"
	"flag"
	"fmt"
	"io"
	"log"
	"os"
	"slices"
	"sync"
)

// command has one of these actions for sequences:
//
//	record   runs the seeds on the reference server, and writes the file
//	compare  runs the recorded seeds, or else the whole file, on Kelson
//	shrink   looks for the shortest sequence that shows the signature of one seed, on both servers
//
// and these for scenarios:
//
//	attach     connects to an API server, and returns the URL for its controllers and its scheduler
//	start      waits until these work, and the control plane has settled
//	play       plays scenarios, and writes their transcripts
//	hand-over  does the same until each has reached its hand-over; attach and start must follow
//	resume     plays the rest
//	judge      compares transcripts; it needs no server
//	faults     returns the names of the faults that can be planted
type command struct {
	Action, File, Signature string
	Seeds                   []uint64
	// Whether a comparison returns the steps and results of each difference.
	Explain bool
	// Most replays to shrink a difference.
	Replays int

	// That of the API server, or those of the controllers and the scheduler.
	URLs   []string
	Plays  []play
	Trials []trial
}

func (c command) wants(seed uint64) bool {
	return c.Seeds == nil || slices.Contains(c.Seeds, seed)
}

// survey returns the counts and the differences of one sequence.
func survey(kelson *server, r recording, explain bool) object {
	var c comparison
	signatures := object{}
	for _, found := range slices.Backward(c.replay(kelson, r)) {
		signatures[found.signature] = object{"length": len(found.steps)}
		if explain {
			signatures[found.signature] = found.explained()
		}
	}
	return object{"seed": r.Seed, "kind": r.Home.Kind, "counts": c.counts, "signatures": signatures}
}

// connect returns nil without a URL.
func connect(url, token string, mayDrop bool) *server {
	if url == "" {
		return nil
	}
	s := newServer(url, token)
	s.mayDrop = mayDrop
	install(s, fixturesText)
	return s
}

func main() {
	referenceURL := flag.String("reference", "", "URL of the real kube-apiserver")
	kelsonURL := flag.String("kelson", "", "URL of Kelson's API server")
	token := flag.String("token", "", "token of an administrator on both servers")
	samples := flag.String("samples", "vectors", "folder with YAML files of valid objects")
	name := flag.String("name", "differential", "first word of each line of the log")
	flag.Parse()
	log.SetFlags(0)
	log.SetPrefix(*name + ": ")

	reference, kelson := connect(*referenceURL, *token, true), connect(*kelsonURL, *token, false)
	material := sync.OnceValue(func() *catalog { return newCatalog(reference, *samples) })
	plane := sync.OnceValue(newCluster)
	var playing *batch
	for input := json.NewDecoder(os.Stdin); ; {
		var next command
		err := input.Decode(&next)
		if errors.Is(err, io.EOF) {
			return
		}
		check(err)
		results := []object{}
		switch next.Action {
		case "record":
			var recordings []recording
			for _, seed := range next.Seeds {
				recordings = append(recordings, record(material(), seed))
			}
			writeRecordings(next.File, recordings)
		case "compare":
			for r := range readRecordings[recording](next.File, next.wants) {
				results = append(results, survey(kelson, r, next.Explain))
			}
		case "shrink":
			for r := range readRecordings[recording](next.File, next.wants) {
				s := shrinker{reference: reference, kelson: kelson, home: r.Home, budget: next.Replays}
				if s.best.signature = next.Signature; s.try(r.Steps) {
					s.shrink()
					results = append(results, s.best.explained())
				}
			}
		case "attach":
			plane().attach(next.URLs[0])
			results = append(results, object{"url": plane().proxy.url})
		case "start":
			plane().start(next.URLs)
		case "play", "hand-over":
			playing = newBatch(plane(), next.Plays, next.Action == "hand-over")
			playing.play()
		case "resume":
			playing.resume()
		case "judge":
			for _, one := range next.Trials {
				results = append(results, one.judge())
			}
		case "faults":
			for _, name := range names(plantable) {
				results = append(results, object{"name": name})
			}
		default:
			log.Fatalf("unknown action %q", next.Action)
		}
		fmt.Println(encode(results))
	}
}
