"""The Helm chart beside kube-scheduler, with gangs of JobSet, LeaderWorkerSet and KubeRay. Needs root.

The control plane and the kubelet are the real ones, and the chart's pods and the operators run in containers. The nodes
with GPUs are only objects, so their pods are bound and do not start.
"""

import argparse
import http.client
import json
import os
import re
import subprocess
import sys
import tempfile
from collections.abc import Sequence
from dataclasses import dataclass
from pathlib import Path
from typing import Any

from lib.arguments import enter_lab, path_parser, require_root
from lib.checkout import REPOSITORY
from lib.control_plane import free_ports, is_isolated, poll, running
from lib.images import BUSYBOX, copy_build, libraries
from lib.machines import Machine
from lib.outcomes import run_steps
from scheduler import gang_workloads
from scheduler.gang_workloads import GPU, QUEUE, RACK, SCHEDULER, TOPOLOGY, Gang
from scheduler.operators import OPERATORS
from scheduler.upstream_cluster import NODE, PAUSE_IMAGE, TAINT, Cluster, upstream_cluster

CHART = REPOSITORY / "api/kubernetes/scheduler/chart"
NAMESPACE = "kelson"
NAME = f"kelson-{SCHEDULER}"
METRICS_PORT = 10259
GPU_NODES = ("gpu-a", "gpu-b")
TOLERATION = {"key": TAINT, "operator": "Exists"}
CRDS = "/apis/apiextensions.k8s.io/v1/customresourcedefinitions"
WAIT_SECONDS = 240


@dataclass(frozen=True)
class Site:
    cluster: Cluster
    machine: Machine
    options: argparse.Namespace


def pack_images(options: argparse.Namespace, folder: Path) -> list[Path]:
    """Kelson's image is that of a release, with the name that the chart has by default."""
    copy_build(options.kelson, folder / "prefix")
    version = re.findall(r"^appVersion: (.*)", (CHART / "Chart.yaml").read_text(), re.MULTILINE)[0]
    archives = [folder / "kelson.tar"]
    command = [sys.executable, REPOSITORY / ".ci/image", folder / "prefix", f"localhost/kelson:{version}", archives[0]]
    subprocess.run(list(map(str, command)), env=os.environ | {"LEVEL": "0"}, check=True)

    (folder / "pause").write_text("#!/bin/sh\nexec sleep infinity\n")
    (folder / "pause").chmod(0o755)
    contents = {PAUSE_IMAGE: [f"{folder}/pause", f"--busybox={BUSYBOX}"]}
    for operator in OPERATORS:
        program = str(operator.program(options.operators))
        contents[operator.image()] = [f"{program}=/manager", *(f"{file}={file}" for file in libraries(program))]
    for name, files in contents.items():
        archives.append(folder / f"{len(archives)}.tar")
        subprocess.run([options.kelson, "node", "image", name, *files, "-o", archives[-1]], check=True)
    return archives


def condition(pod: Any, kind: str) -> Any:
    return next((found for found in pod["status"].get("conditions", []) if found["type"] == kind), {})


def is_ready(pod: Any) -> bool:
    return bool(condition(pod, "Ready").get("status") == "True")


def page(address: str, port: int, path: str) -> str:
    """Returns the status code and the body, or nothing if no server answers."""
    connection = http.client.HTTPConnection(address, port, timeout=10)
    try:
        connection.request("GET", path)
        response = connection.getresponse()
        return f"{response.status} {response.read().decode()}"
    except OSError:
        return ""
    finally:
        connection.close()


def page_of(pod: Any, path: str) -> str:
    return page(pod["status"]["podIP"], METRICS_PORT, path) if "podIP" in pod["status"] else ""


def holder(cluster: Cluster, namespace: str, lease: str) -> str:
    leases = cluster.request("GET", f"/apis/coordination.k8s.io/v1/namespaces/{namespace}/leases")["items"]
    return "".join(found["spec"].get("holderIdentity", "") for found in leases if found["metadata"]["name"] == lease)


def leader(cluster: Cluster) -> Any:
    """Returns the pod that holds the lease, or None."""
    identity = holder(cluster, NAMESPACE, NAME)
    return next((pod for pod in cluster.pods(NAMESPACE) if identity.startswith(pod["metadata"]["name"] + "_")), None)


def install(cluster: Cluster, flags: str = "") -> None:
    tolerations = f"--set-json 'tolerations={json.dumps([TOLERATION])}'"
    cluster.helm(f"upgrade --install kelson {CHART} --namespace {NAMESPACE} {tolerations} {flags}")


