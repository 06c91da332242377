// Records what Kubernetes' own defaults, strategies, validation and warnings make of objects. See README.md.
package main

import (
	"bufio"
	"bytes"
	"compress/gzip"
	"encoding/json"
	"errors"
	"flag"
	"fmt"
	"io"
	"log/slog"
	"os"
	"path/filepath"
	"runtime/debug"
	"strings"

	"k8s.io/apimachinery/pkg/util/yaml"
	"k8s.io/klog/v2"
	"k8s.io/kubernetes/pkg/capabilities"
)

type object = map[string]any

func main() {
	api := flag.String("api", "", "directory of the module k8s.io/api, for values of fields that a sample does not set")
	out := flag.String("out", ".", "directory for the recordings")
	flag.Parse()
	debug.SetGCPercent(800)
	// Validation logs what it finds twice.
	klog.SetSlogLogger(slog.New(slog.DiscardHandler))
	capabilities.Setup(true, 0)
	for _, samples := range flag.Args() {
		name := strings.TrimSuffix(filepath.Base(samples), ".yaml")
		var text bytes.Buffer
		zipped, err := gzip.NewWriterLevel(&text, gzip.BestCompression)
		check(err)
		recorder := newRecorder(zipped, *api)
		for _, sample := range readSamples(samples) {
			recorder.sample(sample)
		}
		check(zipped.Close())
		check(os.WriteFile(filepath.Join(*out, name+".jsonl.gz"), text.Bytes(), 0o644))
		fmt.Printf("%s: %d vectors, %d kB\n", name, recorder.count, text.Len()/1000)
	}
}

func check(err error) {
	if err != nil {
		fmt.Fprintln(os.Stderr, err)
		os.Exit(1)
	}
}

func readSamples(path string) []object {
	text, err := os.ReadFile(path)
	check(err)
	reader := yaml.NewYAMLReader(bufio.NewReader(bytes.NewReader(text)))
	var samples []object
	for {
		document, err := reader.Read()
		if errors.Is(err, io.EOF) {
			return samples
		}
		check(err)
		converted, err := yaml.ToJSON(document)
		if err != nil {
			check(fmt.Errorf("%s, document %d: %w", path, len(samples)+1, err))
		}
		var sample object
		parse(converted, &sample)
		if sample != nil {
			samples = append(samples, sample)
		}
	}
}

// Decodes JSON, keeping the text of numbers and refusing unknown members of structures.
func parse(text []byte, target any) {
	decoder := json.NewDecoder(bytes.NewReader(text))
	decoder.UseNumber()
	decoder.DisallowUnknownFields()
	check(decoder.Decode(target))
}

func marshal(value any) []byte {
	text, err := json.Marshal(value)
	check(err)
	return text
}
