// Shortens the creation of objects, which is not measured.

package benchmark

import (
	"bytes"
	"context"
	"errors"
	"os"
	"sync"

	"k8s.io/apimachinery/pkg/api/meta"
	"k8s.io/apimachinery/pkg/apis/meta/v1/unstructured"
	"k8s.io/client-go/util/workqueue"
	"k8s.io/kubernetes/test/utils/client-go/ktesting"
)

// The number of requests at the same time, as upstream has it for pods.
const creators = 30

// The objects of the template files that have no actions, by path.
var constantSpecs sync.Map

// Guards the strategies for nodes, which hand out label values in turn.
var strategies sync.Mutex

// The results of discovery, by kind.
var mappings sync.Map

func cachedMapping(tCtx ktesting.TContext, object *unstructured.Unstructured) (*meta.RESTMapping, error) {
	if known, ok := mappings.Load(object.GroupVersionKind()); ok {
		return known.(*meta.RESTMapping), nil
	}
	mapping, err := restMappingFromUnstructuredObj(tCtx, object)
	if err == nil {
		mappings.Store(object.GroupVersionKind(), mapping)
	}
	return mapping, err
}

func inParallel(ctx context.Context, count int, work func(int) error) error {
	failures := make([]error, count)
	workqueue.ParallelizeUntil(ctx, creators, count, func(i int) { failures[i] = work(i) })
	return errors.Join(failures...)
}

// cachedSpec is getSpecFromTextTemplateFile, but parses a file without actions only once.
func cachedSpec[T interface {
	DeepCopy() T
	DeepCopyInto(T)
}](path string, env map[string]any, spec T) error {
	if known, ok := constantSpecs.Load(path); ok {
		known.(T).DeepCopyInto(spec)
		return nil
	}
	if _, err := getSpecFromTextTemplateFile(path, env, spec); err != nil {
		return err
	}
	text, err := os.ReadFile(path)
	if err == nil && !bytes.Contains(text, []byte("{{")) {
		constantSpecs.Store(path, spec.DeepCopy())
	}
	return err
}
