"""A cluster that kubeadm creates: three machines of the control plane behind HAProxy, and two workers.

Each machine is a Debian with systemd and sshd, in namespaces and in memory. It has no part of Kelson.
"""

import base64
import contextlib
import json
import os
import shutil
import subprocess
import tempfile
import threading
import time
from dataclasses import dataclass
from pathlib import Path
from typing import Any

from kubernetes.kubeadm import CONFIG, SOCKET, kube_proxy_files, kubeadm_config, output, pack_image
from lib.control_plane import poll, running
from lib.etcd_releases import EtcdRelease
from lib.images import libraries
from lib.machines import NETWORKS, Lab, Machine
from servers.ssh_machines import SshAccess

ENDPOINT = f"{NETWORKS['east']}.1"
MANIFESTS = f"{CONFIG}/manifests"
# It has HAProxy and busybox.
APPLICATION_IMAGE = "registry.example/application:1"
KEPT_LOGS = "/var/log/kept"
WAIT_SECONDS = 300
# The check of the system reads the kernel's configuration.
IGNORED_CHECKS = "--ignore-preflight-errors=SystemVerification,Swap"

UNITS = {
    "containerd": "ExecStart=/usr/local/bin/containerd\nDelegate=yes\nKillMode=process",
    "kubelet": f"""EnvironmentFile=-/var/lib/kubelet/kubeadm-flags.env
ExecStart=/usr/local/bin/kubelet --config=/var/lib/kubelet/config.yaml --kubeconfig={CONFIG}/kubelet.conf \
--bootstrap-kubeconfig={CONFIG}/bootstrap-kubelet.conf $KUBELET_KUBEADM_ARGS""",
}
CONTAINERD = """version = 3
[plugins.'io.containerd.cri.v1.images'.pinned_images]
sandbox = '{pause}'
[plugins.'io.containerd.cri.v1.runtime']
restrict_oom_score_adj = true
[plugins.'io.containerd.cri.v1.runtime'.cni]
bin_dirs = ['/usr/lib/cni']
use_internal_loopback = true
"""
BALANCER = f"""global
  maxconn 400
listen api
  bind {ENDPOINT}:6443
  mode tcp
  balance roundrobin
  option redispatch 1
  option httpchk GET /readyz
  timeout connect 5s
  timeout check 5s
  timeout client 1h
  timeout server 1h
  default-server check check-ssl verify none
"""


@dataclass(frozen=True)
class Programs:
    kelson: Path
    # The folder with kubeadm, kubelet, kubectl and the programs of the images.
    kubernetes: Path
    # The folder with containerd, its shim, ctr and etcdctl.
    peers: Path
    etcd: EtcdRelease
    debian: Path


def write(machine: Machine, path: str, text: str) -> None:
    machine.path(path).parent.mkdir(parents=True, exist_ok=True)
    machine.path(path).write_text(text)


