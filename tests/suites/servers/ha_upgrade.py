"""`kelson server upgrade` through Debian's sshd, with accidents at which it must stop.

The machines have no systemd: the restart command asks this driver. The package has a link to the build, so that no
large copy competes with the writers. deployment.py has systemd and the real packages.
"""

import argparse
import json
import re
import subprocess
import tarfile
from collections.abc import Callable
from pathlib import Path

from lib.control_plane import poll
from lib.machines import Machine
from servers.ha_cluster import SERVER, Cluster, Feature, Step, Writer, moves_pods
from servers.ssh_machines import DEBIAN, SshAccess

INSTALLED = Path("/usr/local/bin/kelson")
RESTART = "touch /run/restart; while [ -e /run/restart ]; do sleep 0.2; done"
UPGRADE_SECONDS = 1800


def pack(kelson: Path, folder: Path) -> Path:
    version = subprocess.check_output([kelson, "--version"], text=True).split()[1]
    architecture = subprocess.check_output(["dpkg", "--print-architecture"], text=True).strip()
    package = folder / f"kelson-{version}-linux-{architecture}.tar.gz"
    link = tarfile.TarInfo("kelson/bin/kelson")
    link.type = tarfile.SYMTYPE
    link.linkname = str(kelson)
    with tarfile.open(package, "w:gz") as archive:
        archive.addfile(link)
    return package


class Upgrader:
    """Runs the command, and is the service manager of all machines."""

    def __init__(self, cluster: Cluster) -> None:
        self.cluster = cluster
        self.machines = cluster.servers + cluster.workers
        self.access = SshAccess(cluster.scratch / "ssh", cluster.options.debian)
        self.access.trust()
        for machine in self.machines:
            self.access.start_sshd(machine)
            machine.run("ln", "-sf", cluster.kelson, INSTALLED)
        cluster.kelson = INSTALLED

        self.log: Path = cluster.options.results / "upgrade.log"
        self.gate = cluster.scratch / "gate"
        # Each connection waits while the log has the text of the gate.
        self.gated = cluster.scratch / "gated"
        wait = f"while grep -qsFf {self.gate} {self.log}; do sleep 0.2; done"
        self.gated.write_text(f'{self.access.config.read_text()}Match exec "{wait}"\n')
        self.command = [cluster.options.kelson, "server", "upgrade", pack(cluster.options.kelson, cluster.scratch)]
        self.command += [f"--restart-command={RESTART}", "--ssh-user=root"]
        self.api_server = cluster.leader()
        self.command.append(f"--kubeconfig={self.api_server.path(f'{SERVER}/admin.kubeconfig')}")
        self.command.append(f"--server=https://{self.api_server.address}:6443")
        self.restarted: list[Machine] = []
        self.starts_services = True

    def restart(self, machine: Machine) -> None:
        cluster = self.cluster
        if machine in cluster.nodes() and machine not in self.restarted:
            assert machine.name in cordoned(cluster)
            pods = cluster.kubectl.get("pods", f"--field-selector=spec.nodeName={machine.name}")["items"]
            assert not pods, f"{machine.name} is not drained"
        if machine in cluster.servers and len({*self.restarted, machine}) < 3 and machine not in self.restarted:
            assert machine is not cluster.leader(), "the leader is not the last server"
        if machine is cluster.workers[0]:
            # The client moves to the balancer of the other worker.
            cluster.workers.reverse()
        assert cluster.services[machine.name].stop() == 0, machine.name
        if self.starts_services:
            cluster.start(machine)
        self.restarted.append(machine)
        machine.path("/run/restart").unlink()

    def run(self, status: int, *flags: str, at: str = "", accident: Callable[[], object] = lambda: None) -> str:
        """Returns the output. The accident happens before the first connection that follows the text `at`."""
        if at:
            self.gate.write_text(at)
        with self.log.open("wb") as log:
            command = [*self.command, "--evict-bare-pods", f"--ssh-config={self.gated}", *flags]
            self.process = subprocess.Popen(command, stdout=log, stderr=log)

        def has_ended() -> bool:
            if self.gate.exists() and at in self.log.read_text():
                accident()
                self.gate.unlink()
            for machine in self.machines:
                if machine.path("/run/restart").exists():
                    self.restart(machine)
            return self.process.poll() is not None

        poll(has_ended, "the end of the upgrade", UPGRADE_SECONDS)
        output = self.log.read_text()
        with self.log.with_stem("upgrades").open("a") as history:
            history.write(f"{output}\n")
        assert self.process.returncode == status and not self.gate.exists(), output
        return output

    def refuses(self, reason: str, *flags: str) -> None:
        command = [*self.command, f"--ssh-config={self.access.config}", *flags]
        result = subprocess.run(command, capture_output=True, text=True, timeout=300, check=False)
        assert result.returncode == 1 and "nothing was changed" in result.stderr, result
        assert reason in result.stderr, result.stderr


def cordoned(cluster: Cluster) -> set[str]:
    nodes = cluster.kubectl.get("nodes")["items"]
    return {node["metadata"]["name"] for node in nodes if node["spec"].get("unschedulable")}


