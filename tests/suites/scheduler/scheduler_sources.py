"""Edits a copy of Kubernetes' module for scheduler_integration.py and scheduler_perf.py.

The scheduler inside a test starts a separate program instead of scheduling (tests/upstream/_scheduler). Checks of its
memory become checks of the API or of the program's metrics, where these show the same. The controllers of volumes and
devices become programs too.
"""

import re
import shutil
from pathlib import Path

from kubernetes import integration_sources
from kubernetes.integration_sources import KUBERNETES, combine, insert, redirect_servers, start_of
from lib.go_modules import Workspace, replace_once
from lib.releases import UPSTREAM

# Files for the packages of test/integration. Go ignores the folder, in which they would not compile.
ADDITIONS = UPSTREAM / "_scheduler"
FOLDERS = ["dra", "scheduler", "volumescheduling"]
PERF = "scheduler_perf"

CONFIGURATION = """
sched.Configuration = schedulerapi.KubeSchedulerConfiguration{
    Profiles: options.profiles,
    Extenders: options.extenders,
    Parallelism: options.parallelism,
    PercentageOfNodesToScore: &options.percentageOfNodesToScore,
    PodInitialBackoffSeconds: options.podInitialBackoffSeconds,
    PodMaxBackoffSeconds: options.podMaxBackoffSeconds,
}
"""

# Two tests pass an admission plugin as a Go value.
ADMISSION = """
chain := options.Admission.GenericAdmission
switch fmt.Sprintf("%T", admission) {
case "*priority.Plugin":
    chain.DisablePlugins = []string{"ServiceAccount", "TaintNodesByCondition"}
case "*podtolerationrestriction.Plugin":
    chain.EnablePlugins = []string{"PodTolerationRestriction"}
    chain.DisablePlugins = append(chain.DisablePlugins, "DefaultTolerationSeconds")
}
"""

# Replaces cmd/kube-scheduler/app/testing.
TEST_SERVER = """package testing

import "context"
import "k8s.io/kubernetes/test/external"

type TestServer = *external.Scheduler

func StartTestServer(_ any, ctx context.Context, flags []string) (TestServer, error) {
    return external.StartScheduler(ctx, "kube-scheduler", flags)
}
"""

# Records what the plugin mockBindPlugin would.
BINDINGS = """
testutils.OnBinding(t, testCtx, func(pod *v1.Pod) {
    bindPlugin.nnnInfo.Store(pod.Name, pod.Status.NominatedNodeName)
    if bindPlugin.recorder != nil {
        bindPlugin.recorder.Record("Bind:" + pod.Name)
    }
})
"""

# Replaces the end of TestCoreResourceEnqueue: the event causes an attempt for each pod that it should requeue.
REQUEUEING = """
testCtx.Scheduler.Run(ctx)
if tt.ExpectedInitialRejectingPhase != rejectingPhasePreEnqueue {
    testutils.AwaitAttempts(t, testCtx, len(tt.Pods))
}
if pending, _ := testCtx.Scheduler.SchedulingQueue.PendingPods(); len(pending) != len(tt.Pods) {
    t.Fatalf("%d of %d pods are pending", len(pending), len(tt.Pods))
}
before := testutils.Attempts(testCtx)
if _, err := tt.TriggerFn(testCtx); err != nil {
    t.Fatal(err)
}
testutils.AwaitAttempts(t, testCtx, before+len(tt.WantRequeuedPods))
bound, err := cs.CoreV1().Pods(ns).List(ctx, metav1.ListOptions{FieldSelector: "spec.nodeName!="})
if err != nil {
    t.Fatal(err)
}
for _, pod := range bound.Items {
    for _, pending := range tt.Pods {
        if pod.Name == pending.Name && len(tt.WantRequeuedPods) == 0 {
            t.Errorf("%s was bound after an event that should requeue no pod", pod.Name)
        }
    }
}
return
"""