class Cluster:
    """All its machines end with `stack`."""

    def __init__(self, stack: contextlib.ExitStack, programs: Programs, logs: Path) -> None:
        self.programs = programs
        self.logs = logs
        self.scratch = Path(stack.enter_context(tempfile.TemporaryDirectory()))
        self.version = output(programs.kubernetes / "kubeadm", "version", "--output=short").strip()
        self.ssh = SshAccess(self.scratch / "ssh", programs.debian)
        self.ssh.trust()
        # The default user has no sudo, so a command must use the one that it is given.
        with self.ssh.config.open("a") as config:
            config.write("User guest\n")

        lab = Lab(stack, logs)
        self.controls = [self.ssh.boot(lab.machine(f"control-{letter}", "east")) for letter in "abc"]
        self.workers = [self.ssh.boot(lab.machine(f"worker-{letter}", "east")) for letter in "ab"]
        # It is installed, but `create` does not join it.
        self.newcomer = self.ssh.boot(lab.machine("worker-c", "east"))
        self.machines = [*self.controls, *self.workers, self.newcomer]
        stack.callback(self.save_logs)
        threading.Thread(target=self.keep_logs, daemon=True).start()

        servers = "".join(f"  server {machine.name} {machine.address}:6443\n" for machine in self.controls)
        (self.scratch / "haproxy.cfg").write_text(BALANCER + servers)
        stack.enter_context(running(["haproxy", "-f", self.scratch / "haproxy.cfg"], logs / "haproxy.log"))

    def install(self) -> None:
        """Does what packages, a registry and a network plugin do."""
        kubeadm = self.programs.kubernetes / "kubeadm"
        listed = output(kubeadm, "config", "images", "list", f"--kubernetes-version={self.version}").split()
        images = {Path(name).name.partition(":")[0]: name for name in [*listed, APPLICATION_IMAGE]}
        for machine in self.machines:
            self.install_node(machine, images["pause"])
            self.connect_pods(machine)

        # The static programs of conda-forge still name the dynamic loader.
        loader = next(library for library in libraries("/bin/sh") if "/ld-" in library)
        for program, name in images.items():
            archive = self.scratch / "image.tar"
            pack_image(self.programs.kelson, name, [*self.image_files(program), f"{loader}={loader}"], archive)
            for machine in self.machines if program in ("pause", "kube-proxy", "application") else self.controls:
                command = machine.command("ctr", "--namespace=k8s.io", "images", "import", "--local", "-")
                with archive.open("rb") as image:
                    subprocess.run(command, stdin=image, capture_output=True, check=True)

    def image_files(self, program: str) -> list[str]:
        match program:
            # kubeadm asks for the image of CoreDNS, although it does not run here.
            case "pause" | "coredns":
                (self.scratch / "pause").write_text("#!/bin/sh\nexec sleep infinity\n")
                (self.scratch / "pause").chmod(0o755)
                return [f"{self.scratch}/pause=/pause"]
            case "kube-proxy":
                return kube_proxy_files(self.programs.kubernetes)
            case "etcd":
                files = [self.programs.etcd.etcd, self.programs.etcd.restorer, self.programs.peers / "etcdctl"]
            case "application":
                files = [Path(shutil.which("haproxy") or "haproxy")]
            case _:
                files = [self.programs.kubernetes / program]
        return [f"{file}=/usr/local/bin/{file.name}" for file in files]

    def install_node(self, machine: Machine, pause: str) -> None:
        for name in ("kubeadm", "kubelet"):
            shutil.copy(self.programs.kubernetes / name, machine.path("/usr/local/bin"))
        for name in ("containerd", "containerd-shim-runc-v2", "ctr"):
            shutil.copy(self.programs.peers / name, machine.path("/usr/local/bin"))
        for name, settings in UNITS.items():
            unit = f"[Service]\nRestart=always\nRestartSec=3\n{settings}\n"
            write(machine, f"/etc/systemd/system/{name}.service", unit)
        write(machine, "/etc/containerd/config.toml", CONTAINERD.format(pause=pause))
        machine.run("systemctl", "start", "containerd")
        poll(machine.path(SOCKET).exists, "containerd")

    def connect_pods(self, machine: Machine) -> None:
        machine.run("sh", "-c", "echo 1 >/proc/sys/net/ipv4/ip_forward")
        for number, other in enumerate(self.machines):
            subnet = f"10.244.{number}.0/24"
            if other is not machine:
                machine.run("ip", "route", "add", subnet, "via", other.address)
                continue
            addresses = {"type": "host-local", "subnet": subnet, "routes": [{"dst": "0.0.0.0/0"}]}
            network = {"cniVersion": "1.0.0", "name": "pods", "plugins": [{"type": "ptp", "ipam": addresses}]}
            write(machine, "/etc/cni/net.d/pods.conflist", json.dumps(network))

    def create(self) -> None:
        """Runs `kubeadm init` and `kubeadm join`, with encryption of Secrets as Kubernetes' manual sets it up."""
        folder = f"{CONFIG}/enc"
        key = {"name": "first", "secret": base64.b64encode(os.urandom(32)).decode()}
        rule = {"resources": ["secrets"], "providers": [{"aescbc": {"keys": [key]}}, {"identity": {}}]}
        kind = {"apiVersion": "apiserver.config.k8s.io/v1", "kind": "EncryptionConfiguration"}
        for machine in self.controls:
            write(machine, f"{folder}/enc.yaml", json.dumps({**kind, "resources": [rule]}))
        api_server = {
            "extraArgs": [{"name": "encryption-provider-config", "value": f"{folder}/enc.yaml"}],
            "extraVolumes": [{"name": "enc", "hostPath": folder, "mountPath": folder, "readOnly": True}],
        }
        settings = {"controlPlaneEndpoint": f"{ENDPOINT}:6443", "apiServer": api_server, "dns": {"disabled": True}}

        first, *others = self.controls
        write(first, "/root/kubeadm.yaml", kubeadm_config(self.version, **settings))
        printed = first.run("kubeadm", "init", "--config=/root/kubeadm.yaml", "--upload-certs", IGNORED_CHECKS).split()
        certificate_key = printed[printed.index("--certificate-key") + 1]
        shutil.copy(first.path(f"{CONFIG}/admin.conf"), self.scratch)
        for machine in others:
            self.join(machine, "--control-plane", f"--certificate-key={certificate_key}")
        for machine in self.workers:
            self.join(machine)
        self.kubectl("wait", "nodes", "--all", "--for=condition=Ready", f"--timeout={WAIT_SECONDS}s")

    def join(self, machine: Machine, *flags: str) -> None:
        command = self.controls[0].run("kubeadm", "token", "create", "--print-join-command").split()
        machine.run(*command, *flags, IGNORED_CHECKS)
        # kubeadm can end before the kubelet has registered.
        poll(lambda: self.kubectl("get", f"node/{machine.name}", "--ignore-not-found"), f"the Node {machine.name}")

    def kubectl(self, *arguments: str, text: str = "") -> str:
        files = [f"--kubeconfig={self.scratch}/admin.conf", f"--cache-dir={self.scratch}/cache"]
        return output(self.programs.kubernetes / "kubectl", *files, *arguments, text=text)

    def items(self, *arguments: str) -> Any:
        return json.loads(self.kubectl("get", "--output=json", *arguments))["items"]

    def etcdctl(self, *arguments: str) -> Any:
        """Runs it in the pod `etcd`, as administrators do."""
        keys = f"{CONFIG}/pki/etcd"
        flags = [f"--cacert={keys}/ca.crt", f"--cert={keys}/peer.crt", f"--key={keys}/peer.key", "--write-out=json"]
        pod = ["--namespace=kube-system", f"etcd-{self.controls[0].name}"]
        return json.loads(self.kubectl("exec", *pod, "--", "etcdctl", *flags, *arguments))

    def manifests(self) -> dict[tuple[str, str], str]:
        files = ((machine, file) for machine in self.controls for file in machine.path(MANIFESTS).iterdir())
        return {(machine.name, file.name): file.read_text() for machine, file in files}

    def save_logs(self) -> None:
        for machine in self.machines:
            folder = self.logs / machine.name
            (folder / "journal.log").write_text(machine.attempt("journalctl", "--no-pager").stdout)
            for log in machine.path(KEPT_LOGS).glob("*"):
                shutil.copy(log, folder)

    def keep_logs(self) -> None:
        """Links the logs of all containers, which the kubelet deletes with their pods."""
        while True:
            time.sleep(2)
            for machine in self.machines:
                with contextlib.suppress(OSError):
                    machine.path(KEPT_LOGS).mkdir(exist_ok=True)
                    for log in machine.path("/var/log/pods").glob("*/*/*.log"):
                        if log.stat().st_nlink == 1:
                            name = f"{time.strftime('%H%M%S')}-{log.parent.name}-{log.name}"
                            os.link(log, machine.path(KEPT_LOGS) / name)
