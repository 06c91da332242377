// Hands the work of a test's scheduler to a separate process. tests/suites/scheduler/scheduler_sources.py adds this file to
// test/integration/util.

package util

import (
	"context"
	"os"
	"path/filepath"
	"regexp"
	"slices"
	"sync"
	"time"

	v1 "k8s.io/api/core/v1"
	metav1 "k8s.io/apimachinery/pkg/apis/meta/v1"
	"k8s.io/apimachinery/pkg/runtime"
	"k8s.io/apimachinery/pkg/util/wait"
	"k8s.io/client-go/kubernetes"
	"k8s.io/client-go/tools/cache"
	configv1 "k8s.io/kube-scheduler/config/v1"
	"k8s.io/kubernetes/pkg/scheduler"
	"k8s.io/kubernetes/pkg/scheduler/apis/config"
	"k8s.io/kubernetes/pkg/scheduler/apis/config/latest"
	"k8s.io/kubernetes/pkg/scheduler/apis/config/scheme"
	"k8s.io/kubernetes/pkg/scheduler/backend/queue"
	"k8s.io/kubernetes/test/external"
	"k8s.io/kubernetes/test/utils/client-go/ktesting"
)

const (
	// Settle is the time that a scheduler gets to act, before a test concludes that it does nothing.
	Settle = 500 * time.Millisecond
	// ClientQPS is the rate and the burst of the clients in scheduler_perf.
	ClientQPS = 5000
)

// These Go plugins are removed from profiles. In the tests that run, they pass every pod or have a substitute.
var removedPlugins = []string{"filter-plugin", "mockPGPostFilterPlugin", "mockScorePlugin", "nosign", "emptysign"}

// PresetScores are the scores of the latest mockScorePlugin by node. A preferred node affinity stands for them.
var PresetScores map[string]int64

// SkipIfLeftOut skips a test whose name matches the pattern in KELSON_LEFT_OUT.
func SkipIfLeftOut(t ktesting.TB) {
	if regexp.MustCompile("^(" + os.Getenv("KELSON_LEFT_OUT") + ")$").MatchString(os.Getenv("KELSON_PACKAGE") + " " + t.Name()) {
		t.Skip("listed in tests/suites/known")
	}
}

func withoutGoPlugins(profile *config.KubeSchedulerProfile) {
	plugins := profile.Plugins
	for _, set := range []*config.PluginSet{&plugins.MultiPoint, &plugins.PreFilter, &plugins.Filter, &plugins.Score} {
		for i, plugin := range set.Enabled {
			switch plugin.Name {
			case "mockBindPlugin":
				set.Enabled[i].Name = "DefaultBinder"
			case "mockScorePlugin":
				preferPresetNodes(profile)
			}
		}
		set.Enabled = slices.DeleteFunc(set.Enabled, func(p config.Plugin) bool { return slices.Contains(removedPlugins, p.Name) })
	}
}

func preferPresetNodes(profile *config.KubeSchedulerProfile) {
	var terms []v1.PreferredSchedulingTerm
	for node, score := range PresetScores {
		if score > 0 {
			named := []v1.NodeSelectorRequirement{{Key: "metadata.name", Operator: v1.NodeSelectorOpIn, Values: []string{node}}}
			terms = append(terms, v1.PreferredSchedulingTerm{Weight: int32(score), Preference: v1.NodeSelectorTerm{MatchFields: named}})
		}
	}
	for _, plugin := range profile.PluginConfig {
		if arguments, ok := plugin.Args.(*config.NodeAffinityArgs); ok {
			arguments.AddedAffinity = &v1.NodeAffinity{PreferredDuringSchedulingIgnoredDuringExecution: terms}
		}
	}
}

// StartSchedulerProgram runs a program with a configuration against the latest API server, and waits until it is ready.
func StartSchedulerProgram(ctx context.Context, t ktesting.TB, program string, chosen *config.KubeSchedulerConfiguration) *external.Scheduler {
	chosen = chosen.DeepCopy()
	defaults, err := latest.Default()
	must(t, err)
	chosen.LeaderElection = defaults.LeaderElection
	chosen.ClientConnection = defaults.ClientConnection
	chosen.LeaderElection.LeaderElect = false
	chosen.ClientConnection.Kubeconfig = external.Kubeconfig()
	chosen.ClientConnection.QPS = ClientQPS
	chosen.ClientConnection.Burst = ClientQPS
	// A file cannot turn the back-off off.
	chosen.PodInitialBackoffSeconds = max(chosen.PodInitialBackoffSeconds, 1)
	chosen.PodMaxBackoffSeconds = max(chosen.PodMaxBackoffSeconds, 1)
	for i := range chosen.Profiles {
		withoutGoPlugins(&chosen.Profiles[i])
		// The profile has the default plugins already.
		chosen.Profiles[i].Plugins.MultiPoint.Disabled = []config.Plugin{{Name: "*"}}
	}
	text, err := runtime.Encode(scheme.Codecs.LegacyCodec(configv1.SchemeGroupVersion), chosen)
	must(t, err)
	file := filepath.Join(t.TempDir(), "scheduler.json")
	must(t, os.WriteFile(file, text, 0o600))
	process, err := external.StartScheduler(ctx, program, []string{"--config=" + file, "--authorization-always-allow-paths=/*"})
	if err != nil {
		t.Fatalf("%v; its configuration: %s", err, text)
	}
	t.Cleanup(process.TearDownFn)
	must(t, process.AwaitReady())
	return process
}