def checks_change_nothing(upgrader: Upgrader) -> None:
    upgrader.refuses("default/forbidden again")
    upgrader.refuses("is another machine", f"--host=worker-1={upgrader.machines[0].address}")
    upgrader.refuses("is another machine", f"--host=server-3={upgrader.machines[1].address}")
    upgrader.refuses("is not a worker", "--skip=server-1")
    plan = upgrader.run(0, "--dry-run")
    assert plan.count("pending") == len(upgrader.machines)
    assert re.search(r"evicts all ready replicas of .*/statefulsets/database", plan), plan
    assert not any(machine.path("/var/lib/kelson-install").exists() for machine in upgrader.machines)
    assert not upgrader.restarted and not cordoned(upgrader.cluster)


def no_server_restarts_while_another_is_away(upgrader: Upgrader) -> None:
    cluster = upgrader.cluster
    lost: list[Machine] = []

    def stop_another() -> None:
        upgrader.refuses("another upgrade")
        begun = upgrader.log.read_text()
        lost.extend(server for server in cluster.servers if f"{server.name}: preparing" not in begun)
        lost.remove(upgrader.api_server)
        assert cluster.services[lost[-1].name].stop() == 0

    output = upgrader.run(1, "--ready-timeout=15s", at="preparing", accident=stop_another)
    assert f"the server {lost[-1].name} is not ready" in output and not upgrader.restarted, output
    cluster.start(lost[-1]).wait_until_ready()
    cluster.settle()
    assert not cordoned(cluster)


def a_server_that_does_not_return_stops_it(upgrader: Upgrader) -> None:
    upgrader.starts_services = False
    output = upgrader.run(1, "--ready-timeout=15s")
    upgrader.starts_services = True
    (failed,) = upgrader.restarted
    assert f"the server {failed.name} is not ready" in output and "\nbackup " in output, output


def a_budget_stops_it(upgrader: Upgrader) -> None:
    """The command continues with the failed server, and is killed when the first worker is drained."""
    cluster = upgrader.cluster
    (failed,) = upgrader.restarted
    output = upgrader.run(-9, at="worker-1: installing", accident=lambda: upgrader.process.kill())
    assert upgrader.restarted[1] is failed and set(upgrader.restarted[1:4]) == set(cluster.servers), output
    assert "\nbackup " not in output and cordoned(cluster) == {"worker-1"}, output
    upgrader.run(0, "--skip=worker-2")
    assert not cordoned(cluster)

    database = cluster.kubectl.get("pod", "database-0")["metadata"]["uid"]
    selector = "--selector=statefulset.kubernetes.io/pod-name=database-0"
    cluster.kubectl("create", "poddisruptionbudget", "database", selector, "--min-available=1")
    assert "PodDisruptionBudget keeps default/database-0" in upgrader.run(1, "--drain-timeout=15s")
    assert cluster.kubectl.get("pod", "database-0")["metadata"]["uid"] == database
    assert {machine.name for machine in upgrader.restarted[4:]} == {"worker-1"} and not cordoned(cluster)
    cluster.kubectl("delete", "poddisruptionbudget", "database")


def a_cordon_of_the_user_stays(upgrader: Upgrader) -> None:
    upgrader.cluster.kubectl("cordon", "worker-2")
    before = len(upgrader.restarted)
    upgrader.run(0)
    assert "nothing to upgrade" in upgrader.run(0)
    assert [machine.name for machine in upgrader.restarted[before:]] == ["worker-2"]
    assert cordoned(upgrader.cluster) == {"worker-2"}
    upgrader.cluster.kubectl("uncordon", "worker-2")


def evicted_pods_are_waited_for(upgrader: Upgrader) -> None:
    """A taint keeps the web server from its only node."""
    kubectl = upgrader.cluster.kubectl
    kubectl("rollout", "status", "deployment/web")
    kubectl("taint", "node", "worker-1", "away:NoSchedule")
    next(one for one in upgrader.machines if one.name == "worker-1").run("rm", "/var/lib/kelson-install/kelson")
    assert "has 0 ready pods, and had 1" in upgrader.run(1, "--ready-timeout=60s")
    kubectl("taint", "node", "worker-1", "away-")


@moves_pods
def a_cluster_upgrade(cluster: Cluster, _: Writer) -> None:
    bare = [pod for pod in cluster.kubectl.get("pods")["items"] if "ownerReferences" not in pod["metadata"]]
    upgrader = Upgrader(cluster)
    checks_change_nothing(upgrader)
    no_server_restarts_while_another_is_away(upgrader)
    a_server_that_does_not_return_stops_it(upgrader)
    a_budget_stops_it(upgrader)
    a_cordon_of_the_user_stays(upgrader)
    evicted_pods_are_waited_for(upgrader)

    cluster.kelson = cluster.options.kelson
    for service in cluster.services.values():
        assert Path(f"/proc/{service.id()}/exe").samefile(cluster.kelson)
    for pod in bare:
        pod["metadata"] = {"name": pod["metadata"]["name"], "labels": pod["metadata"].get("labels")}
        cluster.kubectl("create", "--filename=-", data=json.dumps(pod))
    cluster.kubectl("wait", "pods", "--all", "--for=condition=Ready", "--timeout=5m")


class ClusterUpgrade(Feature):
    def add_arguments(self, parser: argparse.ArgumentParser) -> None:
        parser.add_argument("--debian", type=Path, default=DEBIAN, help="the folder that ssh_machines.py has made")

    def steps(self) -> list[Step]:
        return [a_cluster_upgrade]
