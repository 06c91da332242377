"""The real kube-apiserver moves under continuous writes from three members of etcd to three of Kelson, and back.

The steps are those of docs/tasks/migrate.md, on three machines with client certificates, for each release of etcd.
Needs root and nftables.
"""

import argparse
import base64
import contextlib
import http.client
import itertools
import json
import os
import re
import shutil
import ssl
import subprocess
import tempfile
import threading
import time
from collections.abc import Iterator
from concurrent.futures import ThreadPoolExecutor
from pathlib import Path
from typing import Any

from lib.arguments import path_parser, require_root
from lib.control_plane import (
    ADDRESS,
    TOKEN,
    Connection,
    answers,
    install_from_conda,
    is_isolated,
    poll,
    restart_isolated,
    running,
)
from lib.etcd_releases import RELEASES, EtcdRelease, install
from lib.figures import report_figure
from lib.machines import Lab, Machine, Service
from lib.outcomes import passed

# Client ports. Each peer port is the next one.
ETCD, KELSON, BACK = 2379, 2479, 2579
CONFIG_MAPS = "/api/v1/namespaces/default/configmaps"
MAX_PAUSE_SECONDS = 2
MAX_BACK_PAUSE_SECONDS = 5
WRITERS = 4
# Pause of a writer after each request.
WRITE_SECONDS = 0.02
TXN_KEYS = 100


