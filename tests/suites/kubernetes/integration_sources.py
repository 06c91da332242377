"""Edits a copy of the modules of Kubernetes and of apiextensions-apiserver for integration.py.

Their tests start an API server and controllers inside their own process. In the copy, the functions that do so start
separate programs instead (tests/upstream/external).
"""

import re
import shutil
from collections import defaultdict
from pathlib import Path

from kubernetes import integration_access
from lib.go_modules import Workspace, replace_once
from lib.releases import UPSTREAM

KUBERNETES, EXTENSIONS = "k8s.io/kubernetes", "k8s.io/apiextensions-apiserver"

# Folders below test/integration whose tests are in the suite of the scheduler, or reach nothing that Kelson replaces.
LEFT_OUT = re.compile(
    r"(scheduler|scheduler_perf|volumescheduling|dra|ipamperf|logs|kubelet|cloudprovider|controllermanager"
    r"|openshift|objectmeta|metrics/nativehistograms)(/|$)"
)

# The controller that a file of pkg/controller runs, as a Go expression, and the flags that its fields stand for.
CONTROLLERS = {
    "certificates/cleaner/pcrcleaner.go": '"podcertificaterequest-cleaner-controller", '
    'external.Constant("pod-certificate-request-lifetime", c.threshold)',
    "certificates/certificate_controller.go": 'strings.Split(cc.name, "-")[0], external.SignerFlags...',
    "cronjob/cronjob_controllerv2.go": '"cronjob-controller"',
    "daemon/daemon_controller.go": '"daemonset-controller"',
    "deployment/deployment_controller.go": '"deployment-controller"',
    "disruption/disruption.go": '"disruption-controller", '
    'external.Constant("stale-pod-disruption-timeout", dc.stalePodDisruptionTimeout)',
    "endpoint/endpoints_controller.go": '"endpoints-controller"',
    "endpointslice/endpointslice_controller.go": '"endpointslice-controller", '
    'external.Flag("max-endpoints-per-slice", c.maxEndpointsPerSlice)',
    "endpointslicemirroring/endpointslicemirroring_controller.go": '"endpointslice-mirroring-controller", '
    'external.Flag("mirroring-max-endpoints-per-subset", c.maxEndpointsPerSubset)',
    "garbagecollector/garbagecollector.go": '"garbage-collector-controller"',
    "job/job_controller.go": '"job-controller", '
    'external.Constant("job-pod-failure-backoff", DefaultJobPodFailureBackOff), '
    'external.Constant("job-max-pod-failure-backoff", MaxJobPodFailureBackOff)',
    "namespace/namespace_controller.go": '"namespace-controller"',
    "nodelifecycle/node_lifecycle_controller.go": '"node-lifecycle-controller", '
    'external.Flag("node-monitor-period", nc.nodeMonitorPeriod), '
    'external.Flag("node-monitor-grace-period", nc.nodeMonitorGracePeriod), '
    'external.Flag("node-startup-grace-period", nc.nodeStartupGracePeriod)',
    "podgc/gc_controller.go": '"pod-garbage-collector-controller", '
    'external.Flag("terminated-pod-gc-threshold", gcc.terminatedPodThreshold), '
    'external.Constant("pod-gc-period", gcc.gcCheckPeriod), '
    'external.Constant("pod-gc-quarantine", gcc.quarantineTime)',
    # It is also the controller of ReplicationControllers.
    "replicaset/replica_set.go": 'strings.ToLower(rsc.Kind)+"-controller"',
    "resourcequota/resource_quota_controller.go": '"resourcequota-controller"',
    "serviceaccount/serviceaccounts_controller.go": '"serviceaccount-controller"',
    "serviceaccount/tokens_controller.go": '"serviceaccount-token-controller", external.SigningKeyFlag()',
    "servicecidrs/servicecidrs_controller.go": '"service-cidr-controller"',
    "statefulset/stateful_set.go": '"statefulset-controller"',
    "storageversiongc/gc_controller.go": '"storageversion-garbage-collector-controller"',
    "tainteviction/taint_eviction.go": '"taint-eviction-controller"',
    "ttl/ttl_controller.go": '"ttl-controller"',
    "volume/persistentvolume/pv_controller_base.go": '"persistentvolume-binder-controller", '
    'external.Flag("pvclaimbinder-sync-period", ctrl.resyncPeriod)',
}

