"""Measures what queues and a backlog cost, on generated jobs, and compares each figure with its target.

total-time   3,000 jobs in four equal queues on 32 GPUs: the time until all have ended, against no queues
ended-pod    CPU time of the control plane for each pod that ends, with 2,000 waiting gangs against 200
backlog      CPU time of `kelson replay` for 3,000 waiting jobs against 300, with and without queues
packing      the allocated share of the GPUs on Alibaba's trace of 2023; it needs --trace
"""

import argparse
import contextlib
import json
import random
import resource
import subprocess
import sys
import tempfile
import time
from collections.abc import Callable, Iterator
from pathlib import Path
from typing import Any

from lib.arguments import absolute, path_parser
from lib.control_plane import (
    TOKEN,
    Connection,
    api_server_processes,
    is_isolated,
    link_programs,
    poll,
    restart_isolated,
    running,
)
from lib.figures import check_target, report_goal

NODES = 4
NODE_GPUS = 8
QUEUES = [f"team-{letter}" for letter in "abcd"]
# GPUs of a pod, pods of the gang, and how frequent such jobs are.
SIZES = [(1, 1, 50), (2, 1, 20), (4, 1, 15), (8, 1, 10), (8, 2, 5)]
PODS = "/api/v1/namespaces/default/pods"
GROUPS = "/apis/scheduling.run.ai/v2alpha2/namespaces/default/podgroups"
# Pods of a waiting gang, and the GPUs of each.
GANGS = [(2, 1), (2, 2), (4, 1), (2, 4)]
ENDED_PODS = 20
# Events are written at a limited rate, in rounds 0.5 s apart. Three rounds without a write show that none is left.
EVENTS_SECONDS = 1.5
SCHEDULER = "kai-scheduler"

MAX_TOTAL_TIME = 1.05
MAX_ENDED_POD = 2
MAX_BACKLOG = 15
MIN_PACKING = 95.9


def write_trace(folder: Path, jobs: int, seconds_between: int, seed: int) -> list[Path]:
    """Writes nodes and jobs that run for 10 minutes to 4 hours. The cluster ends one in about 12 minutes."""
    generator = random.Random(seed)
    rows = ["arrival,duration,gpus,cpu,memory,pods,queue"]
    for index in range(jobs):
        gpus, pods, _ = generator.choices(SIZES, [weight for *_, weight in SIZES])[0]
        duration = generator.randint(600, 4 * 3600)
        queue = generator.choice(QUEUES)
        rows.append(f"{index * seconds_between},{duration},{gpus},{4 * gpus},{32 * gpus}Gi,{pods},{queue}")

    nodes_file = folder / "nodes.csv"
    nodes_file.write_text(f"node,count,gpus,cpu,memory\ngpu,{NODES},{NODE_GPUS},96,900Gi\n")
    jobs_file = folder / f"jobs-{jobs}-every-{seconds_between}s.csv"
    jobs_file.write_text("\n".join(rows) + "\n")
    return [nodes_file, jobs_file]


def replay(kelson: Path, *arguments: str | Path) -> tuple[list[Any], float]:
    """Returns the runs of one profile, and the CPU seconds of the command."""
    before = resource.getrusage(resource.RUSAGE_CHILDREN)
    done = subprocess.run([kelson, "replay", "-o", "json", *arguments], stdout=subprocess.PIPE, check=True)
    after = resource.getrusage(resource.RUSAGE_CHILDREN)
    seconds = after.ru_utime + after.ru_stime - before.ru_utime - before.ru_stime
    return json.loads(done.stdout)["profiles"][0]["runs"], seconds


def replay_all(kelson: Path, files: list[Path], profile: str) -> tuple[Any, float]:
    """Like `replay` for one seed. A run that leaves jobs out would be too fast."""
    (run,), seconds = replay(kelson, *files, "--profile", profile)
    if run["all"]["started"] != run["all"]["jobs"] or run["all"]["displaced"]:
        sys.exit(f"{profile}: not all jobs have run: {run['reasons']}")
    return run, seconds


def total_time(options: argparse.Namespace) -> list[bool]:
    """With a job every 60 s all queues have a backlog. With 600 s they keep running empty and claiming their share."""
    for seconds_between in (60, 600):
        files = write_trace(options.results, 3000, seconds_between, options.seed)
        without, _ = replay_all(options.kelson, files, "default")
        queued, _ = replay_all(options.kelson, files, "queues")
        ratio = queued["seconds"] / without["seconds"]
        losses = f"{queued['all']['preemptions']} evictions, {queued['lostGpuHours']:.0f} GPU hours lost"
        what = f"time until 3,000 jobs have ended, against no queues, with a job every {seconds_between} s"
        report_goal(what, f"{ratio:.3f} times; {losses}", f"{MAX_TOTAL_TIME}", ratio <= MAX_TOTAL_TIME)
    return []