class Stores:
    """The members on all machines. One certificate is their CA, and identifies members and clients."""

    def __init__(self, options: argparse.Namespace, lab: Lab, scratch: Path, scheme: str = "https") -> None:
        self.options, self.scratch, self.scheme = options, scratch, scheme
        self.release = RELEASES[-1]
        self.machines = [lab.machine(f"{scheme}-{name}", "east") for name in "abc"]
        self.certificate, self.key = scratch / "tls.crt", scratch / "tls.key"
        names = ",".join(f"IP:{machine.address}" for machine in self.machines)
        command = ["openssl", "req", "-x509", "-newkey", "ec", "-pkeyopt", "ec_paramgen_curve:P-256", "-nodes"]
        command += ["-subj", "/CN=store", "-addext", f"subjectAltName={names}"]
        subprocess.run([*command, "-out", self.certificate, "-keyout", self.key], check=True, capture_output=True)
        tls = [f"--cacert={self.certificate}", f"--cert={self.certificate}", f"--key={self.key}"]
        self.tls = tls if scheme == "https" else []

    def endpoints(self, port: int, first: int = 0) -> str:
        machines = self.machines[first:] + self.machines[:first]
        return ",".join(f"{self.scheme}://{each.address}:{port}" for each in machines)

    def identity(self, machine: Machine, port: int) -> list[str]:
        cluster = ",".join(f"{each.name}={self.scheme}://{each.address}:{port + 1}" for each in self.machines)
        flags = [f"--data-dir={self.scratch}/{machine.name}-{port}", f"--name={machine.name}"]
        return [
            *flags,
            f"--initial-cluster={cluster}",
            f"--initial-advertise-peer-urls={self.scheme}://{machine.address}:{port + 1}",
        ]

    def start(self, machine: Machine, port: int, *command: str | Path, advertised: int = 0) -> Service:
        url = f"{self.scheme}://{machine.address}"
        flags = [f"--listen-client-urls={url}:{port}", f"--advertise-client-urls={url}:{advertised or port}"]
        flags += [f"--listen-peer-urls={url}:{port + 1}", f"--listen-metrics-urls=http://{machine.address}:{port + 2}"]
        prefix = "experimental-" if port == ETCD and self.release in ("3.4", "3.5") else ""
        flags += [f"--{prefix}watch-progress-notify-interval=5s", *self.identity(machine, port)]
        for side in ("--", "--peer-") if self.tls else ():
            flags += [f"{side}cert-file={self.certificate}", f"{side}key-file={self.key}"]
            flags += [f"{side}trusted-ca-file={self.certificate}", f"{side}client-cert-auth"]
        return Service(machine.command(*command, *flags), machine.logs / f"{machine.name}-{port}.log")

    def wait_until_ready(self, port: int) -> None:
        urls = [f"http://{each.address}:{port + 2}/health" for each in self.machines]
        poll(lambda: all(map(answers, urls)), f"port {port}")

    def etcdctl(self, port: int, *arguments: str) -> subprocess.CompletedProcess[str]:
        flags = [*self.tls, f"--endpoints={self.endpoints(port)}", "--write-out=json"]
        return self.machines[0].attempt(self.options.peers / "etcdctl", *flags, *arguments)

    def migrate(self, *command: str | Path, at: int = 0) -> Any:
        machine = self.machines[at]
        data = self.identity(machine, KELSON)[0]
        return json.loads(machine.run(self.options.kelson, "migrate", *command, data, "-ojson"))

    def start_follower(self, at: int) -> Service:
        source = [f"--from={self.endpoints(ETCD, at)}", *self.tls]
        return self.start(self.machines[at], KELSON, self.options.kelson, "migrate", "--follow", *source, "--")

    def wait_for_copy(self, copies: int) -> None:
        """Waits until all members vote on the first copy, or on a later one."""

        def is_ready() -> bool:
            with contextlib.suppress(RuntimeError):
                status = self.migrate("status")
                return bool(status["voters"] == 3 and status["copies"] >= copies)
            return False

        poll(is_ready, "three voters")

    def follow(self) -> list[Service]:
        """Starts Kelson's members, and waits until they vote."""
        members = [self.start_follower(at) for at in range(len(self.machines))]
        self.wait_until_ready(KELSON)
        self.wait_for_copy(0)
        return members

    def go_back(self) -> None:
        """Starts a new etcd from a snapshot of Kelson, whose clients have stopped."""
        snapshot, endpoint = self.scratch / "back.db", self.endpoints(KELSON).split(",")[0]
        self.machines[0].run(self.options.kelson, "snapshot", "save", snapshot, f"--endpoints={endpoint}", *self.tls)
        for machine in self.machines:
            machine.run(self.options.peers / "etcdutl", "snapshot", "restore", snapshot, *self.identity(machine, BACK))
            self.start(machine, BACK, self.options.peers / "etcd")
        self.wait_until_ready(BACK)

    def fill(self, keys: int) -> None:
        context = ssl.create_default_context(cafile=self.certificate)
        context.load_cert_chain(self.certificate, self.key)
        connection = http.client.HTTPSConnection(self.machines[0].address, ETCD, context=context)
        for first in range(0, keys, TXN_KEYS):
            names = (base64.b64encode(b"/filler/%d" % number).decode() for number in range(first, first + TXN_KEYS))
            puts = [{"requestPut": {"key": key, "value": base64.b64encode(os.urandom(1000)).decode()}} for key in names]
            connection.request("POST", "/v3/kv/txn", json.dumps({"success": puts}))
            assert json.load(connection.getresponse())["succeeded"]

    @contextlib.contextmanager
    def api_server(self, port: int, *flags: str) -> Iterator[str]:
        """Runs kube-apiserver on the members at `port`, and yields its URL."""
        (self.scratch / "tokens").write_text(f"{TOKEN},admin,1,system:masters\n")
        command = [self.options.results / "kubernetes/bin/kube-apiserver", f"--etcd-servers={self.endpoints(port)}"]
        command += [f"--etcd-cafile={self.certificate}", f"--etcd-certfile={self.certificate}"]
        command += [f"--etcd-keyfile={self.key}", f"--cert-dir={self.scratch}", f"--advertise-address={ADDRESS}"]
        command += ["--bind-address=127.0.0.1", f"--secure-port={port}", f"--token-auth-file={self.scratch}/tokens"]
        command += [f"--service-account-key-file={self.certificate}", f"--service-account-signing-key-file={self.key}"]
        command += ["--service-account-issuer=https://kubernetes.default.svc", "--authorization-mode=RBAC", *flags]
        url, log = f"https://127.0.0.1:{port}", self.machines[0].logs / f"kube-apiserver-{port}.log"
        with running(command, log):
            poll(lambda: answers(f"{url}/readyz") and answers(f"{url}/api/v1/namespaces/default"), f"{log}")
            yield url


class Load:
    """Creates ConfigMaps through the API server at `url`, which may change."""

    def __init__(self, url: str, slowdown: float) -> None:
        self.url, self.slowdown, self.stop = url, slowdown, threading.Event()
        self.acknowledged: dict[str, str] = {}
        self.refused: list[str] = []

    def write(self, writer: int) -> list[float]:
        """Returns the times of the acknowledgements, and that of its end."""
        connections: dict[str, Connection] = {}
        times = []
        for number in itertools.count():
            if self.stop.wait(WRITE_SECONDS * self.slowdown):
                break
            url, name = self.url, f"load-{writer}-{number}"
            connection = connections.get(url) or connections.setdefault(url, Connection(url, TOKEN))
            status, body = connection.exchange("POST", CONFIG_MAPS, {"metadata": {"name": name}}, "application/json")
            if status == 201:
                self.acknowledged[name] = json.loads(body)["metadata"]["resourceVersion"]
                times.append(time.monotonic())
            else:
                self.refused.append(name)
        return [*times, time.monotonic()]

    def wait_for_more(self, count: int) -> None:
        wanted = len(self.acknowledged) + count
        poll(lambda: len(self.acknowledged) >= wanted, "acknowledged writes")


