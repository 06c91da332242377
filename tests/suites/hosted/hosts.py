"""The two kinds of cluster that host the region. Both have three nodes."""

import abc
import argparse
import contextlib
import json
import os
import subprocess
from collections.abc import Sequence
from pathlib import Path

from hosted.api import client_of
from hosted.balancers import load_balancers
from hosted.programs import RELEASE
from kubernetes.kubeadm import POD_RANGE, SOCKET, containerd_config, pack_image
from lib.control_plane import api_server_processes, link_programs, poll, running, write_kubeconfig
from lib.dev_cluster import manifest
from lib.images import copy_build
from lib.machines import NETWORKS, Machine, ip
from lib.s3 import ROUTER
from scheduler.upstream_cluster import PAUSE_IMAGE
from servers.ha_cluster import SERVER

NODES = {f"host-{number}": f"{NETWORKS['east']}.{10 + number}" for number in (1, 2, 3)}
API_PORT = 6443
STORAGE_CLASS = "local-path"
# The nodes share a disk that may be nearly full, and could not pull a deleted image again.
KUBELET = {
    "imageGCHighThresholdPercent": 100,
    "evictionHard": {"memory.available": "100Mi", "nodefs.available": "0%", "imagefs.available": "0%"},
}


class Host(abc.ABC):
    """Writes `kubeconfig` in the state folder, at the latest when its first node has started."""

    containerd_socket: str

    def __init__(self, options: argparse.Namespace) -> None:
        self.programs: Path = options.programs
        self.state: Path = options.state

    @abc.abstractmethod
    def start_node(self, machine: Machine) -> None:
        """Starts the programs of a machine after each boot."""

    @abc.abstractmethod
    def provide_volumes(self, count: int) -> None:
        """Lets each node serve this many further claims."""

    def import_image(self, machine: Machine, archive: str | Path) -> None:
        flags = [f"--address={self.containerd_socket}", "--namespace=k8s.io"]
        machine.run(self.programs / "ctr", *flags, "images", "import", "--local", archive)


class KelsonHost(Host):
    """Each machine is a server and a node."""

    containerd_socket = f"{SERVER}/node/run/containerd.sock"

    def __init__(self, options: argparse.Namespace) -> None:
        super().__init__(options)
        # A later build must not change the host of a lab that stays up.
        self.kelson = copy_build(options.kelson, self.state / "host")
        self.join: list[str] = []

    def start_node(self, machine: Machine) -> None:
        flags = [f"--program-dir={self.programs}", f"--kubelet-config={self.state}/kubelet.json"]
        flags += [f"--kubernetes-version={RELEASE.minor}", f"--tls-san={ROUTER}", "--disable=ingress"]
        is_first = machine.name == next(iter(NODES))
        machine.start(self.kelson, "server", *flags, *([] if is_first else self.join)).wait_until_ready()
        if self.join:
            return

        token = machine.run(self.kelson, "server", "token").strip()
        self.join = [f"--join=https://{machine.address}:{API_PORT}", f"--token={token}"]
        view = ["config", "view", "--flatten", "--minify", "--output=json", f"--kubeconfig={SERVER}/admin.kubeconfig"]
        kubeconfig = json.loads(machine.run(self.programs / "kubectl", *view))
        kubeconfig["clusters"][0]["cluster"]["server"] = f"https://{ROUTER}:{API_PORT}"
        (self.state / "kubeconfig").write_text(json.dumps(kubeconfig))

    def provide_volumes(self, count: int) -> None:
        """The nodes create them on demand."""


def start_upstream(
    stack: contextlib.ExitStack, programs: Path, data: Path, logs: Path, flags: Sequence[str] = ()
) -> tuple[str, list[subprocess.Popen[bytes]]]:
    """Runs etcd and Kubernetes' three programs. Returns the loopback URL of the API server, and the processes."""
    links = link_programs(logs, programs / "missing", programs)
    started = stack.enter_context(api_server_processes(links, data, flags))
    processes = [started.store, started.server]
    # A busy machine must not take their leases.
    common = [f"--kubeconfig={links}/kubeconfig", "--secure-port=0", "--leader-elect=false"]
    manager = [f"--root-ca-file={data}/certificates/apiserver.crt"]
    manager += [f"--service-account-private-key-file={data}/accounts.key", f"--flex-volume-plugin-dir={data}/flex"]
    for name, own in {"kube-controller-manager": manager, "kube-scheduler": []}.items():
        processes.append(stack.enter_context(running([links / name, *common, *own], logs / f"{name}.log")))
    return started.url, processes