def backlog(options: argparse.Namespace) -> list[bool]:
    """Takes the fastest run of each size, less that with one job.

    The sizes alternate, because a change of the machine's speed can exceed the difference of the two small ones.
    """
    results = []
    for profile in ("default", "queues"):
        traces = [write_trace(options.results, jobs, 1, options.seed) for jobs in (1, 300, 3000)]
        rounds = [[replay_all(options.kelson, files, profile)[1] for files in traces] for _ in range(options.runs)]
        start, small, large = map(min, zip(*rounds, strict=True))
        ratio = (large - start) / (small - start)
        what = f"CPU time of a replay with 3,000 waiting jobs against 300, profile `{profile}`"
        value = f"{ratio:.1f} times ({small:.3f} s, {large:.3f} s)"
        results.append(check_target(what, value, f"{MAX_BACKLOG}", ratio <= MAX_BACKLOG))
    return results


def packing(options: argparse.Namespace) -> list[bool]:
    files = [options.trace / name for name in ("openb_node_list_gpu_node.csv", "openb_pod_list_default.csv")]
    runs, _ = replay(options.kelson, *files, "--profile=packing", "--fill=130", "--seeds=10")
    allocated = sum(run["finalAllocated"]["gpu"] for run in runs) / len(runs)
    what = "GPUs of Alibaba's trace that packing allocates"
    return [check_target(what, f"{allocated:.2f} %", f"at least {MIN_PACKING} %", allocated >= MIN_PACKING)]


class ControlPlane:
    """A store, an API server and a scheduler with queues. No controller runs, so nodes stay ready without agents."""

    def __init__(self, connection: Connection, pids: list[int]) -> None:
        self.connection = connection
        self.pids = pids

    def create(self, path: str, name: str, **fields: Any) -> None:
        self.connection.send("POST", path, fields | {"metadata": fields.get("metadata", {}) | {"name": name}})

    def add_gang(self, name: str, queue: str, pods: int, gpus: int) -> None:
        spec = {"queue": queue, "minMember": pods}
        self.create(GROUPS, name, apiVersion="scheduling.run.ai/v2alpha2", kind="PodGroup", spec=spec)
        container = {"name": "main", "image": "trainer", "resources": {"limits": {"nvidia.com/gpu": str(gpus)}}}
        pod = {"schedulerName": SCHEDULER, "terminationGracePeriodSeconds": 0, "containers": [container]}
        # As with JobSet or Ray, the pods of two gangs differ in a label.
        metadata = {"annotations": {"pod-group-name": name}, "labels": {"workload": name}}
        for member in range(pods):
            self.create(PODS, f"{name}-{member}", metadata=metadata, spec=pod)

    def bound_pods(self) -> list[str]:
        pods = json.loads(self.connection.send("GET", f"{PODS}?fieldSelector=spec.nodeName!%3D"))["items"]
        return sorted(pod["metadata"]["name"] for pod in pods)

    def cpu_seconds(self) -> float:
        """Reads the clocks of the processes, whose IDs are those of clock_getcpuclockid(3)."""
        return sum(time.clock_gettime(~pid << 3 | 2) for pid in self.pids)

    def revision(self) -> int:
        return int(json.loads(self.connection.send("GET", "/api/v1/namespaces"))["metadata"]["resourceVersion"])

    def has_written_events(self) -> bool:
        before = self.revision()
        time.sleep(EVENTS_SECONDS)
        return self.revision() == before

    def is_idle(self) -> bool:
        before = self.cpu_seconds()
        time.sleep(0.1)
        return self.cpu_seconds() - before < 0.002


@contextlib.contextmanager
def control_plane(kelson: Path, results: Path) -> Iterator[ControlPlane]:
    programs = link_programs(results / "programs", kelson)
    profile = {"schedulerName": SCHEDULER, "plugins": {"multiPoint": {"enabled": [{"name": "Queues"}]}}}
    configuration = {
        "apiVersion": "kubescheduler.config.k8s.io/v1",
        "kind": "KubeSchedulerConfiguration",
        "clientConnection": {"kubeconfig": str(programs / "kubeconfig"), "qps": 10000, "burst": 10000},
        "leaderElection": {"leaderElect": False},
        "profiles": [profile],
    }
    (programs / "scheduler.json").write_text(json.dumps(configuration))
    flags = ["--disable-admission-plugins=ServiceAccount,TaintNodesByCondition"]
    with (
        tempfile.TemporaryDirectory() as data,
        api_server_processes(programs, Path(data), flags, ["--unsafe-no-fsync=true"]) as server,
    ):
        connection = Connection(server.url, TOKEN)
        environment = {"KUBECONFIG": str(programs / "kubeconfig")}
        manifests = subprocess.check_output([kelson, "scheduler", "--print-crds"], text=True, env=environment)
        for document in manifests.split("\n---"):
            if "kind: CustomResourceDefinition" in document:
                path = "/apis/apiextensions.k8s.io/v1/customresourcedefinitions"
                connection.send("POST", path, document, "application/yaml")
        poll(lambda: connection.succeeds("GET", GROUPS), "the definitions")
        command = [str(programs / "kube-scheduler"), f"--config={programs}/scheduler.json", "--secure-port=0"]
        with running(command, programs / "kube-scheduler.log") as scheduler:
            yield ControlPlane(connection, [server.store.pid, server.server.pid, scheduler.pid])