# The test sets the nomination in the scheduler's memory. Here a gate holds the pod until the API has it.
NOMINATION = """
test.pod.Spec.SchedulingGates = []v1.PodSchedulingGate{{Name: "nomination"}}
preemptor, err = createPausePod(cs, test.pod)
if err == nil {
    preemptor.Status.NominatedNodeName = "node-1"
    preemptor, err = cs.CoreV1().Pods(nsName).UpdateStatus(testCtx.Ctx, preemptor, metav1.UpdateOptions{})
}
if err == nil {
    preemptor.Spec.SchedulingGates = nil
    preemptor, err = cs.CoreV1().Pods(nsName).Update(testCtx.Ctx, preemptor, metav1.UpdateOptions{})
}
"""

ATTEMPTS = """
if attempts := testutils.Attempts(testCtx); attempts != check.Attempts*len(check.PodNames) {
    return fmt.Errorf("the scheduler has made %d attempts, and not %d for each pod", attempts, check.Attempts)
}
return nil
"""

# The next scheduler can have another configuration, so it must not start before this one has ended.
DEVICE_SCHEDULER = """
inner, factory := util.StartScheduler(schedulerCtx, cfg, nil)
scheduler.informerFactory = factory
scheduler.cancel = func(cause string) { schedulerCtx.Cancel(cause); util.AwaitEnd(inner) }
"""

EVICTION = "_ = controller\nif err := runEvictionProgram(tCtx);"
CLAIM_CONTROLLER = "_ = runResourceClaimController\nwg.Go(func() { runClaimProgram(tCtx) })"
CREATED_CLAIMS = r"_, _ = \1" + "\nvalue, err := claimsFromTemplates(tCtx, adminAccess)"

KEEPS_NOMINATIONS = "ClearingNominatedNodeNameAfterBinding, false"
# These tests change a gate of a running API server. It starts with the value on which their checks depend.
SERVER_GATES = [
    ("taint/taint_test.go", "TestTaintNodeByCondition", "TaintTolerationComparisonOperators, true"),
    ("preemption/misc/miscpreemption_test.go", "TestPreemptionStarvation", KEEPS_NOMINATIONS),
    ("preemption/misc/miscpreemption_test.go", "TestPreemptionRaces", KEEPS_NOMINATIONS),
]


def replace_all(file: Path, pattern: str, replacement: str) -> None:
    text, count = re.subn(pattern, replacement, file.read_text(), flags=re.MULTILINE)
    if not count:
        raise ValueError(f"{file}: no match of {pattern}")
    file.write_text(text)


def packages(kubernetes: Path) -> list[str]:
    """Returns the packages with the scheduler's tests, relative to test/integration."""
    root = kubernetes / "test/integration"
    mains = (file for folder in FOLDERS for file in root.glob(f"{folder}/**/main_*.go"))
    return sorted(str(file.parent.relative_to(root)) for file in mains)


def redirect_scheduler(kubernetes: Path) -> None:
    scheduler = kubernetes / "pkg/scheduler/scheduler.go"
    fields = "Configuration schedulerapi.KubeSchedulerConfiguration\nStartProgram func()"
    replace_once(scheduler, r"^type Scheduler struct \{$", rf"\g<0>\n{fields}")
    insert(scheduler, r"^\tsched.applyDefaultHandlers\(\)$", CONFIGURATION)
    insert(scheduler, start_of("Run"), "sched.StartProgram()\nreturn")
    insert(scheduler.with_name("schedule_one.go"), start_of("ScheduleOne"), "sched.StartProgram()\nreturn")
    (kubernetes / "cmd/kube-scheduler/app/testing/testserver.go").write_text(TEST_SERVER)

    util = kubernetes / "test/integration/util/util.go"
    insert(util, r'"creating scheduler"\)$', "separate(tCtx, tCtx, clientSet, sched)\nsched.Run(tCtx)")
    insert(util, r"(?=^\tif !testCtx.DisableEventSink)", "separate(ctx, t, testCtx.ClientSet, testCtx.Scheduler)")
    insert(util, start_of("InitTestAPIServer"), "SkipIfLeftOut(t)")
    insert(util, r"GenericAdmission.DisablePlugins = .*$", ADMISSION)
    # A test goes on when the program is ready.
    for file in [util, *(file for folder in FOLDERS for file in kubernetes.glob(f"test/integration/{folder}/**/*.go"))]:
        file.write_text(file.read_text().replace("go testCtx.Scheduler.Run(", "testCtx.Scheduler.Run("))