class UpstreamHost(Host):
    """The control plane runs on the lab's router. Nothing enforces NetworkPolicies, and Services have no DNS names."""

    containerd_socket = SOCKET
    subnets = {name: f"10.244.{number}.0/24" for number, name in enumerate(NODES)}

    def __init__(self, options: argparse.Namespace, stack: contextlib.ExitStack) -> None:
        super().__init__(options)
        (self.state / "host").mkdir()
        flags = ["--bind-address=0.0.0.0", f"--advertise-address={ROUTER}"]
        flags += ["--kubelet-preferred-address-types=InternalIP"]
        url, _ = start_upstream(stack, self.programs, self.state / "host", options.results / "upstream", flags)
        write_kubeconfig(self.state / "kubeconfig", url.replace("127.0.0.1", ROUTER))

        self.api = client_of(self.state / "kubeconfig")
        storage = manifest("storage.k8s.io/v1", "StorageClass", STORAGE_CLASS)
        storage |= {"provisioner": "kubernetes.io/no-provisioner", "volumeBindingMode": "WaitForFirstConsumer"}
        self.api.call("POST", "/apis/storage.k8s.io/v1/storageclasses", storage)
        stack.enter_context(load_balancers(self.api, NODES))

        (self.state / "pause").write_text("#!/bin/sh\nexec sleep infinity\n")
        (self.state / "pause").chmod(0o755)
        pack_image(options.kelson, PAUSE_IMAGE, [f"{self.state}/pause=/pause"], self.state / "pause.tar")
        for name, address in NODES.items():
            ip(f"route add {self.subnets[name]} via {address}")
            self.configure(name)

    def configure(self, node: str) -> None:
        folder = self.state / node
        folder.mkdir()
        (folder / "containerd.toml").write_text(containerd_config(PAUSE_IMAGE, folder))
        addresses = {"type": "host-local", "subnet": self.subnets[node], "routes": [{"dst": "0.0.0.0/0"}]}
        network = {"cniVersion": "1.0.0", "name": "pods", "plugins": [{"type": "ptp", "ipam": addresses}]}
        (folder / "network/pods.conflist").write_text(json.dumps(network))
        settings = {
            "apiVersion": "kubelet.config.k8s.io/v1beta1",
            "kind": "KubeletConfiguration",
            "failCgroupV1": False,
            "failSwapOn": False,
            "enforceNodeAllocatable": [],
            "clusterDNS": [ROUTER],
            # This API server has no client certificate for `logs` and `exec`.
            "authentication": {"anonymous": {"enabled": True}},
            "authorization": {"mode": "AlwaysAllow"},
        }
        (folder / "kubelet.json").write_text(json.dumps(settings | KUBELET))

    def start_node(self, machine: Machine) -> None:
        machine.run("sh", "-c", "echo 1 >/proc/sys/net/ipv4/ip_forward")
        for name in NODES.keys() - {machine.name}:
            machine.run("ip", "route", "add", self.subnets[name], "via", NODES[name])

        folder = self.state / machine.name
        path = f"PATH={self.programs}:{os.environ['PATH']}"
        machine.start("env", path, "containerd", f"--config={folder}/containerd.toml")
        poll(machine.path(SOCKET).exists, "containerd")
        self.import_image(machine, self.state / "pause.tar")

        access = f"--kubeconfig={self.state}/kubeconfig"
        kubelet = [f"--config={folder}/kubelet.json", f"--node-ip={machine.address}"]
        machine.start(self.programs / "kubelet", access, *kubelet)
        # Zeros leave the kernel's settings as they are.
        limits = ["max-per-core", "tcp-timeout-established", "tcp-timeout-close-wait"]
        proxy = [f"--cluster-cidr={POD_RANGE}", *(f"--conntrack-{limit}=0" for limit in limits)]
        machine.start(self.programs / "kube-proxy", access, *proxy)

    def provide_volumes(self, count: int) -> None:
        volumes = self.api.items("/api/v1/persistentvolumes")
        for node in NODES:
            free = sum(name.startswith(node) and "claimRef" not in one["spec"] for name, one in volumes.items())
            for _ in range(count - free):
                name = f"{node}-{os.urandom(6).hex()}"
                (self.state / "disks" / node / "lib/volumes" / name).mkdir(parents=True)
                on_node = {"key": "kubernetes.io/hostname", "operator": "In", "values": [node]}
                spec = {
                    "storageClassName": STORAGE_CLASS,
                    "capacity": {"storage": "1Ti"},
                    "accessModes": ["ReadWriteOnce"],
                    "local": {"path": f"/var/lib/volumes/{name}"},
                    "nodeAffinity": {"required": {"nodeSelectorTerms": [{"matchExpressions": [on_node]}]}},
                }
                self.api.call("POST", "/api/v1/persistentvolumes", manifest("v1", "PersistentVolume", name, spec=spec))