def watch(url: str) -> dict[str, str]:
    """Returns the version of each ConfigMap before `end`, from one watch that must not break off."""
    connection = Connection(url, TOKEN).http
    connection.request("GET", f"{CONFIG_MAPS}?watch=true", headers={"Authorization": f"Bearer {TOKEN}"})
    seen: dict[str, str] = {}
    for line in connection.getresponse():
        event = json.loads(line)
        metadata = event["object"]["metadata"]
        assert event["type"] == "ADDED" and metadata["name"] not in seen, event
        if metadata["name"] == "end":
            return seen
        seen[metadata["name"]] = metadata["resourceVersion"]
    raise AssertionError("the watch has ended")


def cache_lists(url: str) -> int:
    """How often the watch caches have listed the store."""
    metrics = Connection(url, TOKEN).send("GET", "/metrics").decode()
    return sum(map(int, re.findall(r"^apiserver_watch_cache_initializations_total\S* (\d+)$", metrics, re.MULTILINE)))


def stored_keys(stores: Stores, port: int, prefix: str, revision: int = 0) -> Any:
    found = stores.etcdctl(port, "get", "--prefix", prefix, f"--rev={revision}")
    assert found.returncode == 0, found.stderr
    return json.loads(found.stdout)


def check_versions(stores: Stores, port: int, acknowledged: dict[str, str]) -> None:
    stored = stored_keys(stores, port, "/registry/configmaps/default/")
    versions = {base64.b64decode(kv["key"]).decode().split("/")[-1]: str(kv["mod_revision"]) for kv in stored["kvs"]}
    assert acknowledged.items() <= versions.items()


def have_one_hash(stores: Stores) -> bool:
    """`False` if a compaction has come between the requests."""
    revision = stored_keys(stores, KELSON, "none")["header"]["revision"]
    found = stores.etcdctl(KELSON, "endpoint", "hashkv", f"--rev={revision}", "--command-timeout=5m")
    hashes = [member["HashKV"] for member in json.loads(found.stdout)] if found.returncode == 0 else []
    if len({each["compact_revision"] for each in hashes}) != 1:
        return False
    first, second, third = (each["hash"] for each in hashes)
    assert first == second == third
    return True


def copy_once(stores: Stores) -> None:
    """Makes a single copy of the running etcd, and serves it from one member at the port BACK."""
    wanted = stored_keys(stores, ETCD, "/registry/")
    source = [f"--from={stores.endpoints(ETCD)}", *stores.tls]
    machine = stores.machines[0]
    machine.run(stores.options.kelson, "migrate", *source, stores.identity(machine, BACK)[0])
    member = stores.start(machine, BACK, stores.options.kelson, "store")
    poll(lambda: answers(f"http://{machine.address}:{BACK + 2}/readyz"), "the copy")
    assert stored_keys(stores, BACK, "/registry/", wanted["header"]["revision"])["kvs"] == wanted["kvs"]
    member.stop()
    passed(f"{stores.release}: a single copy has all {len(wanted['kvs'])} keys with their revisions")


def miss_a_compaction(stores: Stores, members: list[Service]) -> None:
    members[0].stop(9)
    missed = f"--rev={stored_keys(stores, ETCD, 'none')['header']['revision'] + 1}"
    poll(lambda: "compacted" in stores.etcdctl(ETCD, "get", "key", missed).stderr, "a compaction")
    members[0] = stores.start_follower(0)
    stores.wait_for_copy(1)
    passed(f"{stores.release}: after a compaction that the coordinator has missed, all members have a new copy")


def cut_over(stores: Stores, etcd: list[Service], load: Load) -> None:
    report = stores.migrate("cut-over", f"--max-pause={1.5 * load.slowdown}s")
    assert report["warning"] is None, report
    load.wait_for_more(100)
    assert stores.etcdctl(ETCD, "get", "key", "--command-timeout=2s").returncode != 0
    compared = f"compares {report['comparedKeys']} keys and pauses {report['pauseSeconds']:.2f} s"
    passed(f"{stores.release}: the cut-over {compared}; etcd is silent")
    for member in etcd:
        member.stop(9)
    load.wait_for_more(100)

    acknowledged = dict(load.acknowledged)
    check_versions(stores, KELSON, acknowledged)
    poll(lambda: have_one_hash(stores), "equal hashes of the members")
    passed(f"{stores.release}: Kelson has all {len(acknowledged)} acknowledged writes, and its members one hash")


