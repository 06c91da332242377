"""A cluster of Kubernetes' own programs, with one node that runs containers. The caller must be isolated."""

import contextlib
import json
import os
import shlex
import shutil
import subprocess
import tempfile
from collections.abc import Iterator, Sequence
from dataclasses import dataclass
from pathlib import Path
from typing import Any

from kubernetes.kubeadm import SOCKET, containerd_config
from lib.control_plane import TOKEN, Connection, api_server_processes, link_programs, poll, running, write_kubeconfig
from lib.machines import NETWORKS, Lab, Machine, ip

NODE = "control"
# Keeps all pods off the real node that do not ask for it.
TAINT = "node-role.kubernetes.io/control-plane"
PAUSE_IMAGE = "localhost/pause:test"
ROUTER = f"{NETWORKS['east']}.1"
SCHEDULER_USER = "system:kube-scheduler"
# The controller of node life cycles is left out, because nodes with GPUs are only objects.
CONTROLLERS = "deployment,replicaset,statefulset,job,garbagecollector,endpointslice,root-ca-cert-publisher"
# A busy machine must not take the lease from kube-scheduler.
LONG_LEASE = ("--leader-elect-lease-duration=120s", "--leader-elect-renew-deadline=100s")
COMMAND_SECONDS = 600


@dataclass(frozen=True)
class Cluster:
    url: str
    kubectl_program: Path
    helm_program: Path
    # Holds the kubeconfig, and is the HOME of the clients.
    home: Path

    def environment(self) -> dict[str, str]:
        return {"PATH": os.environ["PATH"], "HOME": str(self.home), "KUBECONFIG": str(self.home / "kubeconfig")}

    def run(self, *command: str | Path, text: str = "") -> str:
        """Runs a client, and returns its output. Raises a RuntimeError with its message if it fails."""
        done = subprocess.run(
            command, input=text, env=self.environment(), capture_output=True, text=True, timeout=COMMAND_SECONDS
        )
        if done.returncode:
            raise RuntimeError(f"{shlex.join(map(str, command))}: {done.stderr}")
        return done.stdout

    def kubectl(self, line: str, text: str = "") -> str:
        return self.run(self.kubectl_program, *shlex.split(line), text=text)

    def helm(self, line: str) -> str:
        return self.run(self.helm_program, *shlex.split(line))

    def request(self, method: str, path: str, body: Any = None) -> Any:
        kind = "application/merge-patch+json" if method == "PATCH" else "application/json"
        connection = Connection(self.url, TOKEN)
        with contextlib.closing(connection.http):
            return json.loads(connection.send(method, path, body, kind))

    def pods(self, namespace: str) -> list[Any]:
        """Returns the pods that are not being deleted."""
        pods = self.request("GET", f"/api/v1/namespaces/{namespace}/pods")["items"]
        return [pod for pod in pods if "deletionTimestamp" not in pod["metadata"]]


def start_control_plane(stack: contextlib.ExitStack, programs: Path, data: Path) -> str:
    """Returns the URL of the API server. Webhooks are called at the addresses of their pods."""
    flags = ["--bind-address=0.0.0.0", f"--advertise-address={ROUTER}", "--enable-aggregator-routing"]
    flags += ["--disable-admission-plugins=TaintNodesByCondition", "--kubelet-preferred-address-types=InternalIP"]
    server = api_server_processes(programs, data, flags, ["--unsafe-no-fsync=true"], [SCHEDULER_USER])
    url = stack.enter_context(server).url

    write_kubeconfig(data / "kubeconfig", url)
    write_kubeconfig(data / "scheduler.kubeconfig", url, SCHEDULER_USER, SCHEDULER_USER)
    manager = [f"{programs}/kube-controller-manager", f"--kubeconfig={data}/kubeconfig", "--secure-port=0"]
    manager += [f"--controllers={CONTROLLERS},serviceaccount", "--leader-elect=false"]
    manager += [f"--root-ca-file={data}/certificates/apiserver.crt"]
    stack.enter_context(running(manager, programs / "kube-controller-manager.log"))
    scheduler = [f"{programs}/kube-scheduler", f"--kubeconfig={data}/scheduler.kubeconfig", "--secure-port=0"]
    stack.enter_context(running([*scheduler, *LONG_LEASE], programs / "kube-scheduler.log"))
    return url


def start_node(stack: contextlib.ExitStack, machine: Machine, url: str, peers: Path, images: Sequence[Path]) -> None:
    scratch = Path(stack.enter_context(tempfile.TemporaryDirectory()))
    port = url.rpartition(":")[2]
    # Pods use only the Service of the API server, so one rule does the work of kube-proxy.
    rule = f"ip daddr 10.96.0.1 tcp dport 443 dnat to {ROUTER}:{port}"
    table = f"table ip services {{ chain in {{ type nat hook prerouting priority -100; {rule}; }}; }}"
    subprocess.run(["nft", "-f", "-"], input=table + "\n", text=True, check=True)
    ip(f"route add 10.244.0.0/24 via {machine.address}")

    environment = os.environ | {"PATH": f"{peers}:{os.environ['PATH']}"}
    (scratch / "containerd.toml").write_text(containerd_config(PAUSE_IMAGE, scratch))
    containerd = machine.command("containerd", f"--config={scratch}/containerd.toml")
    stack.enter_context(running(containerd, machine.logs / "containerd.log", env=environment))
    poll(machine.path(SOCKET).exists, "containerd")
    for archive in images:
        machine.run(peers / "ctr", "--namespace=k8s.io", "images", "import", "--local", archive)

    settings = {
        "apiVersion": "kubelet.config.k8s.io/v1beta1",
        "kind": "KubeletConfiguration",
        "failCgroupV1": False,
        "failSwapOn": False,
        "enforceNodeAllocatable": [],
        "registerWithTaints": [{"key": TAINT, "effect": "NoSchedule"}],
        # The operators wait for the certificates that they write into their Secrets.
        "syncFrequency": "5s",
    }
    (scratch / "kubelet.json").write_text(json.dumps(settings))
    write_kubeconfig(scratch / "kubeconfig", f"https://{ROUTER}:{port}")
    kubelet = machine.command("kubelet", f"--config={scratch}/kubelet.json", f"--kubeconfig={scratch}/kubeconfig")
    machine.path("/var/log/pods").mkdir(exist_ok=True)
    stack.callback(shutil.copytree, machine.path("/var/log/pods"), machine.logs / "pods", dirs_exist_ok=True)
    stack.enter_context(running(kubelet, machine.logs / "kubelet.log", env=environment))


@contextlib.contextmanager
def upstream_cluster(
    peers: Path, kubectl: Path, images: Sequence[Path], logs: Path
) -> Iterator[tuple[Cluster, Machine]]:
    """`peers` has the programs. `images` are the archives that the node imports, with `PAUSE_IMAGE`."""
    with contextlib.ExitStack() as stack:
        data = Path(stack.enter_context(tempfile.TemporaryDirectory()))
        machine = Lab(stack, logs).machine(NODE, "east")
        # A program that `peers` lacks gets a link to nothing, and fails to start.
        url = start_control_plane(stack, link_programs(logs, peers / "missing", peers), data)
        start_node(stack, machine, url, peers, images)
        yield Cluster(url, kubectl, peers / "helm", data), machine