def wait_for_replicas(cluster: Cluster, answer: str, count: int = 2) -> None:
    """Waits until each replica gives an answer to /readyz, and the kubelet agrees with it."""

    def have_answered() -> bool:
        pods = cluster.pods(NAMESPACE)
        agree = [re.match(answer, page_of(pod, "/readyz")) and is_ready(pod) == (answer == "200") for pod in pods]
        return len(pods) == count and all(agree)

    poll(have_answered, f"{count} replicas that answer `{answer}`", WAIT_SECONDS)


def set_gpus(cluster: Cluster, counts: Sequence[int]) -> None:
    for node, count in zip(GPU_NODES, counts, strict=True):
        amounts = {"cpu": "64", "memory": "512Gi", "pods": "110", GPU: str(count)}
        status = {"capacity": amounts, "allocatable": amounts, "conditions": [{"type": "Ready", "status": "True"}]}
        cluster.request("PATCH", f"/api/v1/nodes/{node}/status", {"status": status})


def check_metrics(cluster: Cluster, name: str, gpus: int) -> None:
    labels = f'queue_display_name="",queue_metadata_name="{QUEUE}",queue_name="{QUEUE}"'
    line = f"{name}{{{labels}}} {gpus}"
    poll(lambda: (pod := leader(cluster)) and line in page_of(pod, "/metrics").splitlines(), line, WAIT_SECONDS)


def check_gang(cluster: Cluster, gang: Gang, has_metrics: bool = True) -> None:
    """No pod of the gang is bound while a GPU is missing. With enough, all are. It is deleted afterwards."""
    namespace = gang.manifest["metadata"]["name"]
    gang.manifest["metadata"]["namespace"] = namespace
    set_gpus(cluster, gang.too_few)
    cluster.request("POST", "/api/v1/namespaces", {"metadata": {"name": namespace}})
    cluster.kubectl("create --validate=false -f -", json.dumps(gang.manifest))

    def is_refused() -> bool:
        pods = cluster.pods(namespace)
        bound = [pod["metadata"]["name"] for pod in pods if pod["spec"].get("nodeName")]
        assert not bound, f"{bound} are bound, although their gang does not fit"
        return [condition(pod, "PodScheduled").get("reason") for pod in pods] == ["Unschedulable"] * gang.pods

    def is_bound() -> bool:
        return [pod["spec"].get("nodeName") in GPU_NODES for pod in cluster.pods(namespace)] == [True] * gang.pods

    try:
        poll(is_refused, f"{gang.pods} unschedulable pods in {namespace}", WAIT_SECONDS)
        limits = [pod["spec"]["containers"][0]["resources"]["limits"] for pod in cluster.pods(namespace)]
        gpus = sum(int(limit.get(GPU, 0)) for limit in limits)
        if has_metrics:
            check_metrics(cluster, "kelson_queue_waiting_gpus", gpus)
        assert is_refused()
        set_gpus(cluster, gang.enough)
        poll(is_bound, f"the binding of {gang.pods} pods in {namespace}", WAIT_SECONDS)
    except AssertionError, TimeoutError:
        print(cluster.kubectl(f"get pods,podgroups.scheduling.run.ai --namespace {namespace} -o yaml"))
        raise

    if has_metrics:
        check_metrics(cluster, "kai_queue_allocated_gpus", gpus)
    if gang.segment_label:
        pods = cluster.pods(namespace)
        segments = {(pod["metadata"]["labels"][gang.segment_label], pod["spec"]["nodeName"]) for pod in pods}
        assert len(segments) == len(dict(segments)), f"a segment is in two racks: {segments}"
    remove(cluster, gang, namespace)


def remove(cluster: Cluster, gang: Gang, namespace: str) -> None:
    """Without GPUs no new pod is bound meanwhile. No kubelet confirms the end of the others."""
    set_gpus(cluster, (0, 0))
    cluster.kubectl("delete --wait=false -f -", json.dumps(gang.manifest))
    path = f"/api/v1/namespaces/{namespace}/pods?gracePeriodSeconds=0"
    poll(lambda: not cluster.request("DELETE", path)["items"], f"the end of the pods in {namespace}", WAIT_SECONDS)


def kube_scheduler_starts_the_operators(site: Site) -> None:
    cluster = site.cluster
    for operator in OPERATORS:
        operator.install(cluster, site.options.operators)
    for node in GPU_NODES:
        cluster.request("POST", "/api/v1/nodes", {"metadata": {"name": node, "labels": {RACK: node}}})

    def are_ready() -> bool:
        return all(any(map(is_ready, cluster.pods(operator.namespace))) for operator in OPERATORS)

    poll(are_ready, "the operators", WAIT_SECONDS)


def the_pods_of_the_chart_are_not_ready_without_the_kinds(site: Site) -> None:
    labels = {"pod-security.kubernetes.io/enforce": "restricted"}
    site.cluster.request("POST", "/api/v1/namespaces", {"metadata": {"name": NAMESPACE, "labels": labels}})
    install(site.cluster, "--set kinds=none")
    wait_for_replicas(site.cluster, "503 the cluster lacks queues.scheduling.run.ai")