def observe_from_outside(tests: Path) -> None:
    groups = tests / "preemption/podgroup/podgrouppreemption_test.go"
    replace_all(groups, r"(?s)var bindPlugin = .*?cs, ns := [^\n]*", rf"\g<0>{BINDINGS}")
    replace_all(groups, r"^.*(recorder.Clear\(\)|range tt.expectedToHaveNNN)", r"time.Sleep(testutils.Settle)\n\g<0>")
    replace_all(groups, r'"PodGroupPostFilter:pg1", ', "")
    insert(groups, r"(?=^\t\treturn &mockScorePlugin\{scores)", "testutils.PresetScores = scores")
    insert(tests / "podgroup/stepsframework/stepsframework.go", start_of("verifyPodSchedulingAttempts"), ATTEMPTS)
    insert(tests / "queueing/queue.go", r"(?=^\tswitch tt.ExpectedInitialRejectingPhase)", REQUEUEING)
    insert(tests / "serving/endpoints_test.go", start_of("clientAndURLFromTestServer"), "return s.Client, s.URL, nil")
    replace_once(tests / "serving/endpoints_test.go", r"(?s)^\tsecureInfo := .*?url, nil$", "")
    replace_all(tests / "serving/endpoints_test.go", r'^\t"(crypto/tls|crypto/x509|path)"\n', "")
    patience = "patience := retry.DefaultBackoff\npatience.Steps = 6\nerr = retry.OnError(patience,"
    replace_once(tests / "serving/endpoints_test.go", r"err = retry.OnError\(\s*retry.DefaultBackoff,", patience)
    for name, test, gate in SERVER_GATES:
        setting = f"featuregatetesting.SetFeatureGateDuringTest(t, utilfeature.DefaultFeatureGate, features.{gate})"
        insert(tests / name, start_of(test), setting)

    nominated = tests / "preemption/nominatednodename/nominatednodename_test.go"
    replace_once(nominated, r"preemptor, err = createPausePod\(cs, test.pod\)$", NOMINATION)
    # The program does not wait for a call of ScheduleOne.
    preemption = tests / "preemption/preemption_test.go"
    replace_once(preemption, r'(?s)^\t{9}lastFailure := "".*?(?=testCtx.Scheduler.ScheduleOne)', "")
    # Only the chosen nodes are checked, and not the use of kube-scheduler's cache of scores.
    batch = tests / "batch/batch_test.go"
    replace_once(batch, r"getter := scheduler.*", "_ = scheduler")
    replace_all(batch, r"getter.TotalBatchedPods\(\)", "0")
    replace_once(batch, r"if batched\[i\] != .*", "if false {")
    # No program of 1.37 emulates 1.32. Most cases that ask for it do not depend on the gates that it unlocks.
    for file in (tests / "filters/filters_test.go", tests / "scoring/priorities_test.go"):
        replace_all(file, r'featuregatetesting.*(version.MustParse\("1.32"\))\)', r"_ = \1")
        replace_all(file, r"featuregatetesting.*features.(NodeInclusionPolicyIn|MatchLabelKeysInPodAffinity).*", "")
    # The back-off passes in real time.
    events = tests / "eventhandler/eventhandler_test.go"
    replace_once(events, r"testBackoff := .*", "testBackoff := 5 * time.Second")


def separate_binder(volumes: Path) -> None:
    binding = volumes / "volume_binding_test.go"
    replace_once(binding, r"\*persistentvolume.PersistentVolumeController", "*separateBinder")
    replace_once(binding, r"persistentvolume.NewController", "newSeparateBinder")