# Functions that look at a controller inside the test process, and what they return in its absence.
SKIPPED_FUNCTIONS = [
    ("pkg/controller/resourcequota/resource_quota_controller.go", "Sync", ""),
    ("test/integration/job/job_test.go", "validateCounterMetric", ""),
    ("test/integration/job/job_test.go", "validateTerminatedPodsTrackingFinalizerMetric", ""),
]

# Replaces the part of StartTestServer in cmd/kube-apiserver/app/testing that follows the choice of the options.
APP_SERVER = """
flags := external.ChangedFlags(namedFlagSets).WithRequestHeader(s.Authentication.RequestHeader)
if instanceOptions.RequestTimeout > 0 {
    flags["request-timeout"] = []string{s.GenericServerRunOptions.RequestTimeout.String()}
}
if s.GenericServerRunOptions.RuntimeConfigEmulationForwardCompatible {
    flags["runtime-config-emulation-forward-compatible"] = []string{"true"}
}
process, err := external.StartServer(flags, s.SecureServing.Listener, !instanceOptions.SkipHealthzCheck)
if err != nil {
    return result, err
}
if serving := &s.SecureServing.ServerCert; serving.CertKey.CertFile == "" {
    serving.CertKey.CertFile = filepath.Join(serving.CertDirectory, "apiserver.crt")
    serving.CertKey.KeyFile = filepath.Join(serving.CertDirectory, "apiserver.key")
}
context.AfterFunc(tCtx, process.Stop)
store, _, err := GetEtcdClients(storageConfig.Transport)
if err != nil {
    return result, err
}
result.ClientConfig, result.ServerOpts = process.Config, s
result.EtcdClient, result.EtcdStoragePrefix = store, storageConfig.Prefix
result.TearDownFn = func() { process.Stop(); tearDown(); store.Close() }
return result, nil
"""

# The same for test/integration/framework. ModifyServerConfig cannot reach another process.
FRAMEWORK_SERVER = """
flags := external.ChangedFlags(flagSets).WithRequestHeader(opts.Authentication.RequestHeader)
process, err := external.StartServer(flags, opts.SecureServing.Listener, true)
if err != nil {
    t.Fatal(err)
}
context.AfterFunc(ctx, process.Stop)
config := process.Config
config.CAFile, config.CAData, config.ServerName = path.Join(certDir, "apiserver.crt"), nil, ""
return client.NewForConfigOrDie(config), config, func() { process.Stop(); cancel(); os.RemoveAll(certDir) }
"""

# Replaces the part of StartRealAPIServerOrDie in test/integration/etcd that builds the server.
STORAGE_SERVER = """
process, err := external.StartServer(external.ChangedFlags(flagSets), listener, true)
if err != nil {
    t.Fatal(err)
}
kubeClientConfig := process.Config
_, _ = app.NewConfig, utilerrors.NewAggregate
"""

# Replaces cmd/kube-controller-manager/app/testing.
CONTROLLER_MANAGER = """package testing

import "k8s.io/kubernetes/test/external"

var StartTestServerOrDie = external.StartControllerManager
"""

SIGNER_FLAGS = """
external.SignerFlags = []string{
    external.Flag("cluster-signing-cert-file", caFile),
    external.Flag("cluster-signing-key-file", caKeyFile),
    external.Flag("cluster-signing-duration", certTTL),
}
"""

# The main package of the one program with all of Kubernetes' tests. The variable KELSON_PACKAGE selects a package.
COMBINED = "test/integration/combined"

