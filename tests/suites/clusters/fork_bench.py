"""Measures the time of a fork and of a wake, and the memory of many clusters. Fails if a figure misses its target.

The targets hold for the default sizes and an optimised build. Each part has a region of its own.
"""

import argparse
import contextlib
import hashlib
import os
import statistics
import sys
import tempfile
import time
from collections.abc import Callable
from concurrent.futures import ThreadPoolExecutor
from pathlib import Path
from typing import Any, NamedTuple

from clusters.fork_region import Refused, Region, Server, started_region
from lib.control_plane import is_isolated, restart_isolated
from lib.figures import check_target

FORK_SECONDS = 2.0
WAKE_SECONDS = 1.0
MEMORY_MIB = 8192
MAPS = "/api/v1/namespaces/default/configmaps"
PODS = "/api/v1/namespaces/default/pods"
WRITERS = 8
CREATORS = 4
NODES = 3
# One object in this many is a pod, which controllers and scheduler load. The others are ConfigMaps of 1 KiB.
POD_SHARE = 10
POLL_SECONDS = 0.01
GIVE_UP_SECONDS = 300
# Time over which the CPU use of idle clusters is measured.
IDLE_SECONDS = 10


class Timing(NamedTuple):
    """Seconds of one run. `cpu` is that of the region and of all its clusters."""

    wall: float
    cpu: float


def parse_arguments() -> argparse.Namespace:
    parser = argparse.ArgumentParser(description=__doc__)
    parser.add_argument("kelson", type=Path)
    parser.add_argument("--only", choices=PARTS, action="append", help="a part to run; by default all")
    parser.add_argument("--objects", type=int, default=100_000, help="objects of the cluster that is forked")
    parser.add_argument("--sleeping", type=int, default=1000, help="sleeping clusters")
    parser.add_argument("--running", type=int, default=50, help="running clusters")
    parser.add_argument("--runs", type=int, default=5, help="forks and wakes that are timed")
    parser.add_argument("--settle", type=float, default=70, help="seconds before the memory is read")
    parser.add_argument("--folder", type=Path, help="where the region's data goes: a disk, not a tmpfs")
    options = parser.parse_args()
    if min(options.objects, options.sleeping, options.runs) < 1:
        parser.error("--objects, --sleeping and --runs must be at least 1")
    return options


def wait(region: Region, method: str, path: str, is_done: Callable[[Any], bool], pause: float) -> None:
    """Repeats a request on one connection, so that the waiting costs little CPU. A conflict is no result."""
    deadline = time.monotonic() + GIVE_UP_SECONDS
    with contextlib.closing(region.api.connect()) as connection:
        while time.monotonic() < deadline:
            try:
                if is_done(region.api.send(connection, method, region.path(path))):
                    return
            except Refused as refused:
                if refused.status != 409:
                    raise
            time.sleep(pause)
    raise TimeoutError(path)


def settled(region: Region, name: str) -> None:
    wait(region, "GET", name, lambda found: found["properties"]["provisioningState"] == "Succeeded", 10 * POLL_SECONDS)


def create(region: Region, name: str, tier: str = "Free") -> None:
    region.api.call("PUT", f"{region.subscription}/resourceGroups/default", {"location": "eastus"})
    # The cores of 3,150 VMs must fit into the default quota.
    pool = {"name": "system", "count": NODES, "vmSize": "Standard_D2s_v5"}
    region.call("PUT", name, {"sku": {"name": "Base", "tier": tier}, "properties": {"agentPoolProfiles": [pool]}})
    settled(region, name)


def fill(cluster: Server, count: int) -> None:
    """The order of the names is not that of the writes, as with generated names, so a list reads all over the store."""

    def write(first: int) -> None:
        with contextlib.closing(cluster.connect()) as connection:
            for number in range(first, count, WRITERS):
                text = hashlib.shake_128(str(number).encode()).hexdigest(512)
                metadata = {"name": f"object-{text[:16]}", "labels": {"group": str(number % 100)}}
                if number % POD_SHARE == 0:
                    # The gate keeps pods pending, so that their number does not depend on the nodes.
                    spec = {"containers": [{"name": "web", "image": "nginx"}], "schedulingGates": [{"name": "bench"}]}
                    cluster.send(connection, "POST", PODS, {"metadata": metadata, "spec": spec})
                else:
                    cluster.send(connection, "POST", MAPS, {"metadata": metadata, "data": {"text": text}})

    with ThreadPoolExecutor(WRITERS) as writers:
        list(writers.map(write, range(WRITERS)))


def cpu_seconds(processes: list[int]) -> float:
    """Includes their children that have ended."""
    fields = (Path(f"/proc/{pid}/stat").read_text().rpartition(")")[2].split()[11:15] for pid in processes)
    return sum(int(ticks) for times in fields for ticks in times) / os.sysconf("SC_CLK_TCK")


def timed(region: Region, work: Callable[[], object]) -> Timing:
    cpu = cpu_seconds([region.process.pid, *region.children()])
    begun = time.monotonic()
    work()
    wall = time.monotonic() - begun
    return Timing(wall, cpu_seconds([region.process.pid, *region.children()]) - cpu)


def report_times(what: str, times: list[Timing], target: float) -> bool:
    walls, cpu = [one.wall for one in times], statistics.median(one.cpu for one in times)
    value = f"median {statistics.median(walls):.2f} s, longest {max(walls):.2f} s of {len(walls)}; {cpu:.2f} s of CPU"
    return check_target(what, value, f"{target:g} s", max(walls) <= target)


