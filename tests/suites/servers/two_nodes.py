"""A server with a node and a worker on another network."""

import argparse
import contextlib
import json
import shutil
import subprocess
import tempfile
from collections.abc import Callable, Sequence
from pathlib import Path
from typing import Any

from lib.arguments import enter_lab
from lib.machines import Lab, Machine, Service
from lib.outcomes import run_steps
from servers.web_application import SETTLE_SECONDS, Kubectl

KUBECONFIG = "/var/lib/kelson/server/admin.kubeconfig"
SHELL_IMAGE = "kelson.test/shell:1"


class TwoNodes:
    def __init__(self, options: argparse.Namespace, stack: contextlib.ExitStack) -> None:
        self.options = options
        self.kelson: Path = options.kelson
        self.programs = f"--program-dir={options.programs}"
        self.scratch = Path(stack.enter_context(tempfile.TemporaryDirectory()))
        lab = Lab(stack, options.results)
        self.server = lab.machine("server", "east")
        self.worker = lab.machine("worker", "west")
        self.machines = [self.server, self.worker]
        self.url = f"https://{self.server.address}:6443"
        self.kubectl = Kubectl(options.kubectl, self.scratch / "kubeconfig", self.url)
        self.services: dict[str, Service] = {}
        # Flags for each start of the server. DNS needs a `coredns` among the programs.
        self.server_flags = ["--disable=dns"]
        self.shell = self.pack(SHELL_IMAGE)

    def pack(self, name: str, *arguments: str | Path) -> Path:
        """Returns the archive of an image with busybox."""
        archive = self.scratch / f"{Path(name).name}.tar"
        subprocess.check_call([self.kelson, "node", "image", name, *arguments, "--busybox=/bin/busybox", "-o", archive])
        return archive

    def command(self, machine: Machine) -> list[str | Path]:
        if machine is self.server:
            return [self.kelson, "server", *self.server_flags, self.programs]
        token = self.server.run(self.kelson, "node", "token", f"--kubeconfig={KUBECONFIG}").strip()
        return [self.kelson, "node", "join", self.url, f"--token={token}", self.programs]

    def start(self, machine: Machine, *flags: str) -> None:
        """Starts the server or the worker, in place of one that runs."""
        if machine.name in self.services:
            self.stop(machine)
        self.services[machine.name] = machine.start(*self.command(machine), *flags)
        self.services[machine.name].wait_until_ready()
        shutil.copy(self.server.path(KUBECONFIG), self.scratch / "kubeconfig")
        self.kubectl.until("default", "get", "serviceaccount", "default")

    def stop(self, machine: Machine) -> None:
        assert self.services.pop(machine.name).stop() == 0

    def create(self, kind: str, name: str, spec: Any) -> None:
        metadata = {"name": name, "labels": {"app": name}}
        text = json.dumps({"apiVersion": "v1", "kind": kind, "metadata": metadata, "spec": spec})
        self.kubectl("create", "--filename=-", data=text)

    def add_pod(self, name: str, machine: Machine, volume: Any = None) -> None:
        """Creates a pod that serves its name on port 80, and has a volume at /data."""
        container = {
            "name": "main",
            "image": SHELL_IMAGE,
            "command": ["sh", "-c", "hostname | tee /tmp/index.html; exec httpd -f -h /tmp"],
            "resources": {"limits": {"memory": "64Mi"}},
            "volumeMounts": [{"name": "data", "mountPath": "/data"}],
        }
        spec = {
            "nodeSelector": {"kubernetes.io/hostname": machine.name},
            "terminationGracePeriodSeconds": 1,
            "containers": [container],
            "volumes": [{"name": "data"} | (volume or {})],
        }
        self.create("Pod", name, spec)

    def wait_for_pods(self) -> None:
        self.kubectl("wait", "--for=condition=Ready", "pods", "--all", f"--timeout={SETTLE_SECONDS}s")


def run(options: argparse.Namespace, steps: Sequence[Callable[[TwoNodes], None]]) -> None:
    enter_lab(options.results)
    with contextlib.ExitStack() as stack:
        cluster = TwoNodes(options, stack)
        try:
            run_steps(steps, cluster)
        except AssertionError, RuntimeError, TimeoutError:
            print(cluster.kubectl.attempt("get", "nodes,pods", "--all-namespaces", "--output=wide").stdout)
            print(cluster.kubectl.attempt("events", "--all-namespaces", "--types=Warning").stdout)
            raise
