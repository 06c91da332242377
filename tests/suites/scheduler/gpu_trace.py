"""Sends Alibaba's GPU trace of 2023 to `kelson dev`, and measures the CPU time of that whole process for each pod.

Each GPU is a device with a shared capacity, and each pod with GPUs has a claim of its own. No agent runs the pods.
The time includes the creation of pods and claims, and ends when each pod is bound or reported as unschedulable.
"""

import argparse
import base64
import csv
import http.client
import json
import os
import random
import re
import ssl
import sys
import tempfile
import threading
import time
from collections import Counter
from concurrent.futures import ThreadPoolExecutor
from pathlib import Path
from typing import Any

from lib.control_plane import Connection, is_isolated, poll, restart_isolated, running
from lib.figures import report_figure
from lib.outcomes import report_totals

ADDRESS = "127.0.0.1:6443"
DEVICES = "/apis/resource.k8s.io/v1"
CLAIMS = f"{DEVICES}/namespaces/default/resourceclaims"
PODS = "/api/v1/namespaces/default/pods"
DRIVER = "gpu.example.com"
GPU_MILLIS = 1000
# Requested GPUs, as a share of the cluster's.
LOAD = 1.3

Row = dict[str, str]
Creation = tuple[str, Any]


def millis(pod: Row) -> int:
    return int(pod["num_gpu"]) * int(pod["gpu_milli"])


def sample(pods: list[Row], capacity: int, seed: int) -> list[Row]:
    """Shuffles the pods, and adds random ones up to LOAD."""
    generator = random.Random(seed)
    chosen = generator.sample(pods, len(pods))
    requested = sum(map(millis, chosen))
    while requested < LOAD * capacity:
        chosen.append(generator.choice(pods))
        requested += millis(chosen[-1])
    return chosen


def resources(row: Row) -> dict[str, str]:
    return {"cpu": f"{row['cpu_milli']}m", "memory": f"{row['memory_mib']}Mi"}


def node_objects(node: Row) -> list[Creation]:
    name, capacity = node["sn"], resources(node) | {"pods": "110"}
    status = {"capacity": capacity, "conditions": [{"type": "Ready", "status": "True"}]}
    shared = {"allowMultipleAllocations": True, "capacity": {"millis": {"value": str(GPU_MILLIS)}}}
    devices = [{"name": f"gpu-{index}", **shared} for index in range(int(node["gpu"]))]
    spec = {"driver": DRIVER, "nodeName": name, "pool": {"name": name, "resourceSliceCount": 1}, "devices": devices}
    named = {"metadata": {"name": name}}
    return [("/api/v1/nodes", {**named, "status": status}), (f"{DEVICES}/resourceslices", {**named, "spec": spec})]


def pod_objects(name: str, pod: Row) -> list[Creation]:
    named = {"metadata": {"name": name}}
    container: dict[str, Any] = {"name": "task", "image": "task", "resources": {"requests": resources(pod)}}
    if not millis(pod):
        return [(PODS, {**named, "spec": {"containers": [container]}})]
    container["resources"]["claims"] = [{"name": "gpu"}]
    gpus = {
        "deviceClassName": DRIVER,
        "count": int(pod["num_gpu"]),
        "capacity": {"requests": {"millis": pod["gpu_milli"]}},
    }
    claim = {"devices": {"requests": [{"name": "gpu", "exactly": gpus}]}}
    spec = {"containers": [container], "resourceClaims": [{"name": "gpu", "resourceClaimName": name}]}
    return [(CLAIMS, {**named, "spec": claim}), (PODS, {**named, "spec": spec})]


class Client(threading.local):
    """The administrator of a kubeconfig, with one connection for each thread."""

    def __init__(self, context: ssl.SSLContext) -> None:
        self.connection = Connection(ADDRESS, "")
        self.connection.http = http.client.HTTPSConnection(ADDRESS, context=context, timeout=60)

    def create(self, objects: list[Creation]) -> None:
        for path, body in objects:
            self.connection.send("POST", path, body)

    def items(self, path: str) -> Any:
        return json.loads(self.connection.send("GET", path))["items"]


def tls_context(kubeconfig: Path) -> ssl.SSLContext:
    parts = {
        name: base64.b64decode(data)
        for name, data in re.findall(r"([a-z-]+)-data\W+([\w+/=]+)", kubeconfig.read_text())
    }
    identity = kubeconfig.with_name("identity.pem")
    identity.write_bytes(parts["client-certificate"] + parts["client-key"])
    context = ssl.SSLContext(ssl.PROTOCOL_TLS_CLIENT)
    context.load_verify_locations(cadata=parts["certificate-authority"].decode())
    context.load_cert_chain(identity)
    return context


