"""Many running and sleeping clusters of the free tier, each with one simulated node. Writes benchmark.json."""

import contextlib
import json
import os
import re
import statistics
import time
from collections import Counter
from concurrent.futures import ThreadPoolExecutor
from pathlib import Path
from typing import Any

from hosted.api import run
from hosted.hosts import NODES, start_upstream
from hosted.lab import control, processes_of
from hosted.site import APPS, CORE, NAMESPACE, Site, Tenant
from lib.figures import check_target, report_goal, report_table

CREATE_SECONDS, WAKE_SECONDS, MEMORY_SHARE = 10, 5, 1 / 5
# Pss divides a program's pages among the processes that share them, Rss counts them for each, and Anonymous for none.
MEASURES = ("Pss", "Rss", "Anonymous")
IDLE_SECONDS = 30
DISK_SAMPLE = 10
COLLECTIONS = [
    *(f"{CORE}/{plural}" for plural in ("pods", "secrets", "configmaps", "services", "persistentvolumeclaims")),
    *(f"{APPS}/{plural}" for plural in ("statefulsets", "controllerrevisions")),
    f"/apis/networking.k8s.io/v1/namespaces/{NAMESPACE}/networkpolicies",
    f"/apis/coordination.k8s.io/v1/namespaces/{NAMESPACE}/leases",
]


def fill(site: Site, kind: str, count: int) -> list[Tenant]:
    def add(number: int) -> Tenant:
        cluster = site.create(f"{kind}-{number}")
        cluster.write("kept")
        if kind == "sleeping":
            cluster.kelson("sleep")
        return cluster

    began = time.monotonic()
    clusters = []
    # The first error cancels the creations that have not begun.
    with ThreadPoolExecutor(site.options.jobs) as pool:
        for cluster in pool.map(add, range(count)):
            clusters.append(cluster)
            if len(clusters) % 10 == 0 or len(clusters) == count:
                print(f"{len(clusters)} of {count} {kind} clusters after {time.monotonic() - began:.0f} s", flush=True)
    return clusters


def memory_mib(process: int) -> dict[str, float]:
    sizes = dict(re.findall(r"^(\w+): +(\d+) kB", Path(f"/proc/{process}/smaps_rollup").read_text(), re.MULTILINE))
    return {measure: int(sizes[measure]) / 1024 for measure in MEASURES}


def cpu_seconds(processes: list[int]) -> float:
    stats = [Path(f"/proc/{process}/stat").read_text().rpartition(")")[2].split() for process in processes]
    return sum(int(fields[11]) + int(fields[12]) for fields in stats) / os.sysconf("SC_CLK_TCK")


def idle_use(site: Site, running: list[Tenant]) -> dict[str, dict[str, float]]:
    """Returns MiB and millicores for each subject. Those of clusters and routers are the means of their pods."""
    with contextlib.ExitStack() as stack:
        _, upstream = start_upstream(stack, site.options.programs, site.scratch, site.options.results / "reference")
        print(f"all programs idle for {site.options.settle + IDLE_SECONDS} s", flush=True)
        time.sleep(site.options.settle)

        members = [process for cluster in running for process in processes_of(cluster.members()[0])]
        routers = site.pods("router").values()
        subjects = {
            "upstream": ([process.pid for process in upstream], 1),
            "cluster": (members, len(running)),
            "leader of the region": (processes_of(site.leader()), 1),
            "router": ([process for pod in routers for process in processes_of(pod)], len(routers)),
        }
        for role in ("cloud-member", "cloud-control-plane", "cloud-nodes"):
            part = [process for process in members if role in Path(f"/proc/{process}/cmdline").read_text()]
            subjects[f"{role} of a cluster"] = (part, len(running))

        before = {name: cpu_seconds(processes) for name, (processes, _) in subjects.items()}
        time.sleep(IDLE_SECONDS)
        spent = {name: cpu_seconds(processes) - before[name] for name, (processes, _) in subjects.items()}
        use = {}
        for name, (processes, count) in subjects.items():
            sizes = list(map(memory_mib, processes))
            use[name] = {measure: round(sum(size[measure] for size in sizes) / count, 1) for measure in MEASURES}
            use[name]["millicores"] = round(1000 * spent[name] / IDLE_SECONDS / count, 1)
        return use


