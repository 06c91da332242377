"""Runs `kelson adopt` as an administrator does, and kills it in its steps."""

import contextlib
import os
import re
import signal
import subprocess
import threading
import time
from collections.abc import Callable, Iterator
from pathlib import Path

from kubernetes.adoption_cluster import MANIFESTS, Cluster
from lib.machines import Machine

# A line such as `control-a: stopping etcd`.
STEP = re.compile(r"(control-\w): (\w+ing [^/:]*)")
RUN_SECONDS = 1800
POLL_SECONDS = 0.005
PENDING_STEP = "/etc/kubernetes/kelson/pending-step.sh"

Moment = Callable[[Machine], bool]


def agents(machine: Machine) -> list[int]:
    """The processes that carry out an operation on a machine. The suite's /proc has only the suite's processes."""
    namespace = os.readlink(f"/proc/{machine.first_process}/ns/pid")
    found = []
    for process in filter(str.isdigit, os.listdir("/proc")):
        with contextlib.suppress(OSError):
            is_there = os.readlink(f"/proc/{process}/ns/pid") == namespace
            if is_there and b"\0--on-machine\0" in Path(f"/proc/{process}/cmdline").read_bytes():
                found.append(int(process))
    return found


def has_agent(machine: Machine) -> bool:
    return bool(agents(machine))


def has_pod(name: str) -> Moment:
    return lambda machine: machine.path(f"{MANIFESTS}/{name}.yaml").exists()


def lacks_pod(name: str) -> Moment:
    return lambda machine: not has_pod(name)(machine)


def store_logs(text: str) -> Moment:
    pattern = "kube-system_kelson-store-*/*/*.log"
    return lambda machine: any(text in log.read_text() for log in machine.path("/var/log/pods").glob(pattern))


class Command:
    """One run. Its output is appended to adopt.log."""

    def __init__(self, cluster: Cluster, *flags: str) -> None:
        self.cluster = cluster
        self.lines: list[str] = []
        self.deadline = time.monotonic() + RUN_SECONDS
        # This is not the machine that coordinates.
        entry = f"admin@{cluster.controls[1].address}"
        command = [str(cluster.programs.kelson), "adopt", entry, f"--ssh-config={cluster.ssh.config}", *flags]
        self.process = subprocess.Popen(
            command, stdout=subprocess.PIPE, stderr=subprocess.STDOUT, text=True, start_new_session=True
        )
        self.reader = threading.Thread(target=self.read, args=[flags], daemon=True)
        self.reader.start()

    def read(self, flags: tuple[str, ...]) -> None:
        with (self.cluster.logs / "adopt.log").open("a", buffering=1) as log:
            log.write(f"$ kelson adopt {' '.join(flags)}\n")
            for line in self.process.stdout or ():
                self.lines.append(line.rstrip())
                log.write(f"{time.strftime('%T')} {line}")

    def finish(self, status: int = 0) -> str:
        """Waits for the end with this status, and returns the output."""
        self.process.wait(self.deadline - time.monotonic())
        self.reader.join()
        if self.process.returncode != status:
            raise RuntimeError(
                f"kelson adopt has ended with {self.process.returncode}:\n" + "\n".join(self.lines[-15:])
            )
        return "\n".join(self.lines)

    def is_running(self) -> bool:
        return self.reader.is_alive() and time.monotonic() < self.deadline

    def steps(self) -> Iterator[tuple[Machine, str]]:
        """Yields each step when it begins."""
        machines = {machine.name: machine for machine in self.cluster.controls}
        position = 0
        while self.is_running():
            time.sleep(POLL_SECONDS)
            for line in self.lines[position:]:
                position += 1
                if step := STEP.match(line):
                    yield machines[step[1]], step[2].strip()

    def kill(self, machine: Machine, moment: Moment, resumes: bool = False) -> bool:
        """Kills the command, its ssh and its agent at a moment of this step, or else at the step's end.

        Unless the machine `resumes` the step, it stays half changed. Returns whether an agent was running.
        """
        begun = len(self.lines)
        while self.is_running() and not any(map(STEP.match, self.lines[begun:])) and not moment(machine):
            time.sleep(POLL_SECONDS)
        victims = agents(machine)
        if not resumes:
            machine.path(PENDING_STEP).unlink(missing_ok=True)
        os.killpg(self.process.pid, signal.SIGKILL)
        for victim in victims:
            with contextlib.suppress(ProcessLookupError):
                os.kill(victim, signal.SIGKILL)
        self.finish(-signal.SIGKILL)
        return bool(victims)
