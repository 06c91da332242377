"""The gangs of second_scheduler.py: workloads as KAI's manual has them, and the GPUs that they need."""

import json
import re
from dataclasses import dataclass
from pathlib import Path
from typing import Any

from scheduler.upstream_cluster import Cluster

SCHEDULER = "kai-scheduler"
QUEUE = "default-queue"
GPU = "nvidia.com/gpu"
# The names in KAI's examples.
TOPOLOGY = "cluster-topology"
RACK = "cloud.provider.com/topology-rack"


@dataclass(frozen=True)
class Gang:
    manifest: Any
    pods: int
    # GPUs of two nodes in different racks. With the first, only a part of the gang would fit.
    too_few: tuple[int, int]
    enough: tuple[int, int]
    # A label whose pods with one value must share a rack.
    segment_label: str = ""


def decoded(cluster: Cluster, text: str) -> Any:
    return json.loads(cluster.kubectl("create --dry-run=client --validate=false -o json -f -", text))


def example(cluster: Cluster, page: Path, name: str) -> Any:
    """Returns the object with a name from the YAML blocks of a page."""
    blocks = re.findall(r"^```yaml\n(.*?)^```", page.read_text(), re.MULTILINE | re.DOTALL)
    (block,) = [block for block in blocks if f"\n  name: {name}\n" in block]
    return decoded(cluster, block)


def ray_cluster(cluster: Cluster, kai: Path) -> Gang:
    """A head, and three workers with a GPU each."""
    return Gang(example(cluster, kai / "examples/ray/README.md", "raycluster-sample"), 4, (1, 1), (2, 1))


def ray_job(cluster: Cluster, kai: Path) -> Gang:
    """A head and two workers with a GPU each. It can start with one worker."""
    return Gang(decoded(cluster, (kai / "examples/ray/ray-job.yaml").read_text()), 3, (1, 0), (2, 1))


def leader_worker_set(cluster: Cluster, kai: Path) -> Gang:
    """Five pods in segments of three and two. The example leaves out the scheduler, the queue and the GPUs."""
    manifest = example(cluster, kai / "docs" / "topology/segments.md", "lws-segmented")
    manifest["metadata"]["labels"] = {"kai.scheduler/queue": QUEUE}
    for role in ("leaderTemplate", "workerTemplate"):
        spec = manifest["spec"]["leaderWorkerTemplate"][role]["spec"]
        spec["schedulerName"] = SCHEDULER
        spec["containers"][0]["resources"] = {"limits": {GPU: "1"}}
    return Gang(manifest, 5, (2, 2), (3, 3), "leaderworkerset.sigs.k8s.io/subgroup-index")


def job_set(name: str) -> Gang:
    """A driver, and two Jobs with two pods each. KAI's manual describes JobSets, but has no manifest of one."""

    def replicated(role: str, replicas: int, pods: int) -> Any:
        container = {"name": role, "image": "example.com/train:1", "resources": {"limits": {GPU: "1"}}}
        pod = {"spec": {"schedulerName": SCHEDULER, "restartPolicy": "Never", "containers": [container]}}
        job = {"spec": {"parallelism": pods, "completions": pods, "template": pod}}
        return {"name": role, "replicas": replicas, "template": job}

    manifest = {
        "apiVersion": "jobset.x-k8s.io/v1alpha2",
        "kind": "JobSet",
        "metadata": {"name": name, "labels": {"kai.scheduler/queue": QUEUE}},
        "spec": {"replicatedJobs": [replicated("driver", 1, 1), replicated("workers", 2, 2)]},
    }
    return Gang(manifest, 5, (2, 2), (3, 2))