def go_back(stores: Stores, release: EtcdRelease, load: Load) -> None:
    """Another member than the coordinator carries it out. The new etcd has the addresses of the old one."""
    snapshot = stores.scratch / "back.db"
    stores.migrate("prepare-back", snapshot, at=1)
    for machine in stores.machines:
        shutil.rmtree(stores.scratch / f"{machine.name}-{ETCD}")
        machine.run(release.restorer, "snapshot", "restore", snapshot, *stores.identity(machine, ETCD))
    for machine in stores.machines:
        stores.start(machine, ETCD, release.etcd)
    report = stores.migrate("back", f"--max-pause={2 * load.slowdown}s", at=1)
    assert report["warning"] is None, report
    load.wait_for_more(100)
    compared = f"compares {report['comparedKeys']} keys and pauses {report['pauseSeconds']:.2f} s"
    passed(f"{stores.release}: the way back {compared}")


def longest_pause(writers: list[list[float]], begun: float, ended: float) -> float:
    intervals = (interval for times in writers for interval in itertools.pairwise(times))
    return max(end - start for start, end in intervals if end > begun and start < ended)


def move(stores: Stores, release: EtcdRelease, stack: contextlib.ExitStack) -> None:
    etcd = [stores.start(machine, ETCD, release.etcd) for machine in stores.machines]
    stores.wait_until_ready(ETCD)
    stores.fill(stores.options.keys)
    threads = stack.enter_context(ThreadPoolExecutor(WRITERS + 1))
    with stores.api_server(ETCD) as direct:
        copy_once(stores)
        load = Load(direct, stores.options.slowdown)
        stack.callback(load.stop.set)
        writers = [threads.submit(load.write, writer) for writer in range(WRITERS)]
        members = stores.follow()
        passed(f"{stores.release}: three members follow etcd, {stores.migrate('status')['lagSeconds']:.1f} s behind")
        load.url = url = stack.enter_context(stores.api_server(KELSON, "--etcd-compaction-interval=10s"))
        load.wait_for_more(100)
    assert not load.refused, load.refused
    passed(f"{stores.release}: the API server writes through the relays")
    watched = threads.submit(watch, url)
    miss_a_compaction(stores, members)

    lists, begun = cache_lists(url), time.monotonic()
    cut_over(stores, etcd, load)
    turned = time.monotonic()
    go_back(stores, release, load)
    load.stop.set()
    times = [writer.result() for writer in writers]
    there, back = longest_pause(times, begun, turned), longest_pause(times, turned, time.monotonic())
    assert there / load.slowdown < MAX_PAUSE_SECONDS and back / load.slowdown < MAX_BACK_PAUSE_SECONDS, (there, back)
    pauses = f"{there:.2f} s in the cut-over and {back:.2f} s on the way back"
    report_figure(f"longest pause of a writer, etcd {stores.release}", pauses)
    passed(f"{stores.release}: the pauses are short; {len(load.refused)} requests have failed")

    Connection(url, TOKEN).send("POST", CONFIG_MAPS, {"metadata": {"name": "end"}})
    assert load.acknowledged.items() <= watched.result().items()
    assert 0 < lists == cache_lists(url), (lists, cache_lists(url))
    passed(f"{stores.release}: one watch has each event once, and none of {lists} watch caches has listed again")
    for member in members:
        member.stop(9)
    check_versions(stores, ETCD, load.acknowledged)
    passed(f"{stores.release}: etcd has all {len(load.acknowledged)} acknowledged writes with their revisions")


def main() -> None:
    parser = path_parser(__doc__, "kelson", "peers", "results")
    parser.add_argument("--keys", type=int, default=0, help="further keys of 1 kB in the store")
    parser.add_argument("--etcd", choices=RELEASES, action="append", help="run only this release")
    parser.add_argument("--slowdown", type=float, default=1, help="for a debug build: fewer writes, longer pauses")
    options = parser.parse_args()
    require_root()
    releases = {name: install(name, options.results, options.peers) for name in options.etcd or RELEASES}
    if not is_isolated():
        install_from_conda(options.results / "kubernetes", "kubernetes-server", "kube-apiserver")
        restart_isolated()

    shutil.rmtree(options.results / "logs", ignore_errors=True)
    machines = contextlib.ExitStack()
    lab = Lab(machines, options.results / "logs")
    for name, release in releases.items():
        with tempfile.TemporaryDirectory() as scratch, machines, contextlib.ExitStack() as clients:
            stores = Stores(options, lab, Path(scratch))
            stores.release = name
            move(stores, release, clients)


if __name__ == "__main__":
    main()
