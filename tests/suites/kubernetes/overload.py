"""One user sends ten times what the API server can handle. Leases and other users keep a p99 under 1 s."""

import json
import math
import os
import re
import subprocess
import sys
import time
from concurrent.futures import ThreadPoolExecutor
from pathlib import Path
from typing import Any, NamedTuple

from lib.arguments import path_parser
from lib.checkout import REPOSITORY
from lib.control_plane import TOKEN, Connection, api_server, is_isolated, link_programs, poll, restart_isolated
from lib.figures import check_target
from lib.outcomes import checked

FACTOR = 10
P99_SECONDS = 1.0
# Allowed growth of the API server's resident memory. Waiting requests are bounded by the queues of one flow.
GROWTH_MIB = 256
PROBES_PER_SECOND = 10
CONFIG_MAPS = "/api/v1/namespaces/default/configmaps"
LEASES = "/apis/coordination.k8s.io/v1/namespaces/kube-node-lease/leases"
USERS = f"{TOKEN},admin,1,system:masters\nflood,flood,2\nother,other,3\nnode,system:node:worker,4,system:nodes\n"
DATA = {f"key-{index}": "value" for index in range(50)}
LARGE = {"metadata": {"generateName": "large-"}, "data": {f"key-{index}": "value" for index in range(2000)}}
# Requests whose cost is CPU time: the flags of the program `flood`.
FLOODS = {
    "lists": [f"-url={{url}}{CONFIG_MAPS}?labelSelector=!probe"],
    "writes": [f"-url={{url}}{CONFIG_MAPS}?dryRun=All", f"-body={json.dumps(LARGE)}"],
}


class Probe(NamedTuple):
    token: str
    method: str
    path: str


PROBES = {
    "lease of a node": Probe("node", "PATCH", f"{LEASES}/worker"),
    "read of another user": Probe("other", "GET", f"{CONFIG_MAPS}/probe"),
    "write of another user": Probe("other", "PATCH", f"{CONFIG_MAPS}/probe"),
}


def prepare(url: str) -> None:
    admin, roles = Connection(url, TOKEN), "/apis/rbac.authorization.k8s.io/v1/clusterrole"
    rules = [{"apiGroups": [""], "resources": ["configmaps"], "verbs": ["*"]}]
    subjects = [{"kind": "User", "name": name} for name in ("flood", "other")]
    named = {"metadata": {"name": "tenant"}}
    role = {"kind": "ClusterRole", "name": "tenant"}
    objects: list[tuple[str, Any]] = [(f"{roles}s", named | {"rules": rules})]
    objects += [(f"{roles}bindings", named | {"subjects": subjects, "roleRef": role})]
    objects += [(CONFIG_MAPS, {"metadata": {"name": f"map-{index}"}, "data": DATA}) for index in range(300)]
    objects += [(CONFIG_MAPS, {"metadata": {"name": "probe", "labels": {"probe": ""}}})]
    objects += [(LEASES, {"metadata": {"name": "worker"}})]
    for path, body in objects:
        if not admin.succeeds("POST", path, body):
            sys.exit(f"cannot create an object at {path}")
    poll(lambda: Connection(url, "other").succeeds("GET", f"{CONFIG_MAPS}/probe"), "the rights of the users")


def latencies(url: str, probe: Probe, seconds: float) -> list[float]:
    """Sends requests on a schedule. A latency counts from the planned start; that of a failure is infinite."""
    connections = [Connection(url, probe.token) for _ in range(PROBES_PER_SECOND)]
    began = time.monotonic()

    def on_connection(first: int) -> list[float]:
        found = []
        for index in range(first, int(seconds * PROBES_PER_SECOND), len(connections)):
            planned = began + index / PROBES_PER_SECOND
            time.sleep(max(0, planned - time.monotonic()))
            change = {"metadata": {"annotations": {"count": str(index)}}} if probe.method == "PATCH" else None
            succeeded = connections[first].succeeds(probe.method, probe.path, change)
            found.append(time.monotonic() - planned if succeeded else math.inf)
        return found

    with ThreadPoolExecutor(len(connections)) as pool:
        return sorted(value for found in pool.map(on_connection, range(len(connections))) for value in found)


def server_memory(field: str) -> int:
    """Returns a field of the API server's /proc/PID/status in MiB. The PID namespace has only this test's."""
    for process in Path("/proc").glob("[0-9]*"):
        if (process / "comm").read_text() == "kube-apiserver\n":
            return int(re.findall(rf"{field}:\s+(\d+)", (process / "status").read_text())[0]) // 1024
    sys.exit("the API server has ended")


def overload(kind: str, url: str, flood: list[str], seconds: float) -> bool:
    measured = json.loads(subprocess.check_output([*flood, "-duration=2s"]))
    capacity = (measured.get("200", 0) + measured.get("201", 0)) / 2
    if not capacity:
        sys.exit(f"no request succeeded without overload: {measured}")
    before = server_memory("VmRSS")
    command = [*flood, f"-rate={FACTOR * capacity}", f"-duration={seconds}s"]
    with subprocess.Popen(command, stdout=subprocess.PIPE) as process, ThreadPoolExecutor() as pool:
        found = dict(zip(PROBES, pool.map(lambda probe: latencies(url, probe, seconds), PROBES.values()), strict=True))
        outcomes = json.loads(process.communicate()[0])
    peak, sent = server_memory("VmHWM"), sum(outcomes.values()) / seconds
    checks = [checked(f"capacity {capacity:.0f}/s, sent {sent:.0f}/s: {outcomes}", sent >= 0.9 * FACTOR * capacity)]
    for name, values in found.items():
        p99 = values[math.ceil(0.99 * len(values)) - 1]
        value = f"median {values[len(values) // 2]:.3f} s, p99 {p99:.3f} s"
        checks.append(check_target(f"under {kind}: {name}", value, f"{P99_SECONDS:g} s", p99 < P99_SECONDS))
    growth = peak - before
    what = f"under {kind}: growth of the memory"
    return check_target(what, f"{growth} MiB", f"{GROWTH_MIB} MiB", growth < GROWTH_MIB) and all(checks)


def main() -> bool:
    parser = path_parser(__doc__, "kelson", "results")
    parser.add_argument("--real", type=Path, help="folder with etcd and kube-apiserver, to run in place of Kelson")
    parser.add_argument("--seconds", type=float, default=8, help="duration of each flood")
    parser.add_argument("--only", default="", help="pattern of the floods to run")
    parser.add_argument("--flag", action="append", default=[], help="further flag of the API server")
    options = parser.parse_args()
    programs, flood = link_programs(options.results, options.kelson, options.real), options.results / "flood"
    if not is_isolated():
        subprocess.run(["go", "build", "-trimpath", "-o", flood, "./flood"], cwd=REPOSITORY / "tests/peers", check=True)
        restart_isolated()
    # The generator shares the cores. With frequent garbage collection it would measure a lower capacity.
    if not options.real:
        os.environ.setdefault("GOGC", "800")
    (programs / "tokens").write_text(USERS)
    flags = [f"--token-auth-file={programs}/tokens", "--authorization-mode=Node,RBAC", *options.flag]
    passed = True
    for name in filter(re.compile(options.only).search, FLOODS):
        print(f"a flood of {name}", flush=True)
        with api_server(programs, flags) as url:
            prepare(url)
            arguments = [argument.replace("{url}", url) for argument in FLOODS[name]]
            passed &= overload(name, url, [str(flood), "-token=flood", *arguments], options.seconds)
    return passed


if __name__ == "__main__":
    sys.exit(not main())
