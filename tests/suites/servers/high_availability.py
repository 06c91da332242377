"""Three servers and two workers with real containers, on two routed networks, through failures and rotations.

All certificates live for two minutes. One client writes Secrets through a worker's balancer, with the first CA, and
another writes to the web application. No acknowledged write may be lost, and neither may be away for more than 5 s.
"""

import contextlib
import functools
import http.client
import http.server
import json
import re
import shutil
import signal
import ssl
import subprocess
import sys
import tempfile
import threading
import time
from pathlib import Path

from lib.arguments import absolute, enter_lab, machine_parser, require_root
from lib.control_plane import is_isolated, poll
from lib.figures import check_target
from lib.machines import NETWORKS, Machine
from servers import web_application
from servers.ha_cluster import LIFETIME_SECONDS, MOVING_STEPS, NODE, SERVER, Cluster, Feature, Step, Writer
from servers.ha_dual_stack import DualStack
from servers.ha_ingress import Ingress
from servers.ha_keys import (
    a_revocation_of_the_service_account_key,
    a_rotation_of_the_service_account_key,
    a_rotation_to_a_custom_ca,
)
from servers.ha_replicas import Replicas
from servers.ha_upgrade import ClusterUpgrade
from servers.web_application import SETTLE_SECONDS

MAX_OUTAGE_SECONDS = 5
# Acknowledged writes for which a fault lasts.
WRITES_DURING_FAULT = 20
# By their names for `--without`.
FEATURES: dict[str, Feature] = {
    "dual-stack": DualStack(),
    "ingress": Ingress(),
    "replicas": Replicas(),
    "upgrade": ClusterUpgrade(),
}


def joins_with_a_full_disk_and_a_skewed_clock(cluster: Cluster, _: Writer) -> None:
    machine, folder = cluster.workers[1], "/var/lib/refused"

    def refusal(url: str) -> str:
        flags = ["--no-node", f"--data-dir={folder}", f"--join={url}", f"--token={cluster.tokens['server']}"]
        result = machine.attempt(cluster.kelson, "server", *flags)
        assert result.returncode != 0 and not list(machine.path(folder).iterdir()), result
        return result.stderr

    class LateServer(http.server.BaseHTTPRequestHandler):
        """Answers as a server of the cluster whose clock is an hour behind."""

        def do_GET(self) -> None:
            self.send_response_only(http.HTTPStatus.OK)
            self.send_header("kelson-time", str(int(time.time()) - 3600))
            self.send_header("Content-Length", str(Path(cluster.authority).stat().st_size))
            self.end_headers()
            self.wfile.write(Path(cluster.authority).read_bytes())

    router, context = f"{NETWORKS['west']}.1", ssl.SSLContext(ssl.PROTOCOL_TLS_SERVER)
    context.load_cert_chain(cluster.servers[0].path(f"{SERVER}/pki/store.pem"))
    with http.server.HTTPServer((router, 0), LateServer) as late:
        late.socket = context.wrap_socket(late.socket, server_side=True)
        threading.Thread(target=late.handle_request, daemon=True).start()
        assert "timedatectl" in refusal(f"https://{router}:{late.server_port}")
    machine.run("mount", "--types=tmpfs", "--options=size=8m", "small", folder)
    assert "free some space" in refusal(cluster.url)


def the_loss_of_each_server(cluster: Cluster, api: Writer) -> None:
    for server in cluster.servers:
        # As at a power cut, no connection is closed.
        server.set_connected(False)
        cluster.services[server.name].stop(signal.SIGKILL)
        api.wait_for(WRITES_DURING_FAULT)
        server.set_connected(True)
        cluster.start(server).wait_until_ready()
        cluster.settle()


def a_partition_of_the_leader(cluster: Cluster, api: Writer) -> None:
    leader = cluster.leader()
    leader.set_connected(False)
    api.wait_for(WRITES_DURING_FAULT)
    alone = [cluster.options.kubectl, f"--kubeconfig={SERVER}/admin.kubeconfig", "--cache-dir=/run/cache"]
    result = leader.attempt(*alone, "get", "--raw=/readyz")
    assert "[-]etcd failed" in result.stderr, result
    leader.set_connected(True)


