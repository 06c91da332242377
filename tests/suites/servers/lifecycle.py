"""The life of machines with real containers: upgrade, shutdown, power cut, a new address, and the removal."""

import argparse
import contextlib
import json
import os
import shutil
import tempfile
from pathlib import Path
from typing import Any

from lib.arguments import absolute, enter_lab, machine_parser
from lib.control_plane import poll
from lib.machines import NETWORKS, Lab, Machine, Service
from lib.outcomes import run_steps
from servers.web_application import SETTLE_SECONDS, Kubectl

SERVER = "/var/lib/kelson/server"
KUBELET = "/var/lib/kubelet"
IMAGE = "kelson.test/busybox:1"
# Each container records its end in the pod's local volume. The web server records a call of /cgi-bin/stop.
SCRIPT = """trap 'echo $0 >>/data/events; exit' TERM; mkdir -p /www/cgi-bin
printf '#!/bin/sh\\necho http >>/data/events; echo' >/www/cgi-bin/stop; chmod +x /www/cgi-bin/stop
[ $0 = main ] || httpd -h /www; echo serving; sleep infinity & wait"""
# The hook of the sidecar must begin before the main container has ended.
HOOK = "until grep -q http /data/events; do sleep 0.1; done; echo exec >>/data/events"


class Host:
    """A machine whose disk outlasts a power cut, with its server or worker."""

    machine: Machine
    service: Service

    def __init__(self, cluster: Cluster, name: str, number: int, node: str, *command: str) -> None:
        self.cluster, self.name, self.number, self.node, self.command = cluster, name, number, node, command
        self.disk = cluster.scratch / name
        self.power = cluster.lab.stack.enter_context(contextlib.ExitStack())
        self.boot()

    def boot(self) -> None:
        self.power.close()
        address = f"{NETWORKS['east']}.{self.number}"
        self.machine = self.power.enter_context(self.cluster.lab.booted(self.name, "east", address, self.disk))

    def start(self, kelson: Path | None = None) -> Service:
        path = f"PATH={self.disk}:{os.environ['PATH']}"
        self.service = self.machine.start("env", path, kelson or self.cluster.kelson, *self.command)
        return self.service

    def pod(self) -> Any:
        return self.cluster.kubectl.get("pod", self.name)

    def events(self) -> list[str]:
        """Returns what the containers have recorded since the last call."""
        (file,) = self.machine.path(self.node).glob("volumes/*/events")
        events = file.read_text().split()
        file.unlink()
        return events

    def until_it_has_its_data(self) -> None:
        kubectl = self.cluster.kubectl
        kubectl.until("kept\nkept\n", "exec", self.name, "--", "cat", "/data/word", "/scratch/word")
        kubectl.until("serving", "logs", self.name)
        assert self.machine.path(f"{KUBELET}/pods/{self.pod()['metadata']['uid']}").is_dir()
        logs = self.machine.run("sh", "-c", "readlink /var/log/containers/*").split()
        assert logs and all(log.startswith("/var/log/pods/") for log in logs), logs
        assert f" {self.node}/kubelet/" not in self.machine.run("cut", "-d ", "-f1,5", "/proc/self/mountinfo")


class Cluster:
    """A server, and a worker whose folder is on another mount than the standard places."""

    def __init__(self, options: argparse.Namespace, stack: contextlib.ExitStack) -> None:
        self.kelson: Path = options.kelson
        # In memory, because kubelets evict their pods from a disk that is 90 % full.
        self.scratch = Path(stack.enter_context(tempfile.TemporaryDirectory(dir="/dev/shm")))
        self.lab = Lab(stack, options.results)
        self.ctr: Path = options.programs / "ctr"
        self.programs = f"--program-dir={options.programs}"
        archive = self.scratch / "busybox.tar"
        flags = [self.programs, f"--image={archive}"]
        self.server = Host(self, "life-a", 11, f"{SERVER}/node", "server", "--disable=dns", *flags)
        machine = self.server.machine
        machine.run(self.kelson, "node", "image", IMAGE, "--busybox=/bin/busybox", "-o", archive)
        self.server.start(options.previous).wait_until_ready()

        self.url = f"https://{machine.address}:6443"
        kubeconfig = Path(shutil.copy(machine.path(f"{SERVER}/admin.kubeconfig"), self.scratch))
        self.kubectl = Kubectl(options.kubectl, kubeconfig, self.url)
        token = machine.run(options.previous or self.kelson, "node", "token", f"--kubeconfig={kubeconfig}").strip()
        folder = f"{self.scratch}/second-disk"
        flags += [f"--token={token}", f"--data-dir={folder}"]
        stack.callback(save_logs, Path(folder, "log"), options.results / "life-b")
        self.worker = Host(self, "life-b", 12, folder, "node", "join", self.url, *flags)
        self.worker.start(options.previous).wait_until_ready()
        self.hosts = [self.server, self.worker]


def save_logs(folder: Path, results: Path) -> None:
    for log in folder.glob("*.log"):
        shutil.copy(log, results)


