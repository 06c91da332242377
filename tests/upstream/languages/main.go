// Records what Go's regular expressions, Kubernetes' YAML conversion and its CEL environment make of generated inputs.
// The inputs follow from the seed. Each file has one JSON object on each line, with the result in the field "want".
package main

import (
	"compress/gzip"
	"encoding/json"
	"flag"
	"log"
	"math/rand"
	"os"
	"path/filepath"
	"strings"
)

type record map[string]any

// generator makes random texts from a grammar, in which «name» stands for one of the choices of that name.
type generator struct {
	*rand.Rand
	// The first choice of each name ends the recursion.
	grammar map[string][]string
}

func (g generator) pick(choices []string) string { return choices[g.Intn(len(choices))] }

func (g generator) expand(template string, depth int) string {
	before, rest, found := strings.Cut(template, "«")
	if !found {
		return template
	}
	name, after, _ := strings.Cut(rest, "»")
	choices := g.grammar[name]
	if len(choices) == 0 {
		log.Fatalf("the grammar has no %q", name)
	}
	choice := choices[0]
	if depth > 0 || !strings.Contains(strings.Join(choices, ""), "«") {
		choice = g.pick(choices)
	}
	return before + g.expand(choice, depth-1) + g.expand(after, depth)
}

// damage removes one character, or inserts one of the given ones.
func (g generator) damage(text, insertions string) string {
	runes, extra := []rune(text), []rune(insertions)
	at := g.Intn(len(runes) + 1)
	if at < len(runes) && g.Intn(2) == 0 {
		return string(runes[:at]) + string(runes[at+1:])
	}
	return string(runes[:at]) + string(extra[g.Intn(len(extra))]) + string(runes[at:])
}

func must[T any](value T, err error) T {
	if err != nil {
		log.Fatal(err)
	}
	return value
}

func write(path string, records []record) {
	file := must(os.Create(path))
	compressed := must(gzip.NewWriterLevel(file, gzip.BestCompression))
	encoder := json.NewEncoder(compressed)
	encoder.SetEscapeHTML(false)
	for _, next := range records {
		must(0, encoder.Encode(next))
	}
	must(0, compressed.Close())
	must(0, file.Close())
}

func main() {
	root := flag.String("root", "../..", "the root of the repository")
	seed := flag.Int64("seed", 1, "the seed of the inputs")
	count := flag.Int("count", 3000, "generated inputs for each language")
	flag.Parse()
	for path, cases := range map[string]func(*rand.Rand, int) []record{
		"api/shared/common/testdata/regexp.jsonl.gz": regexpCases,
		"api/shared/common/testdata/yaml.jsonl.gz":   yamlCases,
		"api/kubernetes/cel/testdata/cel.jsonl.gz": func(random *rand.Rand, count int) []record {
			return celCases(random, count, filepath.Join(*root, "api/kubernetes/cel/testdata/sample.json"))
		},
	} {
		write(filepath.Join(*root, path), cases(rand.New(rand.NewSource(*seed)), *count))
	}
}