def host_objects(site: Site) -> Counter[str]:
    totals: Counter[str] = Counter()
    lists = {Path(path).name: list(site.host.impatient(120).items(path).values()) for path in COLLECTIONS}
    volumes = site.host.items("/api/v1/persistentvolumes").values()
    lists["persistentvolumes"] = [volume for volume in volumes if "claimRef" in volume["spec"]]
    for plural, objects in lists.items():
        totals[plural] = len(objects)
        totals["bytes of JSON"] += len(json.dumps(objects, separators=(",", ":")))
    return totals


def disk_mib(site: Site, clusters: list[Tenant]) -> float:
    folders = [site.volume(f"data-cluster-{cluster.uid}-0") for cluster in clusters[:DISK_SAMPLE]]
    return round(statistics.mean(int(run("du", "-sk", folder).split()[0]) for folder in folders) / 1024, 1)


def time_creation(site: Site, number: int) -> float:
    """From the start of the command to the first write, with a Ready node."""
    began = time.monotonic()
    cluster = site.create(f"new-{number}")
    cluster.write("first")
    seconds = time.monotonic() - began
    assert cluster.ready_nodes()
    cluster.kelson("delete")
    cluster.wait_for_members(0)
    return round(seconds, 2)


def time_wake(cluster: Tenant) -> float:
    """From the connection to a cluster without a pod to the response."""
    assert not cluster.members()
    began = time.monotonic()
    cluster.expect("kept")
    seconds = time.monotonic() - began
    cluster.kelson("sleep")
    cluster.wait_for_members(0)
    return round(seconds, 2)


def benchmark(site: Site) -> None:
    options = site.options
    figures: dict[str, Any] = {"host": control().host_kind(), "cpus": os.cpu_count()}

    def record(name: str, value: Any) -> Any:
        figures[name] = value
        print(f"{name}: {json.dumps(value)}", flush=True)
        (options.results / "benchmark.json").write_text(json.dumps(figures, indent=2))
        return value

    def add(kind: str, count: int) -> list[Tenant]:
        before = host_objects(site)
        clusters = fill(site, kind, count)
        for cluster in clusters:
            cluster.wait_for_members(int(kind == "running"))
        added = host_objects(site) - before
        record(f"{kind} clusters", count)
        record(f"host objects of a {kind} cluster", {name: round(total / count, 2) for name, total in added.items()})
        record(f"MiB on the volume of a {kind} cluster", disk_mib(site, clusters))
        return clusters

    control().provide_volumes((options.running + options.sleeping) // len(NODES) + options.running + options.runs)
    sleeping = add("sleeping", options.sleeping)
    running = add("running", options.running)
    creations = record("seconds of a creation", [time_creation(site, number) for number in range(options.runs)])
    wakes = record("seconds of a wake", list(map(time_wake, sleeping[: options.runs])))
    use = record("idle use", idle_use(site, running))
    shares = {measure: use["cluster"][measure] / use["upstream"][measure] for measure in MEASURES}
    record("share of upstream's memory", {measure: round(share, 3) for measure, share in shares.items()})

    for cluster in running:
        cluster.expect("kept")
    assert not any(cluster.members() for cluster in sleeping), "a cluster has woken without a connection"
    rows = [[name, *map(str, values.values())] for name, values in use.items()]
    report_table(["when idle", *(f"{measure}, MiB" for measure in MEASURES), "millicores"], rows)
    creation, wake, share = statistics.median(creations), statistics.median(wakes), shares["Pss"]
    report_goal("median creation", f"{creation:.1f} s", f"{CREATE_SECONDS} s", creation <= CREATE_SECONDS)
    report_goal("median wake", f"{wake:.1f} s", f"{WAKE_SECONDS} s", wake <= WAKE_SECONDS)
    is_small = check_target("a cluster's share of upstream's Pss", f"{share:.0%}", "a fifth", share <= MEMORY_SHARE)
    assert is_small, "a cluster takes too much memory"