def manifest(node: str) -> str:
    def container(name: str, hook: object) -> dict[str, object]:
        mounts = [{"name": volume, "mountPath": f"/{volume}"} for volume in ("data", "scratch", "memory")]
        mounts.append({"name": "scratch", "mountPath": "/part", "subPath": "part"})
        program = {"name": name, "image": IMAGE, "command": ["sh", "-c", SCRIPT, name]}
        return {**program, "volumeMounts": mounts, "lifecycle": {"preStop": hook}}

    sidecar = container("sidecar", {"httpGet": {"port": "web", "path": "/cgi-bin/stop"}})
    pod = {
        "nodeSelector": {"kubernetes.io/hostname": node},
        "containers": [container("main", {"exec": {"command": ["sh", "-c", HOOK]}})],
        "initContainers": [{**sidecar, "restartPolicy": "Always", "ports": [{"name": "web", "containerPort": 80}]}],
        "volumes": [
            {"name": "data", "persistentVolumeClaim": {"claimName": node}},
            {"name": "scratch", "emptyDir": {}},
            {"name": "memory", "emptyDir": {"medium": "Memory"}},
        ],
    }
    claim = {"accessModes": ["ReadWriteOnce"], "resources": {"requests": {"storage": "1Mi"}}}
    specs = {"PersistentVolumeClaim": claim, "Pod": pod}
    items = [{"apiVersion": "v1", "kind": kind, "metadata": {"name": node}, "spec": specs[kind]} for kind in specs]
    return json.dumps({"apiVersion": "v1", "kind": "List", "items": items})


def pods_run_on_through_an_upgrade_and_a_restart(cluster: Cluster) -> None:
    kubectl = cluster.kubectl
    for host in cluster.hosts:
        kubectl("apply", "--filename=-", data=manifest(host.name))
    for host in cluster.hosts:
        write = "echo kept | tee /data/word /scratch/word /memory/word /word"
        kubectl.until("kept", "exec", host.name, "--", "sh", "-c", write)
    for host in cluster.hosts * 2:
        assert host.service.stop() == 0
        host.start().wait_until_ready()
        host.until_it_has_its_data()
        # A new container would not have this file.
        assert kubectl("exec", host.name, "--", "cat", "/word") == "kept\n"
        assert host.machine.run("sh", "-c", f"cat {KUBELET}/pods/*/volumes/*/memory/word") == "kept\n"


def a_shutdown_runs_the_hooks_and_the_pods_come_back(cluster: Cluster) -> None:
    for host in reversed(cluster.hosts):
        # These machines have no systemd. The test in a guest has the real one.
        systemctl = host.disk / "systemctl"
        systemctl.write_text("#!/bin/sh\necho stopping\n")
        systemctl.chmod(0o755)
        assert host.service.stop() == 0
        systemctl.unlink()
        events = host.events()
        assert events == ["http", "exec", "main", "sidecar"], events
        if host is cluster.worker:
            assert "NotReady" in cluster.kubectl("get", "node", host.name)
    for host in cluster.hosts:
        host.boot()
        host.start()
    for host in cluster.hosts:
        host.until_it_has_its_data()
        assert host.machine.path("/run/kelson/node/containerd.sock").is_socket()
    cluster.kubectl("wait", "pods,nodes", "--all", "--for=condition=Ready", f"--timeout={SETTLE_SECONDS}s")


def a_worker_boots_after_a_power_cut_with_torn_files_and_a_new_address(cluster: Cluster) -> None:
    host = cluster.worker
    # The power fails during the import of an archive, whose manifest has the same name as those of the node's own.
    content = [str(cluster.ctr), "--address=/run/kelson/node/containerd.sock", "--namespace=k8s.io", "content"]
    unfinished = '{ head -c 4M /dev/zero; sleep infinity; } | "$@" ingest tar-manifest.json'
    host.machine.start("sh", "-c", unfinished, "sh", *content)
    poll(lambda: "MB" in host.machine.run(*content, "active"), "the import", SETTLE_SECONDS)
    host.number += 100
    host.boot()
    node = Path(host.node)
    torn = [*node.glob("kubelet/*_state"), *node.glob("config/certificates/kubelet-*"), node / "pause.tar"]
    for file in [*torn, *host.disk.glob("lib/cni/results/*")]:
        file.write_text("")
    lease = next(node.glob("addresses/kelson/10.*"))
    for number in range(2, 255):
        lease.with_suffix(f".{number}").write_text("")
    host.start()
    host.until_it_has_its_data()
    cluster.kubectl.until(host.machine.address, "get", "node", host.name, "--output=wide")
    poll(lambda: host.pod()["status"]["podIP"] in os.listdir(lease.parent), "the pod's new address", SETTLE_SECONDS)
    ping = ["ping", "-c1", "-W1", host.pod()["status"]["podIP"]]
    cluster.kubectl.until("1 packets received", "exec", cluster.server.name, "--", *ping)


