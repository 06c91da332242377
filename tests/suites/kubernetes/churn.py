"""A million objects with names, labels and keys of their own come and go in `kelson dev`. Its memory stays flat."""

import base64
import json
import re
import statistics
import subprocess
import sys
import tempfile
import time
import urllib.request
from pathlib import Path
from typing import Any, NamedTuple

from lib.arguments import path_parser
from lib.checkout import REPOSITORY
from lib.control_plane import Connection, is_isolated, poll, restart_isolated, running
from lib.figures import check_target

URL = "https://127.0.0.1:6443"
STORE = "http://127.0.0.1:2379"
ROUND_OBJECTS = 10_000
# Revisions by which a watcher is behind. A round has more, and its history is kept for at least ten seconds.
LAG = 15_000
# The watch cache keeps five minutes of history. Until that is full, it holds more and more of the allocator's pages.
WARM_UP_SECONDS = 330
# Allowed growth of the resident memory from the first quarter of the rounds to the last. As a ratio, it would grow
# with the caches that the warm-up fills.
GROWTH_MIB = 32
CORE = "/api/v1/namespaces/default"
METADATA = {"name": "o-{unique}", "labels": {"churn": "", "l-{unique}": "v"}, "annotations": {"a-{unique}": "v"}}
CONTAINER = {"name": "c-{unique}", "image": "pause", "env": [{"name": "E_{unique}", "value": "{unique}"}]}
SCHEMA = {"openAPIV3Schema": {"type": "object", "x-kubernetes-preserve-unknown-fields": True}}
DEFINITION = {
    "metadata": {"name": "crates.example.com"},
    "spec": {
        "group": "example.com",
        "scope": "Namespaced",
        "names": {"kind": "Crate", "plural": "crates"},
        "versions": [{"name": "v1", "served": True, "storage": True, "schema": SCHEMA}],
    },
}


class Kind(NamedTuple):
    path: str
    percent: int
    body: dict[str, Any]


KINDS = [
    Kind(f"{CORE}/configmaps", 60, {"data": {"k-{unique}": "v"}}),
    Kind(
        "/apis/example.com/v1/namespaces/default/crates",
        30,
        {"apiVersion": "example.com/v1", "kind": "Crate", "spec": {"k{unique}": {"m{unique}": 1}}},
    ),
    Kind(f"{CORE}/pods", 10, {"spec": {"containers": [CONTAINER], "tolerations": [{"key": "t-{unique}"}]}}),
]


def administrator_token(kubectl: list[str]) -> str:
    def succeeds(*arguments: str) -> bool:
        return subprocess.run([*kubectl, *arguments], capture_output=True).returncode == 0

    poll(lambda: succeeds("get", "serviceaccount", "default"), "the cluster")
    binding = ["create", "clusterrolebinding", "churn", "--clusterrole=cluster-admin"]
    subprocess.run([*kubectl, *binding, "--serviceaccount=default:default"], check=True)
    return subprocess.check_output([*kubectl, "create", "token", "default", "--duration=24h"], text=True).strip()


def come_and_go(flood: Path, token: str, kind: Kind, count: int) -> None:
    body = json.dumps(kind.body | {"metadata": METADATA})
    command = [str(flood), f"-token={token}", f"-url={URL}{kind.path}", f"-body={body}", f"-limit={count}"]
    outcomes = json.loads(subprocess.check_output([*command, "-duration=10m"]))
    if outcomes != {"201": count}:
        sys.exit(f"not all objects of {kind.path} were created: {outcomes}")
    connection, selected = Connection(URL, token), f"{kind.path}?labelSelector=churn"
    connection.send("DELETE", f"{selected}&gracePeriodSeconds=0")
    poll(lambda: not json.loads(connection.send("GET", selected))["items"], f"the deletion of {kind.path}")
    # Events would stay for an hour.
    connection.send("DELETE", f"{CORE}/events")


def watch_from_behind() -> None:
    """The store's ring of events grows when a watcher misses it. Under load that can happen at any time, and would
    look like a leak. So each round of the warm-up has such a watcher."""
    zero = base64.b64encode(b"\0").decode()
    with urllib.request.urlopen(f"{STORE}/v3/kv/range", json.dumps({"key": zero}).encode(), timeout=60) as answer:
        revision = int(json.load(answer)["header"]["revision"])
    watch = {"create_request": {"key": zero, "range_end": zero, "start_revision": max(revision - LAG, 1)}}
    with urllib.request.urlopen(f"{STORE}/v3/watch", json.dumps(watch).encode(), timeout=60) as stream:
        # The first message confirms the watch. The second has events, or says that they are compacted.
        stream.readline()
        stream.readline()


def resident_mib(pid: int) -> int:
    return int(re.findall(r"RssAnon:\s+(\d+)", Path(f"/proc/{pid}/status").read_text())[0]) // 1024


def main() -> bool:
    parser = path_parser(__doc__, "kelson", "results")
    parser.add_argument("--kubectl", default="kubectl", help="default: the one on the path")
    parser.add_argument("--objects", type=int, default=1_000_000, help="number of objects after the warm-up")
    parser.add_argument("--warm-up", type=int, default=WARM_UP_SECONDS, help="seconds of the same load before them")
    options = parser.parse_args()
    rounds = options.objects // ROUND_OBJECTS
    if rounds < 4:
        parser.error(f"--objects must be at least {4 * ROUND_OBJECTS}")
    options.results.mkdir(parents=True, exist_ok=True)
    flood = options.results / "flood"
    if not is_isolated():
        subprocess.run(["go", "build", "-trimpath", "-o", flood, "./flood"], cwd=REPOSITORY / "tests/peers", check=True)
        restart_isolated()

    sizes: list[int] = []
    with tempfile.TemporaryDirectory() as folder:
        kubeconfig = f"--kubeconfig={folder}/kubeconfig"
        command = [options.kelson, "dev", f"--data-dir={folder}/data", kubeconfig, "--etcd-compaction-interval=10s"]
        with running(command, options.results / "kelson.log") as kelson:
            token = administrator_token([options.kubectl, kubeconfig])
            connection = Connection(URL, token)
            definitions = "/apis/apiextensions.k8s.io/v1/customresourcedefinitions"
            poll(lambda: connection.succeeds("POST", definitions, DEFINITION), "the rights of the user")
            poll(lambda: all(connection.succeeds("GET", kind.path) for kind in KINDS), "the custom resource")
            warm = time.monotonic() + options.warm_up
            while len(sizes) < rounds:
                is_warm = time.monotonic() >= warm
                for kind in KINDS:
                    come_and_go(flood, token, kind, ROUND_OBJECTS * kind.percent // 100)
                size = resident_mib(kelson.pid)
                if is_warm:
                    sizes.append(size)
                else:
                    watch_from_behind()
                print(f"round {len(sizes)} of {rounds}" if is_warm else "warm-up", f"{size} MiB", sep=": ", flush=True)

    quarter = rounds // 4
    early, late = statistics.median_low(sizes[:quarter]), statistics.median_low(sizes[-quarter:])
    what = f"memory after {options.objects:,} objects with unique keys"
    return check_target(what, f"{late} MiB, from {early}", f"at most {GROWTH_MIB} MiB more", late - early <= GROWTH_MIB)


if __name__ == "__main__":
    sys.exit(not main())