def a_rolling_upgrade(cluster: Cluster, api: Writer) -> None:
    cluster.kelson = cluster.options.kelson
    for machine in cluster.servers + cluster.workers[::-1]:
        if machine is cluster.workers[0]:
            # The client moves to the balancer of the worker that is upgraded already.
            cluster.workers.reverse()
        assert cluster.services[machine.name].stop() == 0, machine.name
        cluster.start(machine).wait_until_ready()
        cluster.settle()
        api.wait_for(2)


def certificates_that_expire(cluster: Cluster, api: Writer) -> None:
    def certificates() -> set[str]:
        found = {ssl.get_server_certificate((server.address, 6443)) for server in cluster.servers}
        for name in ("pki/store.pem", "admin.kubeconfig"):
            found |= {server.run("cat", f"{SERVER}/{name}") for server in cluster.servers}
        for name in ("kubelet-client-current.pem", "kubelet-server-current.pem"):
            found |= {worker.run("cat", f"{NODE}/config/certificates/{name}") for worker in cluster.workers}
        return found

    before, end = certificates(), time.monotonic() + LIFETIME_SECONDS
    while time.monotonic() < end:
        api.wait_for(2)
    assert before.isdisjoint(certificates())


def a_rotation_of_the_ca(cluster: Cluster, _: Writer) -> None:
    cluster.admin("rotate", "ca", f"--timeout={SETTLE_SECONDS}s")
    first = Path(cluster.authority).read_text()
    for file in [server.path(f"{SERVER}/pki/ca.crt") for server in cluster.servers]:
        assert first not in file.read_text()
    current = cluster.servers[0].path(f"{SERVER}/pki/ca.crt").read_text()
    published = ["get", "configmap", "kube-root-ca.crt", r"--output=jsonpath={.data.ca\.crt}"]
    poll(lambda: cluster.kubectl.attempt(*published).stdout == current, "the new CA for pods", SETTLE_SECONDS)


def a_rotation_of_the_encryption_key(cluster: Cluster, _: Writer) -> None:
    def keys(server: Machine) -> list[str]:
        return [key["secret"] for key in json.loads(server.path(f"{SERVER}/keys.json").read_text())["encryptionKeys"]]

    (old,) = keys(cluster.servers[0])
    cluster.admin("rotate", "encryption-key", f"--timeout={SETTLE_SECONDS}s")
    assert all(old not in keys(server) for server in cluster.servers)
    # After a restart the server has nothing in its cache that the old key has decrypted.
    assert cluster.services["server-1"].stop() == 0
    cluster.start(cluster.servers[0]).wait_until_ready()


STEPS: list[Step] = [
    joins_with_a_full_disk_and_a_skewed_clock,
    the_loss_of_each_server,
    a_partition_of_the_leader,
    certificates_that_expire,
    a_rotation_of_the_ca,
    a_rotation_of_the_encryption_key,
    a_rolling_upgrade,
    # The build before the upgrade may lack these.
    a_rotation_of_the_service_account_key,
    a_revocation_of_the_service_account_key,
    a_rotation_to_a_custom_ca,
]


def check_data(cluster: Cluster, writers: list[Writer]) -> None:
    """Checks that all acknowledged writes are there, and that kubelets, the policy and the features work."""
    for writer in writers:
        writer.check_stored()
    for feature in cluster.features:
        feature.check(cluster)
    poll(lambda: web_application.is_forbidden_client_blocked(cluster.kubectl), "the policy", SETTLE_SECONDS)
    cluster.kubectl.until("etcd", "logs", "database-0")


