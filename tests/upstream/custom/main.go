// Records what the code of apiextensions-apiserver does with generated definitions, objects, formats and columns.
//
// Writes one JSON record a line to standard output. `api/kubernetes/kinds/src/custom/tests.rs` compares Kelson with them.
package main

import (
	"context"
	"encoding/json"
	"flag"
	"math/rand"
	"os"
	"sort"

	"k8s.io/apiextensions-apiserver/pkg/apis/apiextensions"
	"k8s.io/apiextensions-apiserver/pkg/apis/apiextensions/install"
	v1 "k8s.io/apiextensions-apiserver/pkg/apis/apiextensions/v1"
	definitionvalidation "k8s.io/apiextensions-apiserver/pkg/apis/apiextensions/validation"
	structural "k8s.io/apiextensions-apiserver/pkg/apiserver/schema"
	"k8s.io/apiextensions-apiserver/pkg/apiserver/schema/defaulting"
	"k8s.io/apiextensions-apiserver/pkg/apiserver/schema/objectmeta"
	"k8s.io/apiextensions-apiserver/pkg/apiserver/schema/pruning"
	"k8s.io/apiextensions-apiserver/pkg/apiserver/validation"
	"k8s.io/apiextensions-apiserver/pkg/registry/customresource"
	"k8s.io/apiextensions-apiserver/pkg/registry/customresource/tableconvertor"
	"k8s.io/apimachinery/pkg/apis/meta/v1/unstructured"
	"k8s.io/apimachinery/pkg/runtime"
	"k8s.io/apimachinery/pkg/runtime/schema"
	kjson "k8s.io/apimachinery/pkg/util/json"
	"k8s.io/apimachinery/pkg/util/validation/field"
	"k8s.io/kube-openapi/pkg/validation/strfmt"
)

type object = map[string]any

var (
	ctx    = context.Background()
	scheme = runtime.NewScheme()
	output = json.NewEncoder(os.Stdout)
)

func check(err error) {
	if err != nil {
		panic(err)
	}
}

func must[T any](value T, err error) T {
	check(err)
	return value
}

// reread returns a value as an API server decodes it from JSON.
func reread[T any](value any) (result T) {
	check(kjson.Unmarshal(must(json.Marshal(value)), &result))
	return result
}

func messages(errors field.ErrorList) []string {
	texts := []string{}
	for _, err := range errors {
		texts = append(texts, string(err.Type)+" "+err.Error())
	}
	sort.Strings(texts)
	return texts
}

func definition(root object) object {
	scale := object{"specReplicasPath": ".spec.a", "statusReplicasPath": ".status.a", "labelSelectorPath": ".status.b"}
	version := object{"name": "v1", "served": true, "storage": true, "schema": object{"openAPIV3Schema": root}}
	if chance(8) {
		version["subresources"] = object{"scale": scale}
	}
	names := object{"plural": "things", "kind": "Thing"}
	return object{
		"metadata": object{"name": "things.example.com"},
		"spec":     object{"group": "example.com", "scope": "Cluster", "names": names, "versions": []any{version}},
	}
}

// decode prunes and defaults an object. It returns the unknown fields, or false if the object is malformed.
func decode(value object, shape *structural.Structural, isStored bool) ([]string, bool) {
	metadata := value["metadata"]
	unknown := pruning.PruneWithOptions(value, shape, true, structural.UnknownFieldPathOptions{TrackUnknownFieldPaths: true})
	defaulting.PruneNonNullableNullsWithoutDefaults(value, shape)
	options := objectmeta.CoerceOptions{DropInvalidFields: isStored, ReturnUnknownFieldPaths: true}
	err, more := objectmeta.CoerceWithOptions(nil, value, shape, false, options)
	value["metadata"] = metadata
	defaulting.Default(value, shape)
	return append(unknown, more...), err == nil
}

func recordObjects(root object, spec *apiextensions.CustomResourceDefinitionSpec, count int) []object {
	props := spec.Validation.OpenAPIV3Schema
	shape := must(structural.NewStructural(props))
	check(defaulting.PruneDefaults(shape))
	whole, _, err := validation.NewSchemaValidator(props)
	check(err)
	statusProps := props.Properties["status"]
	status, _, err := validation.NewSchemaValidator(&statusProps)
	check(err)
	var scale *apiextensions.CustomResourceSubresourceScale
	if spec.Subresources != nil {
		scale = spec.Subresources.Scale
	}
	kind := schema.GroupVersionKind{Group: "example.com", Version: "v1", Kind: "Thing"}
	strategy := customresource.NewStrategy(nil, false, kind, whole, status, shape, nil, scale, nil)
	records := []object{}
	for range count {
		written := newObject(root)
		record := object{"object": written}
		stored, created := reread[object](written), reread[object](written)
		decode(stored, shape, true)
		record["read"] = stored
		if unknown, ok := decode(created, shape, false); ok {
			record["unknown"] = unknown
			record["create"] = messages(strategy.Validate(ctx, &unstructured.Unstructured{Object: created}))
		}
		changed := changeObject(reread[object](stored), root)
		updated := reread[object](changed)
		if _, ok := decode(updated, shape, false); ok {
			before, after := &unstructured.Unstructured{Object: reread[object](stored)}, &unstructured.Unstructured{Object: updated}
			record["changed"] = changed
			record["update"] = messages(strategy.ValidateUpdate(ctx, after, before))
			record["status"] = messages(customresource.NewStatusStrategy(strategy).ValidateUpdate(ctx, after, before))
		}
		records = append(records, record)
	}
	return records
}

func recordDefinition(objects int) {
	root := newRoot()
	written := definition(root)
	external, internal := reread[*v1.CustomResourceDefinition](written), &apiextensions.CustomResourceDefinition{}
	scheme.Default(external)
	check(scheme.Convert(external, internal, nil))
	errors := definitionvalidation.ValidateCustomResourceDefinition(ctx, internal)
	record := object{"definition": written, "errors": messages(errors)}
	if len(errors) == 0 {
		record["objects"] = recordObjects(root, &internal.Spec, objects)
	}
	check(output.Encode(record))
}

func recordFormats(count int) {
	for _, sample := range formatSamples {
		verdicts := object{}
		for _, text := range sample[1:] {
			verdicts[text] = strfmt.Default.Validates(sample[0], text)
			for range count {
				changed := changeText(text)
				verdicts[changed] = strfmt.Default.Validates(sample[0], changed)
			}
		}
		check(output.Encode(object{"format": sample[0], "verdicts": verdicts}))
	}
}

func recordColumns() {
	value, cells := reread[object](json.RawMessage(columnObject)), object{}
	for _, path := range columnPaths {
		columns := []v1.CustomResourceColumnDefinition{}
		for _, kind := range []string{"string", "integer", "number", "boolean"} {
			columns = append(columns, v1.CustomResourceColumnDefinition{Name: kind, Type: kind, JSONPath: path})
		}
		// After a malformed path the convertor has the columns before it.
		convertor, _ := tableconvertor.New(columns)
		cells[path] = must(convertor.ConvertToTable(ctx, &unstructured.Unstructured{Object: value}, nil)).Rows[0].Cells
	}
	check(output.Encode(object{"row": value, "cells": cells}))
}

func main() {
	seed := flag.Int64("seed", 1, "of the generator")
	definitions := flag.Int("definitions", 800, "number of definitions")
	flag.Parse()
	random = rand.New(rand.NewSource(*seed))
	install.Install(scheme)
	recordFormats(*definitions / 10)
	recordColumns()
	for range *definitions {
		recordDefinition(4)
	}
}