# Replaces startDefaultServer of apiextensions' fixtures. These tests use namespaces that do not exist.
EXTENSIONS_SERVER = """
chosen := serveroptions.NewCustomResourceDefinitionsServerOptions(os.Stdout, os.Stderr)
storage := &chosen.RecommendedOptions.Etcd.StorageConfig
storage.Prefix, storage.Transport.ServerList = "/"+uuid.NewString(), IntegrationEtcdServers()
all := external.ParseFlags(flags)
if prefixes := all["etcd-prefix"]; prefixes != nil {
    storage.Prefix = prefixes[0]
}
all["etcd-prefix"], all["etcd-servers"] = []string{storage.Prefix}, storage.Transport.ServerList
all["disable-admission-plugins"] = []string{"NamespaceLifecycle"}
process, err := external.StartServer(all, nil, true)
if err != nil {
    return nil, servertesting.TestServer{}, err
}
process.Config.ContentType = ""
return process.Stop, servertesting.TestServer{ClientConfig: process.Config, ServerOpts: chosen}, nil
"""

# A case of a test of pods changes feature gates, which a program that is running does not see.
SERVER_FOR_CASE = """
server := kubeapiservertesting.StartTestServerOrDie(t, nil, framework.DefaultTestServerFlags(), framework.SharedEtcd())
defer server.TearDownFn()
client := clientset.NewForConfigOrDie(server.ClientConfig)
framework.CreateNamespaceOrDie(client, ns.Name, t)
"""

# TestPriorityLevelIsolation compares two clients that must wait for seats. With cheap requests they wait for their own
# CPU instead. So each list examines these namespaces, and returns none.
NAMESPACES_TO_EXAMINE = """
for number := range 10000 {
    framework.CreateNamespaceOrDie(loopbackClient, fmt.Sprint("examined-", number), t)
}
"""

# A second run of TestAPIServerTracing, which expects no internal steps.
REQUEST_TRACING = """
var withoutInternalSteps bool

func TestRequestTracing(t *testing.T) {
    withoutInternalSteps = true
    TestAPIServerTracing(t)
}

func requestSpans(all traceExpectation) (kept traceExpectation) {
    for _, span := range all {
        if !regexp.MustCompile(`etcd3$|^cacher[.]|^SerializeObject$|^WatchServer[.]`).MatchString(span.name) {
            span.events = nil
            kept = append(kept, span)
        }
    }
    return kept
}
"""


def add_import(file: Path, package: str) -> None:
    if not re.search(rf'^\t?"{package}"$', file.read_text(), re.MULTILINE):
        replace_once(file, r"^import \($", f'import (\n"{package}"')


def insert(file: Path, pattern: str, code: str) -> None:
    """Inserts a block of statements at the end of the one match of a pattern."""
    replace_once(file, pattern, "\\g<0>\n{\n" + code + "\n}\n")
    for name, package in (("external.", f"{KUBERNETES}/test/external"), ("strings.", "strings")):
        if name in code:
            add_import(file, package)


def start_of(function: str) -> str:
    return rf"^func (\(.*\) )?{function}\(.*\{{$"


def if_separate(code: str) -> str:
    return f"if external.SeparateControllers() {{\n{code}\n}}"