def the_leader_and_the_standby_are_ready_with_them(site: Site) -> None:
    cluster = site.cluster
    install(cluster, "--reset-values")
    wait_for_replicas(cluster, "200")
    poll(lambda: leader(cluster), "a leader")
    assert not holder(cluster, "kube-system", "kube-scheduler").startswith(NAME)

    cluster.kubectl(f"create -f {site.options.kai}/examples/quickstart/default-queues.yaml")
    topology = {"apiVersion": "kai.scheduler/v1alpha1", "kind": "Topology", "metadata": {"name": TOPOLOGY}}
    cluster.kubectl("create -f -", json.dumps(topology | {"spec": {"levels": [{"nodeLabel": RACK}]}}))


def a_job_set_starts_whole_or_not_at_all(site: Site) -> None:
    check_gang(site.cluster, gang_workloads.job_set("training"))


def a_leader_worker_set_starts_whole_or_not_at_all_with_each_segment_in_a_rack(site: Site) -> None:
    check_gang(site.cluster, gang_workloads.leader_worker_set(site.cluster, site.options.kai))


def a_ray_cluster_starts_whole_or_not_at_all(site: Site) -> None:
    check_gang(site.cluster, gang_workloads.ray_cluster(site.cluster, site.options.kai))


def the_standby_takes_over_and_starts_a_ray_job(site: Site) -> None:
    cluster = site.cluster
    cluster.request("DELETE", f"/api/v1/namespaces/{NAMESPACE}/pods/{leader(cluster)['metadata']['name']}")
    check_gang(cluster, gang_workloads.ray_job(cluster, site.options.kai))


def kube_scheduler_still_places_its_own_pods(site: Site) -> None:
    cluster = site.cluster
    spec = {"nodeSelector": {"kubernetes.io/hostname": NODE}, "tolerations": [TOLERATION]}
    spec["containers"] = [{"name": "idle", "image": PAUSE_IMAGE}]
    cluster.request("POST", "/api/v1/namespaces/default/pods", {"metadata": {"name": "plain"}, "spec": spec})
    poll(lambda: is_ready(cluster.request("GET", "/api/v1/namespaces/default/pods/plain")), "the pod", WAIT_SECONDS)

    def reporters(namespace: str) -> set[str]:
        events = cluster.request("GET", f"/api/v1/namespaces/{namespace}/events?fieldSelector=reason=Scheduled")
        return {event.get("reportingComponent") or event["source"]["component"] for event in events["items"]}

    found = reporters("default"), reporters("training")
    assert found == ({"default-scheduler"}, {SCHEDULER}), found


def no_request_of_the_scheduler_was_forbidden(site: Site) -> None:
    logs = [log.read_text() for log in site.machine.path("/var/log/pods").glob(f"{NAMESPACE}_*/scheduler/*.log")]
    refusals = [line for log in logs for line in log.splitlines() if re.search("forbidden|not allowed", line)]
    assert any("scheduler started" in log for log in logs) and not refusals, refusals


def no_replica_is_ready_while_queues_are_forbidden(site: Site) -> None:
    path = f"/apis/rbac.authorization.k8s.io/v1/clusterroles/{NAME}"
    rules = site.cluster.request("GET", path)["rules"]
    site.cluster.request("PATCH", path, {"rules": [rule for rule in rules if "queues" not in rule["resources"]]})
    wait_for_replicas(site.cluster, "503 the scheduler's user is forbidden to list queues.scheduling.run.ai")
    site.cluster.request("PATCH", path, {"rules": rules})
    wait_for_replicas(site.cluster, "200")


def the_queues_outlive_the_release(site: Site) -> None:
    cluster = site.cluster
    cluster.helm(f"uninstall kelson --namespace {NAMESPACE}")
    poll(lambda: not cluster.request("GET", f"/api/v1/namespaces/{NAMESPACE}/pods")["items"], "the end of the pods")
    assert "deletionTimestamp" not in cluster.request("GET", f"{CRDS}/queues.scheduling.run.ai")["metadata"]
    cluster.kubectl(f"get queue/{QUEUE} priorityclass/train")