def cpu_for_ended_pod(options: argparse.Namespace, waiting: int) -> float:
    """Single pods fill the cluster and end one at a time, so that gangs start now and then. Returns seconds."""
    gpus = NODES * NODE_GPUS
    with control_plane(options.kelson, options.results) as cluster:
        capacity = {"cpu": "96", "memory": "900Gi", "pods": "110", "nvidia.com/gpu": str(NODE_GPUS)}
        for index in range(NODES):
            cluster.create("/api/v1/nodes", f"gpu-{index}", status={"capacity": capacity})
        unlimited = {"quota": -1, "limit": -1, "overQuotaWeight": 1}
        shares = {"gpu": unlimited | {"quota": gpus // len(QUEUES)}, "cpu": unlimited, "memory": unlimited}
        for queue in QUEUES:
            fields = {"apiVersion": "scheduling.run.ai/v2", "kind": "Queue", "spec": {"resources": shares}}
            cluster.create("/apis/scheduling.run.ai/v2/queues", queue, **fields)
        for index in range(gpus):
            cluster.add_gang(f"single-{index}", QUEUES[index % len(QUEUES)], 1, 1)
        poll(lambda: len(cluster.bound_pods()) == gpus, "a full cluster")
        generator = random.Random(options.seed)
        for index in range(waiting):
            cluster.add_gang(f"gang-{index}", QUEUES[index % len(QUEUES)], *generator.choice(GANGS))
        poll(cluster.has_written_events, "the Events of the waiting gangs")
        poll(cluster.is_idle, "an idle control plane")

        spent = 0.0
        for _ in range(ENDED_PODS):
            # The list examines all pods, so it is not counted. Reclaim may have evicted single pods.
            bound = cluster.bound_pods()
            pod = generator.choice([pod for pod in bound if pod.startswith("single-")] or bound)
            before = cluster.cpu_seconds()
            cluster.connection.send("DELETE", f"{PODS}/{pod}")
            poll(cluster.is_idle, "an idle control plane")
            spent += cluster.cpu_seconds() - before
        if not any(pod.startswith("gang-") for pod in cluster.bound_pods()):
            sys.exit(f"no gang has started; see the logs in {options.results}")
        return spent / ENDED_PODS


def ended_pod(options: argparse.Namespace) -> list[bool]:
    small, large = (1000 * cpu_for_ended_pod(options, waiting) for waiting in (200, 2000))
    what = "CPU time of the control plane for a pod that ends, with 2,000 waiting gangs against 200"
    value = f"{large / small:.1f} times ({small:.1f} ms, {large:.1f} ms)"
    return [check_target(what, value, f"{MAX_ENDED_POD}", large / small <= MAX_ENDED_POD)]


BENCHMARKS: dict[str, Callable[[argparse.Namespace], list[bool]]] = {
    "total-time": total_time,
    "ended-pod": ended_pod,
    "backlog": backlog,
    "packing": packing,
}


def main() -> None:
    parser = path_parser(__doc__, "kelson", "results")
    parser.formatter_class = argparse.RawDescriptionHelpFormatter
    parser.add_argument("--only", nargs="+", choices=BENCHMARKS, help="by default all whose input is there")
    parser.add_argument("--trace", type=absolute, help="the folder with the CSV files of Alibaba's trace")
    parser.add_argument("--seed", type=int, default=1)
    parser.add_argument("--runs", type=int, default=5, help="of each replay whose CPU time counts")
    options = parser.parse_args()
    names = options.only or [name for name in BENCHMARKS if name != "packing" or options.trace]
    if "packing" in names and not options.trace:
        parser.error("packing needs --trace")
    if not is_isolated():
        restart_isolated()

    options.results.mkdir(parents=True, exist_ok=True)
    print(f"inputs and logs are in {options.results}", flush=True)
    results = [result for name in names for result in BENCHMARKS[name](options)]
    sys.exit(not all(results))


if __name__ == "__main__":
    main()