def time_fork(region: Region, count: int) -> Timing:
    """From the request for a fork until that has returned its credentials and two lists, and has taken a write."""
    pods = len(range(0, count, POD_SHARE))

    def fork() -> None:
        region.call("POST", "large/fork", {"name": "copy"})
        wait(region, "POST", "copy/listClusterAdminCredential", bool, POLL_SECONDS)
        cluster = region.client("copy")
        # The namespace also has the ConfigMap with the cluster's certificate.
        for path, expected in ((PODS, pods), (MAPS, count - pods + 1)):
            page = cluster.call("GET", f"{path}?limit=1")
            assert 1 + page["metadata"].get("remainingItemCount", 0) == expected, page["metadata"]
        cluster.call("POST", MAPS, {"metadata": {"name": "own"}})

    timing = timed(region, fork)
    settled(region, "copy")
    region.run("delete", "copy")
    return timing


def measure_fork(region: Region, options: argparse.Namespace) -> bool:
    create(region, "large")
    fill(region.client("large"), options.objects)
    times = [time_fork(region, options.objects) for _ in range(options.runs)]
    return report_times(f"fork of {options.objects} objects", times, FORK_SECONDS)


def time_wake(region: Region, name: str) -> Timing:
    """From the connection to a sleeping cluster until it has listed its nodes."""
    region.call("POST", f"{name}/sleep")
    cluster = region.client(name)
    timing = timed(region, lambda: cluster.call("GET", "/api/v1/nodes"))
    # This returns when its nodes run, too.
    region.call("POST", f"{name}/wake")
    return timing


def measure_wake(region: Region, options: argparse.Namespace) -> bool:
    results = []
    for tier in ("Free", "Standard"):
        create(region, tier.lower(), tier)
        times = [time_wake(region, tier.lower()) for _ in range(options.runs)]
        results.append(report_times(f"wake in the tier {tier}", times, WAKE_SECONDS))
        region.run("delete", tier.lower())
    return all(results)


def memory_mib(processes: list[int]) -> float:
    """The proportional set size, which counts the pages of the program once."""
    lines = (line for pid in processes for line in Path(f"/proc/{pid}/smaps_rollup").read_text().splitlines())
    return sum(int(line.split()[1]) for line in lines if line.startswith("Pss:")) / 1024


def disk_mib(folder: Path) -> float:
    """Counts a file with several links once."""
    blocks = {status.st_ino: status.st_blocks for status in map(Path.lstat, folder.rglob("*"))}
    return sum(blocks.values()) / 2048


def measure_memory(region: Region, options: argparse.Namespace) -> bool:
    def add(number: int) -> None:
        create(region, f"c{number}")
        if number < options.sleeping:
            region.call("POST", f"c{number}/sleep")

    def add_all(numbers: range) -> None:
        with ThreadPoolExecutor(CREATORS) as creators:
            for first in range(0, len(numbers), 100):
                region.log_in()
                list(creators.map(add, numbers[first : first + 100]))
                print(f"{min(numbers[first] + 100, numbers.stop)} clusters", file=sys.stderr, flush=True)

    pid = region.process.pid
    add_all(range(options.sleeping))
    assert not region.children(), "a sleeping cluster has no process"
    idle = timed(region, lambda: time.sleep(IDLE_SECONDS))
    disk, descriptors = disk_mib(region.folder / "cloud/clusters"), len(os.listdir(f"/proc/{pid}/fd"))
    print(
        f"{options.sleeping} sleeping clusters: {memory_mib([pid]):.0f} MiB, {descriptors} descriptors, "
        f"{idle.cpu / idle.wall:.1%} of a core, {disk / options.sleeping:.2f} MiB of disk each",
        flush=True,
    )
    times = [time_wake(region, "c0") for _ in range(options.runs)]
    wakes_in_time = report_times(f"wake of one of {options.sleeping} clusters", times, WAKE_SECONDS)
    region.call("POST", "c0/sleep")
    add_all(range(options.sleeping, options.sleeping + options.running))
    time.sleep(options.settle)
    idle, children = timed(region, lambda: time.sleep(IDLE_SECONDS)), region.children()
    assert len(children) == 2 * options.running, f"{len(children)} processes"
    own, clusters = memory_mib([pid]), memory_mib(children)
    what = f"{options.sleeping} sleeping and {options.running} running clusters"
    parts = f"region {own:.0f}, each running cluster {clusters / max(options.running, 1):.0f}"
    value = f"{own + clusters:.0f} MiB ({parts}), {idle.cpu / idle.wall:.1%} of a core"
    return check_target(what, value, f"{MEMORY_MIB} MiB", own + clusters <= MEMORY_MIB) and wakes_in_time


PARTS = {"fork": measure_fork, "wake": measure_wake, "memory": measure_memory}


def main() -> bool:
    options = parse_arguments()
    if not is_isolated():
        restart_isolated()
    results = []
    for part in options.only or PARTS:
        with (
            tempfile.TemporaryDirectory(dir=options.folder) as folder,
            started_region(options.kelson, Path(folder)) as region,
        ):
            results.append(PARTS[part](region, options))
    return all(results)


if __name__ == "__main__":
    sys.exit(not main())