def redirect_servers(kubernetes: Path) -> None:
    before_complete = r"(?=^\tcompletedOptions, err := \w+\.Complete\()"
    server = kubernetes / "cmd/kube-apiserver/app/testing/testserver.go"
    insert(server, before_complete, APP_SERVER)
    # It fails in a program that was built with -trimpath.
    replace_once(server, r":= pkgPath\(t\)", ":= result.TmpDir, error(nil)")
    framework = kubernetes / "test/integration/framework/test_server.go"
    insert(framework, before_complete, FRAMEWORK_SERVER)
    replace_once(framework, r"^\topts.SecureServing.Listener = ", r"\tflagSets := opts.Flags()\n\g<0>")
    for file in (server, framework):
        file.write_text(re.sub(r"\w+\.NewPrivateKey\(\)", "external.NewPrivateKey()", file.read_text()))
    storage = kubernetes / "test/integration/etcd/server.go"
    add_import(storage, f"{KUBERNETES}/test/external")
    replace_once(storage, r"^\topts.Options.SecureServing.Listener = ", r"\tflagSets := opts.Flags()\n\g<0>")
    replace_once(storage, r"(?s)^\tcompletedOptions, err := .*?(?=^\t// get etcd)", "completedOptions := opts\n")
    replace_once(storage, r"(?s)^\tconfig, err := app.NewConfig.*?LoopbackClientConfig\)$", STORAGE_SERVER)
    replace_once(storage, r"(?s)prepared, err := .*?(?=^\t\}\(\))", "<-tCtx.Done()\nprocess.Stop()\n")
    # Informers of controllers that never run would count as leaked goroutines.
    insert(kubernetes / "test/integration/framework/etcd.go", r"^\tklog.StopFlushDaemon\(\)$", "os.Exit(result)")


def redirect_controllers(kubernetes: Path) -> None:
    controllers = kubernetes / "pkg/controller"
    for name, arguments in CONTROLLERS.items():
        insert(controllers / name, start_of("Run"), if_separate(f"external.RunController(ctx, {arguments})\nreturn"))
    # Tests wait for changes of this graph. It only follows the API server, because no workers run.
    collector = controllers / "garbagecollector/garbagecollector.go"
    insert(collector, start_of("Run"), if_separate("go gc.dependencyGraphBuilder.Run(ctx)"))
    # A dependent's event that follows the end of its owner adds a virtual node, which only a worker would remove.
    is_observed = "node, ok := gc.dependencyGraphBuilder.uidToNode.Read(u)\nreturn ok && node.isObserved()"
    insert(collector, start_of("GraphHasUID"), if_separate(is_observed))
    insert(controllers / "certificates/signer/signer.go", r"(?=^\tsigner, err := newSigner\()", SIGNER_FLAGS)
    (kubernetes / "cmd/kube-controller-manager/app/testing/testserver.go").write_text(CONTROLLER_MANAGER)
    for name, function, result in SKIPPED_FUNCTIONS:
        insert(kubernetes / name, start_of(function), if_separate(f"return {result}"))


def adapt_tests(tests: Path) -> None:
    # With all alpha gates the clients send CBOR, which Kelson does not accept.
    replace_once(tests / "apiserver/apidefinitions/helper.go", "AllAlpha=true,", "")
    replace_once(tests / "pods/pods_test.go", r"test\.featureOverrides\)\n\t+\}$", r"\g<0>" + SERVER_FOR_CASE)
    # The test needs a deprecated API, and keeps one of 1.36 alive with a variable that is meant for tests.
    removed_api = r'"--runtime-config=%s=true", networkingv1beta1.SchemeGroupVersion\)'
    replace_once(tests / "metrics/metrics_test.go", removed_api, r'\g<0>, "--emulated-version=1.36"')

    # These tests expect the hash of the server's host name in metrics. external.go gives the process that name.
    setting = r'SetHostnameFuncForTests\(("[\w-]+")\)'
    for name in ("oidc/oidc", "cel/static_policy", "admissionwebhook/static_manifest"):
        file = tests / f"apiserver/{name}_test.go"
        file.write_text(re.sub(setting, r'\g<0>; os.Setenv("TEST_HOST_NAME", \1)', file.read_text()))
    for file in [*tests.glob("apiserver/peerproxy/peer_*_test.go"), *tests.glob("apiserver/discovery/peer_*_test.go")]:
        file.write_text(re.sub(setting, r"\g<0>; external.NextServerIsPeer(\1)", file.read_text()))
        add_import(file, f"{KUBERNETES}/test/external")

    tracing = tests / "apiserver/tracing/tracing_test.go"
    # The user agent names the test program, and kube-apiserver's own client sends `traceparent`.
    text = tracing.read_text().replace('"tracing.test"', 'strings.Split(rest.DefaultKubernetesUserAgent(), "/")[0]')
    client = "clientSet, err := client.NewForConfig(testServer.ClientConfig)"
    propagating = "testServer.ClientConfig.Wrap(tracing.WrapperFor(tracing.NewNoopTracerProvider()))"
    tracing.write_text(text.replace(client, f"{propagating}; {client}") + REQUEST_TRACING)
    add_import(tracing, "regexp")
    add_import(tracing, "k8s.io/component-base/tracing")
    filtered = "if withoutInternalSteps {\nnewExpectations = requestSpans(newExpectations)\n}"
    insert(tracing, start_of("resetExpectations"), filtered)

    isolation = tests / "apiserver/flowcontrol/concurrency_test.go"
    insert(isolation, r"^\tqueueLength := 50$", NAMESPACES_TO_EXAMINE)
    for client in ("noxu1Client", "noxu2Client"):
        replace_once(isolation, rf"{client}\..*ListOptions\{{", r'\g<0>LabelSelector: "absent"')