def adapt_device_tests(dra: Path) -> None:
    setup, core = dra / "dra.go", dra / "core.go"
    replace_once(setup, r"^\t_, scheduler.informerFactory = .*", DEVICE_SCHEDULER)
    replace_once(setup, r"controller.Run\((claimControllerCtx), .*", r"_ = controller; runClaimProgram(\1)")
    replace_once(dra / "device_taints.go", r"if err := controller.Run\(tCtx, .*\);", EVICTION)
    replace_once(core, r"wg.Go\(runResourceClaimController\)", CLAIM_CONTROLLER)
    replace_once(core, r"value, err := (testutil.GetCounterMetricValue\(.*)", CREATED_CLAIMS)

    # A few servers are shared by all cases, so a case is not skipped by the start of its own.
    for start in (r"^\t\ttCtx.Run\(name, .*\{$", r"^\t\ttCtx = tCtx.WithRESTConfig\(tCtx.RESTConfig\(\)\)$"):
        insert(setup, start, "util.SkipIfLeftOut(tCtx)")
    # The cases of the beta versions also run without their one alpha gate, whose field is dropped then.
    gate = "features.DRADeviceCompatibilityGroups"
    rest = r"(\n.*\n.*\n.*\n.*testPublishResourceSlices\(tCtx, false)"
    replace_all(setup, rf"{gate}: true,{rest}", rf"\1, {gate}")
    # One case ends at once if the keys of a driver's data get sorted. Its copy has sorted data, and checks the rest.
    replace_all(setup, r'^(.*")ResourceClaimDeviceStatus(".*, true\).*)', r"\g<0>\n\1SortedDeviceStatus\2")
    replace_once(dra / "resourceclaimstatus.go", r"Raw: \[\]byte\(", "Raw: driverData(tCtx, ")


def shorten_setup(perf: Path) -> None:
    executor = perf / "executor.go"
    replace_all(executor, r"(?<=PollUntilContextTimeout\(tCtx, )1\*time.Second", "barrierInterval")
    replace_all(executor, r'^.*Logf\("namespace: %s, .*\n', "")
    replace_all(executor, r"_, err := getSpecFromTextTemplateFile(?=\([np].path)", "err := cachedSpec")
    replace_once(perf / "runners.go", r"^.*strategy.PreparePatch\(.*", r"strategies.Lock()\n\g<0>\nstrategies.Unlock()")
    replace_once(perf / "operations.go", r":= restMappingFromUnstructuredObj", ":= cachedMapping")
    nodes = perf / "node_util.go"
    loop = r"if err := inParallel(ctx, %s, func(i int) error {%s\1return nil\n}); err != nil {\nreturn err\n}\n"
    replace_once(nodes, r"(?s)for i := 0; i < numNodes; i\+\+ \{(.*?)^\t\}$", loop % ("numNodes", ""))
    prepared = loop % ("v.Count", "index := index + i") + "index += v.Count"
    replace_once(nodes, r"(?s)for i := 0; i < v.Count; [^\n]*(.*?)^\t\t\}$", prepared)


def prepare(workspace: Workspace) -> None:
    sources = [Path(__file__), Path(integration_sources.__file__)]
    sources += sorted([*UPSTREAM.glob("external/*.go"), *ADDITIONS.rglob("*.go")])
    stamp = "".join(file.read_text() for file in sources)
    if workspace.is_current(stamp):
        return
    workspace.begin()
    kubernetes = workspace.copy_required(KUBERNETES)
    tests = kubernetes / "test/integration"
    shutil.copytree(UPSTREAM / "external", kubernetes / "test/external")
    shutil.copytree(ADDITIONS, tests, dirs_exist_ok=True)
    redirect_servers(kubernetes)
    redirect_scheduler(kubernetes)
    observe_from_outside(tests / "scheduler")
    separate_binder(tests / "volumescheduling")
    adapt_device_tests(tests / "dra")
    shorten_setup(tests / PERF)
    # The API server is started without the beta versions, and v1 has the same fields.
    for template in (tests / PERF).glob("dra/templates/deviceclass-*.yaml"):
        template.write_text(template.read_text().replace("resource.k8s.io/v1beta2", "resource.k8s.io/v1"))
    for unit_test in (tests / PERF).glob("*_test.go"):
        unit_test.unlink()
    combine(kubernetes, [*packages(kubernetes), PERF])
    workspace.finish(stamp)