func must(t ktesting.TB, err error) {
	t.Helper()
	if err != nil {
		t.Fatal(err)
	}
}

// separateQueue answers questions about the queue from the API, so that the answers depend on the separate scheduler.
type separateQueue struct {
	// It receives the events of the informers, and is never popped.
	queue.SchedulingQueue
	t       ktesting.TB
	ctx     context.Context
	client  kubernetes.Interface
	process *external.Scheduler
}

// separate makes Run and ScheduleOne start the program. The scheduler in the test keeps only its informers and cache,
// by which tests wait until the API server has announced a change.
func separate(ctx context.Context, t ktesting.TB, client kubernetes.Interface, inner *scheduler.Scheduler) {
	SkipIfLeftOut(t)
	outer := &separateQueue{SchedulingQueue: inner.SchedulingQueue, t: t, ctx: ctx, client: client}
	inner.SchedulingQueue = outer
	// A test that calls a part of the scheduling cycle panics.
	inner.NextEntity, inner.SchedulePod, inner.FailureHandler = nil, nil, nil
	var once sync.Once
	inner.StartProgram = func() {
		once.Do(func() {
			outer.process = StartSchedulerProgram(ctx, t, "kube-scheduler", &inner.Configuration)
			t.Cleanup(func() {
				select {
				case <-outer.process.Ended:
					if ctx.Err() == nil {
						t.Error("the scheduler ended before the test")
					}
				default:
				}
			})
		})
	}
}

// AwaitEnd waits until the program of a scheduler whose context has ended can bind no more pods.
func AwaitEnd(inner *scheduler.Scheduler) {
	<-inner.SchedulingQueue.(*separateQueue).process.Ended
}

// UnschedulablePods returns the pods that stay without a node.
func (q *separateQueue) UnschedulablePods() (pods []*v1.Pod) {
	if q.process != nil {
		time.Sleep(Settle)
	}
	list, err := q.client.CoreV1().Pods("").List(q.ctx, metav1.ListOptions{FieldSelector: "spec.nodeName="})
	must(q.t, err)
	for i := range list.Items {
		pods = append(pods, &list.Items[i])
	}
	return pods
}

func (q *separateQueue) IncompletePodGroupPodsPods() []*v1.Pod {
	return q.UnschedulablePods()
}

func (q *separateQueue) PendingPods() ([]*v1.Pod, string) {
	return q.UnschedulablePods(), "pods without a node"
}

// PodsInActiveQ returns the pods that have neither a scheduling gate nor the result of an attempt.
func (q *separateQueue) PodsInActiveQ() []*v1.Pod {
	return slices.DeleteFunc(q.UnschedulablePods(), func(pod *v1.Pod) bool { return len(pod.Status.Conditions) > 0 })
}

// Attempts returns the number of attempts that the separate scheduler has made, once it stays the same.
func Attempts(testCtx *TestContext) int {
	q := testCtx.Scheduler.SchedulingQueue.(*separateQueue)
	last := -1
	must(q.t, wait.PollUntilContextTimeout(q.ctx, Settle, wait.ForeverTestTimeout, true, func(context.Context) (bool, error) {
		attempts, err := q.process.Attempts()
		isSame := attempts == last
		last = attempts
		return isSame, err
	}))
	return last
}

// AwaitAttempts waits until the separate scheduler has made at least a number of attempts.
func AwaitAttempts(t ktesting.TB, testCtx *TestContext, wanted int) {
	t.Helper()
	for deadline := time.Now().Add(wait.ForeverTestTimeout); Attempts(testCtx) < wanted; {
		if time.Now().After(deadline) {
			t.Fatalf("the scheduler has made %d attempts, and not %d", Attempts(testCtx), wanted)
		}
	}
}

// OnBinding calls a function with the last state of each pod before its binding.
func OnBinding(t ktesting.TB, testCtx *TestContext, record func(*v1.Pod)) {
	_, err := testCtx.InformerFactory.Core().V1().Pods().Informer().AddEventHandler(cache.ResourceEventHandlerFuncs{
		UpdateFunc: func(before, after any) {
			if before.(*v1.Pod).Spec.NodeName == "" && after.(*v1.Pod).Spec.NodeName != "" {
				record(before.(*v1.Pod))
			}
		},
	})
	must(t, err)
}
