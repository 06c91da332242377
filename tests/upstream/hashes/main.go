// Command hashes writes what Kelson needs to hash pod templates as Kubernetes does: the layout of the Go types, and
// samples with their hashes. Its arguments are the folder api/kubernetes/controllers and the minor version that it is
// built with. It appends to the files, so versions are recorded oldest first.
package main

import (
	"encoding/json"
	"fmt"
	"hash/fnv"
	"log"
	"os"
	"path/filepath"
	"reflect"
	"slices"
	"strings"

	core "k8s.io/api/core/v1"
	"k8s.io/apimachinery/pkg/api/resource"
	meta "k8s.io/apimachinery/pkg/apis/meta/v1"
	"k8s.io/apimachinery/pkg/util/intstr"
	"k8s.io/apimachinery/pkg/util/rand"
	hashutil "k8s.io/kubernetes/pkg/util/hash"
)

// The JSON of these types does not have their fields.
var opaque = map[reflect.Type]any{
	reflect.TypeFor[resource.Quantity]():  resource.MustParse("250m"),
	reflect.TypeFor[intstr.IntOrString](): intstr.FromString("http"),
	reflect.TypeFor[meta.Time]():          nil,
	reflect.TypeFor[meta.FieldsV1]():      nil,
}

var samples = []string{
	`{"metadata":{"labels":{"app":"web"}},"spec":{"containers":[{"name":"web","image":"nginx"}]}}`,
	`{"spec":{"securityContext":{},"containers":[{"name":"a","command":["a && b > \u2028 ü\n"],
	"livenessProbe":{"tcpSocket":{"port":80}},"resources":{"limits":{"a":"0","b":"2","c":"1500m","d":"128Mi","e":"1Gi",
	"f":"3k","g":"12e6","h":"100Ti","i":"1Ei","j":"-5Ki","k":"1234567890123456789","l":"5n"}}}]}}`,
}

func must[T any](value T, err error) T {
	if err != nil {
		log.Fatal(err)
	}
	return value
}

// describe adds a line for a structure or a named map, and for all that it contains.
func describe(t reflect.Type, seen map[string]reflect.Type, lines *[]string) {
	if other, known := seen[t.String()]; known && other != t {
		log.Fatal("two types have the name ", t)
	} else if _, isOpaque := opaque[t]; known || isOpaque {
		return
	}
	seen[t.String()] = t
	switch t.Kind() {
	case reflect.Struct:
		line := t.String()
		for i := range t.NumField() {
			field := t.Field(i)
			name, _, _ := strings.Cut(field.Tag.Get("json"), ",")
			line += fmt.Sprintf(" %s:%s:%s", field.Name, name, field.Type)
			describe(field.Type, seen, lines)
		}
		*lines = append(*lines, line)
	case reflect.Pointer, reflect.Slice, reflect.Map:
		if t.Name() != "" {
			*lines = append(*lines, fmt.Sprintf("%s =%s", t, reflect.MapOf(t.Key(), t.Elem())))
		}
		describe(t.Elem(), seen, lines)
	case reflect.String:
	default:
		if t.PkgPath() != "" {
			log.Fatal("a named type that is no string: ", t)
		}
	}
}

// fill gives each field a value, except for times and managed fields.
func fill(value reflect.Value) {
	t := value.Type()
	if sample, isOpaque := opaque[t]; isOpaque {
		if sample != nil {
			value.Set(reflect.ValueOf(sample))
		}
		return
	}
	switch t.Kind() {
	case reflect.Struct:
		for i := range t.NumField() {
			fill(value.Field(i))
		}
	case reflect.Pointer:
		if sample, isOpaque := opaque[t.Elem()]; !isOpaque || sample != nil {
			value.Set(reflect.New(t.Elem()))
			fill(value.Elem())
		}
	case reflect.Slice:
		value.Set(reflect.MakeSlice(t, 1, 1))
		fill(value.Index(0))
	case reflect.Map:
		key, element := reflect.New(t.Key()).Elem(), reflect.New(t.Elem()).Elem()
		fill(key)
		fill(element)
		value.Set(reflect.MakeMap(t))
		value.SetMapIndex(key, element)
	case reflect.String:
		value.SetString("x")
	case reflect.Bool:
		value.SetBool(true)
	default:
		value.SetInt(7)
	}
}

// templateHash and revisionHash stand for controller.ComputeHash and history.HashControllerRevision, whose packages
// take minutes to compile for each version.
func templateHash(template core.PodTemplateSpec, collisions []byte) string {
	hasher := fnv.New32a()
	hashutil.DeepHashObject(hasher, template)
	hasher.Write(collisions)
	return rand.SafeEncodeString(fmt.Sprint(hasher.Sum32()))
}

func revisionHash(patch []byte, collisions int) string {
	hasher := fnv.New32()
	fmt.Fprintf(hasher, "%s%d", patch, collisions)
	return rand.SafeEncodeString(fmt.Sprint(hasher.Sum32()))
}

// record returns a template with its hashes, without a collision and after two.
func record(template core.PodTemplateSpec) string {
	text := must(json.Marshal(template))
	// Controllers see a template after it was decoded.
	var decoded core.PodTemplateSpec
	var members map[string]any
	must(0, json.Unmarshal(text, &decoded))
	must(0, json.Unmarshal(text, &members))
	members["$patch"] = "replace"
	patch := must(json.Marshal(map[string]any{"spec": map[string]any{"template": members}}))
	return string(must(json.Marshal(map[string]any{
		"template":       json.RawMessage(text),
		"hashes":         []string{templateHash(decoded, nil), templateHash(decoded, []byte{2, 7: 0})},
		"revisionHashes": []string{revisionHash(patch, 0), revisionHash(patch, 2)},
	})))
}

func main() {
	if len(os.Args) != 3 {
		log.Fatal("usage: hashes FOLDER MINOR")
	}
	write := func(path string, lines []string) {
		path = filepath.Join(os.Args[1], path)
		text := must(os.ReadFile(path))
		for _, line := range lines {
			text = fmt.Appendln(text, os.Args[2], line)
		}
		must(0, os.WriteFile(path, text, 0o644))
	}
	latest := map[string]string{}
	for line := range strings.Lines(string(must(os.ReadFile(filepath.Join(os.Args[1], "src/view/go_types.txt"))))) {
		words := strings.Fields(line)
		latest[words[1]] = strings.Join(words[1:], " ")
	}
	isKnown := func(line string) bool { return latest[strings.Fields(line)[0]] == line }
	var layout []string
	describe(reflect.TypeFor[core.PodTemplateSpec](), map[string]reflect.Type{}, &layout)
	write("src/view/go_types.txt", slices.DeleteFunc(layout, isKnown))
	var full core.PodTemplateSpec
	fill(reflect.ValueOf(&full).Elem())
	records := []string{record(full)}
	for _, sample := range samples {
		var template core.PodTemplateSpec
		must(0, json.Unmarshal([]byte(sample), &template))
		records = append(records, record(template))
	}
	write("testdata/template-hashes.txt", records)
}
