package main

import (
	_ "embed"
	"io/fs"
	"log"
	"net/http"
	"os"
	"path/filepath"
	"slices"
	"strings"

	"sigs.k8s.io/yaml"
)

//go:embed fixtures.yaml
var fixturesText string

//go:embed samples.yaml
var samplesText string

// Controllers inside kube-apiserver write to objects of these kinds at times that no client controls.
var unsteadyKinds = []string{"APIService", "CustomResourceDefinition"}

// Versions that serve the same stored objects.
var versionSets = map[string][]string{
	"Event":                   {"v1", "events.k8s.io/v1"},
	"HorizontalPodAutoscaler": {"autoscaling/v1", "autoscaling/v2"},
	"Widget":                  {customGroup + "/v1", customGroup + "/v2"},
}

const customGroup = "differential.example.com"

// resource is a kind in one version, as the reference server describes it.
type resource struct {
	APIVersion, Kind string
	// The path of the collection, in the namespace `default` if the kind has namespaces.
	Collection string
	// Only the generator needs these.
	Subresources []string `json:"-"`
}

func (r *resource) custom() bool {
	return strings.HasPrefix(r.APIVersion, customGroup)
}

func versionPath(apiVersion string) string {
	if strings.Contains(apiVersion, "/") {
		return "/apis/" + apiVersion
	}
	return "/api/" + apiVersion
}

// catalog has the material for sequences: valid objects, their resources and their schemas.
type catalog struct {
	reference *server
	// Valid objects by kind.
	samples map[string][]any
	// All values of the samples, by the name of their field.
	values map[string][]any
	// Discovery and OpenAPI documents by path.
	documents map[string]any
	// By version and kind.
	schemas map[string]schema
}

func parseDocuments(text string) (found []any) {
	for part := range strings.SplitSeq(text, "\n---\n") {
		converted, err := yaml.YAMLToJSON([]byte(part))
		if err != nil {
			log.Fatalf("%v in %s", err, part)
		}
		if document := decode(converted); textAt(document, "apiVersion") != "" && textAt(document, "kind") != "" {
			found = append(found, document)
		}
	}
	return found
}

// newCatalog reads the embedded samples and those of all YAML files below a folder.
func newCatalog(reference *server, folder string) *catalog {
	documents := parseDocuments(samplesText)
	err := filepath.WalkDir(folder, func(name string, _ fs.DirEntry, err error) error {
		if err != nil || filepath.Ext(name) != ".yaml" {
			return err
		}
		text, err := os.ReadFile(name)
		documents = append(documents, parseDocuments(string(text))...)
		return err
	})
	if err != nil {
		log.Fatal(err)
	}
	c := &catalog{reference: reference, samples: map[string][]any{}, values: map[string][]any{}, documents: object{}}
	c.schemas = map[string]schema{}
	for _, sample := range documents {
		kind := textAt(sample, "kind")
		// The member `vectors` has settings of the validation vectors. A sample that is only stored may be invalid.
		if slices.Contains(unsteadyKinds, kind) || at(sample, "vectors", "stored") == true {
			continue
		}
		sample = without(sample, "vectors")
		for _, place := range places(sample) {
			if name, ok := place[len(place)-1].(string); ok && len(place) > 1 {
				c.values[name] = append(c.values[name], at(sample, place...))
			}
		}
		c.samples[kind] = append(c.samples[kind], sample)
	}
	c.dropUnserved()
	return c
}

// dropUnserved removes the samples that cannot be stored and read, such as reviews and kinds behind a feature gate.
func (c *catalog) dropUnserved() {
	for kind, samples := range c.samples {
		c.samples[kind] = slices.DeleteFunc(samples, func(sample any) bool {
			return c.resource(textAt(sample, "apiVersion"), kind) == nil
		})
		if len(c.samples[kind]) == 0 {
			delete(c.samples, kind)
		}
	}
}

func (c *catalog) document(target string) any {
	if _, ok := c.documents[target]; !ok {
		c.documents[target] = decode([]byte(c.reference.get(target).text))
	}
	return c.documents[target]
}

// resource returns nil for a kind that the reference server does not store.
func (c *catalog) resource(apiVersion, kind string) *resource {
	listed := listAt(c.document(versionPath(apiVersion)), "resources")
	for _, entry := range listed {
		plural := textAt(entry, "name")
		stored := slices.Contains(listAt(entry, "verbs"), any("watch"))
		if textAt(entry, "kind") != kind || !stored {
			continue
		}
		found := &resource{APIVersion: apiVersion, Kind: kind, Collection: versionPath(apiVersion) + "/" + plural}
		if at(entry, "namespaced") == true {
			found.Collection = versionPath(apiVersion) + "/namespaces/default/" + plural
		}
		for _, other := range listed {
			name, below := strings.CutPrefix(textAt(other, "name"), plural+"/")
			if _, known := subresourceFields[name]; below && known {
				found.Subresources = append(found.Subresources, name)
			}
		}
		slices.Sort(found.Subresources)
		return found
	}
	return nil
}

func (c *catalog) schema(r *resource) schema {
	key := r.APIVersion + " " + r.Kind
	if _, ok := c.schemas[key]; !ok {
		c.schemas[key] = c.findSchema(r)
	}
	return c.schemas[key]
}

func (c *catalog) findSchema(r *resource) schema {
	target := "/openapi/v3" + versionPath(r.APIVersion)
	if _, ok := c.documents[target]; !ok {
		c.documents[target] = c.reference.await(target)
	}
	definitions := objectAt(c.documents[target], "components", "schemas")
	for _, name := range names(definitions) {
		for _, served := range listAt(definitions[name], "x-kubernetes-group-version-kind") {
			apiVersion := strings.TrimPrefix(textAt(served, "group")+"/"+textAt(served, "version"), "/")
			if apiVersion == r.APIVersion && textAt(served, "kind") == r.Kind {
				return schema{definitions: definitions, node: objectAt(definitions, name)}
			}
		}
	}
	log.Fatalf("%s has no schema of %s", target, r.Kind)
	return schema{}
}

// install creates the definitions of the custom kinds, and the objects that admission plugins look for.
func install(s *server, fixtures string) {
	c := &catalog{reference: s, documents: object{}}
	for _, fixture := range parseDocuments(fixtures) {
		r := c.resource(textAt(fixture, "apiVersion"), textAt(fixture, "kind"))
		answer := s.send(http.MethodPost, r.Collection, jsonType, encode(fixture))
		if !answer.succeeded() && answer.code != http.StatusConflict {
			log.Fatalf("POST %s%s: %s", s.url, r.Collection, answer.text)
		}
		for _, version := range listAt(fixture, "spec", "versions") {
			prefix := versionPath(customGroup + "/" + textAt(version, "name"))
			s.await(prefix + "/" + textAt(fixture, "spec", "names", "plural"))
			s.await(prefix)
		}
	}
}