def a_stopped_node_leaves_nothing_running_and_starts_again(cluster: Cluster) -> None:
    host = cluster.worker
    host.machine.run(cluster.kelson, "node", "stop", cluster.programs)
    assert sorted(host.events()) == ["exec", "http", "main", "sidecar"]
    check_idle(host)
    host.start()
    host.until_it_has_its_data()


def one_of_three_servers_moves_and_two_leave(cluster: Cluster) -> None:
    def ready_servers() -> set[str]:
        listed = json.loads(cluster.server.machine.run(cluster.kelson, "server", "list", "--output=json"))
        return {server["url"] for server in listed["servers"] if server["ready"]}

    token = cluster.server.machine.run(cluster.kelson, "server", "token").strip()
    command = ["server", "--no-node", f"--join={cluster.url}", f"--token={token}"]
    others = [Host(cluster, f"life-{number}", number, "", *command) for number in (13, 14)]
    for host in others:
        host.start().wait_until_ready()

    moved = others[0]
    assert moved.service.stop() == 0
    copy = Host(cluster, "life-copy", 15, "", *command, f"--advertise-address={NETWORKS['east']}.15")
    copy.machine.run("cp", "-a", moved.disk / "lib/kelson", "/var/lib")
    moved.start().wait_until_ready()
    assert copy.start().process.wait(SETTLE_SECONDS) != 0 and "a copy of its disk" in copy.service.output()

    moved.number += 100
    moved.boot()
    moved.start().wait_until_ready()
    urls = {f"https://{host.machine.address}:6443" for host in [cluster.server, *others]}
    poll(lambda: ready_servers() == urls, "three ready servers", SETTLE_SECONDS)
    for host in reversed(others):
        output = host.machine.run(cluster.kelson, "uninstall", "--yes")
        assert "has left its cluster" in output and not host.machine.path("/var/lib/kelson").exists(), output
        cluster.kubectl("create", "configmap", host.name)
    assert ready_servers() == {cluster.url}


def check_idle(host: Host) -> None:
    """Checks that no process, mount, link, rule or control group of a node is left."""
    machine = host.machine
    poll(lambda: len(json.loads(machine.run("ip", "-json", "link"))) == 2, "only lo and eth0")
    script = """cat /proc/[0-9]*/comm; nft list tables; iptables-save; ip6tables-save; ip route; ls /sys/fs/cgroup/*
        cut -d ' ' -f 5 /proc/self/mountinfo | grep -e /kubelet -e /pods -e /containerd/; true"""
    words = ("kelson", "kube", "KUBE", "CNI", "containerd", "pause", "httpd", "/pods", "proto 107")
    left = [line for line in machine.run("sh", "-c", script).splitlines() if any(word in line for word in words)]
    assert not left, left


def the_removal_leaves_only_the_data_of_others(cluster: Cluster) -> None:
    # The worker's containerd no longer starts.
    Path(cluster.worker.node, "config/containerd.toml").write_text("damaged")
    for host in reversed(cluster.hosts):
        machine = host.machine
        mount = f"""mkdir -p /var/lib/nas/inner; mount -t tmpfs tmpfs /var/lib/nas/inner
            touch /var/lib/nas/data /var/lib/nas/inner/data; mount --mkdir --rbind /var/lib/nas {KUBELET}/plugins/a/b"""
        machine.run("sh", "-ec", mount)
        uninstall = [str(cluster.kelson), "uninstall", cluster.programs]
        assert "--yes" in machine.attempt("sh", "-c", '"$@" </dev/null', "sh", *uninstall).stderr
        assert host.service.process.poll() is None

        with machine.path(f"{KUBELET}/plugins/a/b/data").open():
            machine.run(*uninstall, "--yes", *(["--keep-volumes"] if host is cluster.worker else []))
        check_idle(host)
        left = machine.run("find", "/var/lib", "/var/log", "/run", "-mindepth", "1", "-type", "d").split()
        assert set(left) - {"/run/mount"} == {"/var/lib/nas", "/var/lib/nas/inner"}, left
        machine.run("ls", "/var/lib/nas/data", "/var/lib/nas/inner/data")
        assert "no server or node" in machine.run(*uninstall, "--yes")
    assert [file.name for file in Path(cluster.worker.node).glob("*/*/*")] == ["word"]


STEPS = [
    pods_run_on_through_an_upgrade_and_a_restart,
    a_shutdown_runs_the_hooks_and_the_pods_come_back,
    a_worker_boots_after_a_power_cut_with_torn_files_and_a_new_address,
    a_stopped_node_leaves_nothing_running_and_starts_again,
    one_of_three_servers_moves_and_two_leave,
    the_removal_leaves_only_the_data_of_others,
]


def main() -> None:
    parser = machine_parser(__doc__)
    parser.add_argument("--previous", type=absolute, help="an earlier release, with which the machines begin")
    parser.add_argument("--only", default="", help="a part of the names of the steps to run after the first one")
    options = parser.parse_args()
    enter_lab(options.results)
    with contextlib.ExitStack() as stack:
        cluster = Cluster(options, stack)
        run_steps([STEPS[0], *(step for step in STEPS[1:] if options.only in step.__name__)], cluster)


if __name__ == "__main__":
    main()