def run_step(step: Step, cluster: Cluster, writers: list[Writer]) -> bool:
    """Returns whether no outage was too long. The first writer is that of the API."""
    api = writers[0]
    containers = cluster.containers()
    failures = {writer: writer.failures for writer in writers if writer.survives_drains and step in MOVING_STEPS}
    started = time.monotonic()
    step(cluster, api)
    cluster.settle()
    check_data(cluster, writers)
    for writer in writers:
        writer.wait_for(2)
    assert step in MOVING_STEPS or cluster.containers() == containers, "a container has started again"

    outages = {writer.name: writer.longest_outage(started) for writer in writers}
    is_short = (outages[api.name] if step in MOVING_STEPS else max(outages.values())) <= MAX_OUTAGE_SECONDS
    shown = ", ".join(f"{name} {seconds:.1f} s" for name, seconds in outages.items())
    target = f"{MAX_OUTAGE_SECONDS:g} s between two writes{' to the API' if step in MOVING_STEPS else ''}"
    for writer, before in failures.items():
        shown += f"; {writer.failures - before} requests to {writer.name} failed"
        target += f", and no failed request to {writer.name}"
        is_short &= writer.failures == before and outages[writer.name] <= MAX_OUTAGE_SECONDS
    title = f"{step.__name__.replace('_', ' ')} ({time.monotonic() - started:.0f} s)"
    return check_target(title, shown, target, is_short)


def run(cluster: Cluster) -> bool:
    """Returns whether no outage was too long."""
    cluster.found()
    web_application.deploy(cluster.kubectl, web_node="worker-1", database_node="worker-2")
    put = functools.partial(web_application.put, cluster.workers[1].address)
    words = functools.partial(web_application.words, cluster.workers[0].address)
    writers = [
        Writer("API", cluster.write_secret, interval=0.5, most_open=12, stored=cluster.stored_secrets),
        Writer("application", put, interval=1, most_open=2, stored=words),
    ]
    steps = list(STEPS)
    for feature in cluster.features:
        writers += feature.deploy(cluster)
        steps += feature.steps()

    with contextlib.ExitStack() as stack:
        for writer in writers:
            stack.enter_context(writer.running())
            writer.wait_for(2)
        passed = [run_step(step, cluster, writers) for step in steps if re.search(cluster.options.only, step.__name__)]
    check_data(cluster, writers)
    print("acknowledged and found:", ", ".join(f"{writer.name} {len(writer.words())}" for writer in writers))
    return all(passed)


def main() -> None:
    parser = machine_parser(__doc__)
    parser.add_argument("--etcd", type=absolute, help="the application's database [default: the one of the programs]")
    parser.add_argument("--previous", type=absolute, help="the build that runs before the upgrade [default: the same]")
    parser.add_argument("--packages", type=absolute, nargs="+", help="Debian packages that replace kelson and programs")
    parser.add_argument("--server-nodes", type=int, choices=range(4), default=3, help="servers that also run a node")
    parser.add_argument("--only", default="", help="a pattern for the names of the steps to run")
    parser.add_argument("--without", action="append", default=[], choices=FEATURES, help="a feature to leave out")
    for feature in FEATURES.values():
        feature.add_arguments(parser)
    options = parser.parse_args()
    options.etcd = options.etcd or options.programs / "etcd"
    require_root()
    if not is_isolated():
        for name in FEATURES.keys() - options.without:
            FEATURES[name].download(options)
    enter_lab(options.results)
    with contextlib.ExitStack() as stack:
        if options.packages:
            root = Path(stack.enter_context(tempfile.TemporaryDirectory()))
            for package in options.packages:
                subprocess.run(["dpkg-deb", "--extract", package, root], check=True)
            programs = next(root.rglob("kubelet")).parent
            # No registry can be reached, so the nodes pack the image of CoreDNS.
            shutil.copy(options.programs / "coredns", programs)
            options.kelson, options.programs = root / "usr/bin/kelson", programs
        cluster = Cluster(options, stack, [FEATURES[name] for name in FEATURES if name not in options.without])
        try:
            passed = run(cluster)
        except AssertionError, TimeoutError:
            print(cluster.kubectl.attempt("get", "nodes,pods,endpointslices", "--all-namespaces").stdout)
            raise
    sys.exit(0 if passed else 1)


if __name__ == "__main__":
    main()
