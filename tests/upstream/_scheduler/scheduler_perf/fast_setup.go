// Shortens the creation of nodes and pods, which is not measured.

package benchmark

import (
	"bytes"
	"context"
	"errors"
	"os"
	"sync"

	"k8s.io/client-go/util/workqueue"
)

// The number of requests at the same time, as upstream has it for pods.
const creators = 30

// The objects of the template files that have no actions, by path.
var constantSpecs sync.Map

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