def tests_in(folder: Path) -> list[str]:
    """Returns the top-level tests of a package that `combine` has changed."""
    text = "".join(file.read_text() for file in folder.glob("*_suite.go"))
    return sorted(re.findall(r"^func (Test(?![a-z])\w*)\(\w+ \*testing\.T\)", text, re.MULTILINE))


def folders(kubernetes: Path, suffix: str = "_suite.go") -> list[str]:
    """Returns the packages with tests, relative to test/integration."""
    root = kubernetes / "test/integration"
    found = {str(file.parent.relative_to(root)) for file in root.rglob(f"*{suffix}")}
    return sorted(folder for folder in found if not LEFT_OUT.match(folder))


def combine(kubernetes: Path, names: list[str]) -> None:
    """Turns the test packages into libraries of one test program, because each linking takes 15 s and 80 MB."""
    imports, functions = "", defaultdict[str, str](str)
    for number, name in enumerate(names):
        folder = kubernetes / "test/integration" / name
        for file in list(folder.glob("*_test.go")):
            file.rename(file.with_name(file.name.removesuffix("_test.go") + "_suite.go"))
        imports += f'import p{number} "{KUBERNETES}/test/integration/{name}"\n'
        for test in ["TestMain", *tests_in(folder)]:
            functions[test] += f'case "{name}": p{number}.{test}(t)\n'
    text = f'package combined\nimport "os"\nimport "testing"\n{imports}'
    for test, cases in functions.items():
        text += f"func {test}(t *testing.{'M' if test == 'TestMain' else 'T'}) {{\n"
        text += f'switch os.Getenv("KELSON_PACKAGE") {{\n{cases}default: panic("no such test")\n}}\n}}\n'
    (kubernetes / COMBINED).mkdir()
    (kubernetes / COMBINED / "combined_test.go").write_text(text)


def prepare(workspace: Workspace) -> None:
    sources = [Path(__file__), Path(integration_access.__file__)]
    sources += sorted([*UPSTREAM.glob("external/*.go"), *integration_access.ADDITIONS.rglob("*.go")])
    stamp = "".join(file.read_text() for file in sources)
    if workspace.is_current(stamp):
        return
    workspace.begin()
    kubernetes, extensions = workspace.copy_required(KUBERNETES), workspace.copy_required(EXTENSIONS)
    shutil.copytree(UPSTREAM / "external", kubernetes / "test/external")
    redirect_servers(kubernetes)
    redirect_controllers(kubernetes)
    adapt_tests(kubernetes / "test/integration")
    integration_access.adapt_access(kubernetes / "test/integration")
    combine(kubernetes, folders(kubernetes, "_test.go"))
    # Files of Go modules lose their permissions.
    (kubernetes / "test/integration/client/testdata/exec-plugin.sh").chmod(0o755)
    insert(extensions / "test/integration/fixtures/server.go", start_of("startDefaultServer"), EXTENSIONS_SERVER)
    workspace.finish(stamp)