def the_plain_command_schedules_beside_kube_scheduler_or_says_why_not(site: Site) -> None:
    cluster = site.cluster
    cluster.kubectl("apply -f -", cluster.run(site.options.kelson, "scheduler", "--print-crds"))
    profile = {"schedulerName": SCHEDULER, "plugins": {"multiPoint": {"enabled": [{"name": "Queues"}]}}}
    head = {"apiVersion": "kubescheduler.config.k8s.io/v1", "kind": "KubeSchedulerConfiguration"}
    file, (port,) = cluster.home / "scheduler.json", free_ports(1)
    command = [site.options.kelson, "scheduler", f"--config={file}", f"--metrics-listen=127.0.0.1:{port}"]
    command += [f"--kubeconfig={cluster.home}/scheduler.kubeconfig"]

    file.write_text(json.dumps(head | {"profiles": [{"schedulerName": "default-scheduler"}, profile]}))
    with running(command, site.machine.logs / "both-profiles.log"):
        refusal = "503 another scheduler holds the lease kube-system/kube-scheduler"
        poll(lambda: page("127.0.0.1", port, "/readyz").startswith(refusal), refusal)

    file.write_text(json.dumps(head | {"profiles": [profile]}))
    with running(command, site.machine.logs / "own-profile.log"):
        poll(lambda: page("127.0.0.1", port, "/readyz") == "200 ok", "readiness")
        check_gang(cluster, gang_workloads.job_set("plain"), has_metrics=False)


def the_chart_keeps_the_crds_of_kai_and_schedules_with_them(site: Site) -> None:
    cluster = site.cluster
    crds = site.options.kai / "deployments/kai-scheduler/crds"
    cluster.kubectl(f"apply --server-side --force-conflicts -f {crds}")

    def definitions() -> list[Any]:
        names = ("queues.scheduling.run.ai", "podgroups.scheduling.run.ai", "topologies.kai.scheduler")
        return [cluster.request("GET", f"{CRDS}/{name}")["spec"] for name in names]

    before = definitions()
    install(cluster, "--set replicas=1")
    wait_for_replicas(cluster, "200", 1)
    assert definitions() == before
    check_gang(cluster, gang_workloads.job_set("kai-kinds"))


def a_fraction_of_a_gpu_gets_its_variables_and_a_reservation(site: Site) -> None:
    """The reservation does not run, so the pod is not bound."""
    cluster = site.cluster
    install(cluster, "--set replicas=1,gpuSharing.enabled=true,gpuSharing.runtimeClassName= --wait")
    set_gpus(cluster, (1, 0))
    metadata = {"name": "half", "labels": {"kai.scheduler/queue": QUEUE}, "annotations": {"gpu-fraction": "0.5"}}
    spec = {"schedulerName": SCHEDULER, "containers": [{"name": "notebook", "image": "example.com/notebook:1"}]}
    path, pod = "/api/v1/namespaces/default/pods", {"metadata": metadata, "spec": spec}
    poll(lambda: "NVIDIA_VISIBLE_DEVICES" in str(cluster.request("POST", f"{path}?dryRun=All", pod)), "the policy", 60)

    cluster.request("POST", path, pod)
    poll(lambda: cluster.pods(f"{NAME}-gpus"), "a reservation", WAIT_SECONDS)


def the_chart_refuses_the_name_of_a_running_kai(site: Site) -> None:
    config = {"apiVersion": "kai.scheduler/v1", "kind": "Config", "metadata": {"name": "kai-config"}, "spec": {}}
    site.cluster.kubectl("create -f -", json.dumps(config))
    try:
        install(site.cluster)
    except RuntimeError as error:
        assert "KAI Scheduler runs here" in str(error), error
    else:
        raise AssertionError("two schedulers have one name")


STEPS = (
    kube_scheduler_starts_the_operators,
    the_pods_of_the_chart_are_not_ready_without_the_kinds,
    the_leader_and_the_standby_are_ready_with_them,
    a_job_set_starts_whole_or_not_at_all,
    a_leader_worker_set_starts_whole_or_not_at_all_with_each_segment_in_a_rack,
    a_ray_cluster_starts_whole_or_not_at_all,
    the_standby_takes_over_and_starts_a_ray_job,
    kube_scheduler_still_places_its_own_pods,
    no_request_of_the_scheduler_was_forbidden,
    no_replica_is_ready_while_queues_are_forbidden,
    the_queues_outlive_the_release,
    the_plain_command_schedules_beside_kube_scheduler_or_says_why_not,
    the_chart_keeps_the_crds_of_kai_and_schedules_with_them,
    a_fraction_of_a_gpu_gets_its_variables_and_a_reservation,
    the_chart_refuses_the_name_of_a_running_kai,
)


def main() -> None:
    parser = path_parser(__doc__, "kelson", "kubectl", "peers", "kai", "operators", "results")
    options = parser.parse_args()
    if not is_isolated():
        require_root()
        for operator in OPERATORS:
            operator.build(options.operators)
    logs = options.results / "logs"
    logs.mkdir(parents=True, exist_ok=True)
    enter_lab(logs)

    with tempfile.TemporaryDirectory() as scratch:
        images = pack_images(options, Path(scratch))
        with upstream_cluster(options.peers, options.kubectl, images, logs) as (cluster, machine):
            run_steps(STEPS, Site(cluster, machine, options))


if __name__ == "__main__":
    main()
