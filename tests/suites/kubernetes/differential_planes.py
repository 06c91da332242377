"""Whole control planes for the scenarios of the differential test, and the hand-over from one to another."""

import argparse
import contextlib
import json
import shutil
import subprocess
import tempfile
from pathlib import Path
from typing import Any

from kubernetes.differential_program import commands_to
from lib.control_plane import (
    PROGRAMS,
    answers,
    api_server_processes,
    free_ports,
    link_programs,
    poll,
    running,
    write_kubeconfig,
)

KUBERNETES, KELSON = "kubernetes", "kelson"
MANAGER, SCHEDULER = "system:kube-controller-manager", "system:kube-scheduler"
USERS = [MANAGER, SCHEDULER, "editor", "viewer", "operator"]

# Both sides get the same flags. scenario_cluster.go relies on the periods when it decides that a side has settled.
SERVER_FLAGS = ["--enable-priority-and-fairness=false", "--event-ttl=24h"]
SHARED_FLAGS = ["--leader-elect=false", "--bind-address=127.0.0.1"]
SHARED_FLAGS += ["--authorization-always-allow-paths=/healthz,/metrics"]
MANAGER_FLAGS = [
    "--use-service-account-credentials",
    "--kube-api-qps=1000",
    "--kube-api-burst=1000",
    "--pvclaimbinder-sync-period=1s",
    # The nodes send no heartbeats.
    "--node-monitor-grace-period=24h",
    "--node-monitor-period=1s",
    # It would load the schemas of all kinds for each policy, whose status is not compared.
    "--controllers=*,-validatingadmissionpolicy-status-controller",
]
SCHEDULER_SETTINGS = {
    "apiVersion": "kubescheduler.config.k8s.io/v1",
    "kind": "KubeSchedulerConfiguration",
    "podInitialBackoffSeconds": 1,
    "podMaxBackoffSeconds": 1,
}


class Cluster:
    """The Go program with a folder of data, on which one control plane runs at a time."""

    def __init__(self, options: argparse.Namespace, name: str, stack: contextlib.ExitStack) -> None:
        self.options, self.name = options, name
        self.data = Path(stack.enter_context(tempfile.TemporaryDirectory()))
        self.ask = stack.enter_context(commands_to([str(options.results / "differential"), f"-name={name}"]))
        self.processes = stack.enter_context(contextlib.ExitStack())

    def is_real(self, side: str) -> bool:
        return side == KUBERNETES or bool(self.options.against_itself)

    def start(self, side: str) -> None:
        """Returns when the control plane has settled."""
        real = self.options.real if self.is_real(side) else None
        programs = link_programs(self.options.results / "logs" / self.name / side, self.options.kelson, real)
        for name in PROGRAMS[1:] if real else ():
            # A program that is missing would be Kelson's.
            self.options.release.check(self.options.real / name)
        self.server = self.processes.enter_context(
            api_server_processes(programs, self.data, SERVER_FLAGS, ["--unsafe-no-fsync=true"], USERS)
        )
        # It would wait for its watches to end.
        self.processes.callback(self.server.server.kill)
        proxy = self.ask("attach", urls=[self.server.url])[0]["url"]

        certificate = self.data / "certificates/apiserver.crt"
        write_kubeconfig(self.data / "manager", proxy, MANAGER, MANAGER)
        write_kubeconfig(self.data / "scheduler", proxy, SCHEDULER, SCHEDULER)
        connection = {"kubeconfig": str(self.data / "scheduler"), "qps": 1000, "burst": 1000}
        (self.data / "scheduler.json").write_text(json.dumps(SCHEDULER_SETTINGS | {"clientConnection": connection}))
        flags = {
            PROGRAMS[2]: [f"--kubeconfig={self.data}/manager", f"--root-ca-file={certificate}", *MANAGER_FLAGS],
            PROGRAMS[3]: [f"--config={self.data}/scheduler.json"],
        }
        serving = [f"--tls-cert-file={certificate}", f"--tls-private-key-file={certificate.with_suffix('.key')}"]
        started = {}
        for name, port in zip(flags, free_ports(len(flags)), strict=True):
            command = [f"{programs}/{name}", f"--secure-port={port}", *serving, *SHARED_FLAGS, *flags[name]]
            process = self.processes.enter_context(running(command, programs / f"{name}.log"))
            self.processes.callback(process.kill)
            started[f"https://127.0.0.1:{port}"] = process

        def are_ready() -> bool:
            if any(process.poll() is not None for process in started.values()):
                raise RuntimeError(f"the controllers or the scheduler have ended; see {programs}")
            return all(answers(f"{url}/metrics", token="") for url in started)

        poll(are_ready, f"the controllers and the scheduler; see {programs}")
        self.ask("start", urls=list(started))

    def hand_over(self, plays: list[Any], first: str, second: str) -> None:
        """Kills the first side in the middle of the scenarios, and restores a snapshot of its store for the second."""
        self.start(first)
        self.ask("hand-over", plays=plays)
        self.server.server.kill()
        snapshot, store = self.data / "snapshot.db", self.data / "store"
        self.run(self.options.kelson, "snapshot", "save", snapshot, f"--endpoints={self.server.store_url}")
        self.processes.close()
        shutil.rmtree(store)
        tool = self.options.real / "etcdutl" if self.is_real(second) else self.options.kelson
        self.run(tool, "snapshot", "restore", snapshot, f"--data-dir={store}")
        self.start(second)
        self.ask("resume")

    @staticmethod
    def run(*command: str | Path) -> None:
        done = subprocess.run(command, capture_output=True, text=True)
        if done.returncode:
            raise RuntimeError(f"{' '.join(map(str, command))}: {done.stderr}")