def cpu_seconds(pid: int) -> float:
    fields = Path(f"/proc/{pid}/stat").read_text().rsplit(")", 1)[1].split()
    return (int(fields[11]) + int(fields[12])) / os.sysconf("SC_CLK_TCK")


def is_idle(pid: int) -> bool:
    before = cpu_seconds(pid)
    time.sleep(0.2)
    return cpu_seconds(pid) - before < 0.025


def allocated_millis(claims: Any) -> int:
    used: Counter[tuple[str, str]] = Counter()
    for claim in claims:
        for result in claim["status"].get("allocation", {}).get("devices", {}).get("results", []):
            used[result["pool"], result["device"]] += int(result["consumedCapacity"]["millis"].replace("k", "000"))
    if max(used.values()) > GPU_MILLIS:
        sys.exit(f"a GPU is over-committed: {used.most_common(1)}")
    return used.total()


def measure(client: Client, pid: int, options: argparse.Namespace) -> None:
    nodes, trace = (list(csv.DictReader(file.read_text().splitlines())) for file in (options.nodes, options.pods))
    capacity = GPU_MILLIS * sum(int(node["gpu"]) for node in nodes)
    pods = {f"pod-{index}": pod for index, pod in enumerate(sample(trace, capacity, options.seed))}
    selectors = [{"cel": {"expression": f"device.driver == '{DRIVER}'"}}]
    client.create([(f"{DEVICES}/deviceclasses", {"metadata": {"name": DRIVER}, "spec": {"selectors": selectors}})])
    with ThreadPoolExecutor(options.clients) as pool:
        print(f"creating {len(nodes)} nodes", flush=True)
        list(pool.map(client.create, map(node_objects, nodes)))
        poll(lambda: not any(node["spec"].get("taints") for node in client.items("/api/v1/nodes")), "ready nodes")
        print(f"creating {len(pods)} pods", flush=True)
        began, before = time.monotonic(), cpu_seconds(pid)
        list(pool.map(client.create, map(pod_objects, pods, pods.values(), strict=True)))
    # Repeated lists would add to the CPU time.
    poll(lambda: is_idle(pid), "an idle server")
    # The server may have closed this thread's idle connection. The next request opens another.
    client.connection.http.close()
    unbound = f"{PODS}?fieldSelector=spec.nodeName%3D"
    poll(lambda: all(pod["status"].get("conditions") for pod in client.items(unbound)), "a decision for each pod")
    seconds, cpu = time.monotonic() - began, cpu_seconds(pid) - before

    pending = {pod["metadata"]["name"] for pod in client.items(unbound)}
    large = {name for name, pod in pods.items() if pod["num_gpu"] == "8"}
    report_figure("pods bound", f"{len(pods) - len(pending)} of {len(pods)} in {seconds:.1f} s")
    report_figure("those with 8 GPUs", f"{len(large - pending)} of {len(large)}")
    report_figure("GPUs allocated", f"{100 * allocated_millis(client.items(CLAIMS)) / capacity:.1f} %")
    report_figure("CPU for each pod", f"{1000 * cpu / len(pods):.2f} ms")
    report_totals(passed=1)


def main() -> None:
    parser = argparse.ArgumentParser(description=__doc__, epilog="Further flags go to `kelson dev`.")
    parser.add_argument("kelson", type=Path, help="an optimised build")
    parser.add_argument("nodes", type=Path, help="openb_node_list_gpu_node.csv")
    parser.add_argument("pods", type=Path, help="openb_pod_list_default.csv")
    parser.add_argument("--seed", type=int, default=1)
    parser.add_argument("--clients", type=int, default=64, help="requests in flight")
    options, flags = parser.parse_known_args()
    if not is_isolated():
        restart_isolated()
    with tempfile.TemporaryDirectory() as folder:
        kubeconfig, log = Path(folder, "kubeconfig"), Path(folder, "log")
        command = [options.kelson, "dev", "--nodes=0", f"--data-dir={folder}/data", f"--kubeconfig={kubeconfig}"]
        with running([*command, f"--api-listen={ADDRESS}", *flags], log) as server:
            poll(lambda: kubeconfig.exists() or server.poll() is not None, "the cluster")
            if server.poll() is not None:
                sys.exit(log.read_text())
            measure(Client(tls_context(kubeconfig)), server.pid, options)


if __name__ == "__main__":
    main()
