"""Machines in namespaces of their own, on networks that one router connects.

The caller's network namespace is the router, so the caller must be isolated (`control_plane.restart_isolated`). It
reaches every machine, and has no routes to pods or Services. All addresses are private or reserved for documentation.
"""

import contextlib
import os
import shutil
import signal
import subprocess
import tempfile
from collections.abc import Iterator, Sequence
from pathlib import Path

from lib.checkout import REPOSITORY
from lib.control_plane import ADDRESS, poll

MACHINE_SCRIPT = REPOSITORY / "tests/suites/lib/machine.sh"
# The first three numbers of each network. Only answers get from the others into `private`, as behind a home router.
NETWORKS = {"east": "198.51.100", "west": "203.0.113", "private": "192.168.7"}
NAT_ADDRESS = ADDRESS
ROUTER_RULES = f"""table ip router {{
  chain out {{ type nat hook postrouting priority 100; iifname private oifname != private snat to {NAT_ADDRESS}; }}
  chain forward {{ type filter hook forward priority 0; oifname private iifname != private ct state new drop; }}
  chain input {{ type filter hook input priority 0; iifname != lo ip daddr {NAT_ADDRESS} ct state new drop; }}
}}"""
# Joins the control groups in the first argument, and runs the rest. In version 2, processes are in the group `init`.
ENTER = 'for g in $0; do [ -d "$g/init" ] && g=$g/init; echo $$ >"$g/cgroup.procs"; done; exec "$@"'
READY_SECONDS = 600


def ip(arguments: str) -> None:
    subprocess.run(["ip", *arguments.split()], check=True)


def group_parents() -> list[Path]:
    """Returns the control group of this process in each hierarchy, so that its limits also hold for the nodes."""
    if Path("/sys/fs/cgroup/cgroup.controllers").exists():
        # In version 2, only the root can have both processes and children with controllers.
        return [Path("/sys/fs/cgroup")]
    own = dict(line.split(":", 2)[1:] for line in Path("/proc/self/cgroup").read_text().splitlines())
    parents = []
    for _, target, kind, options, *_ in map(str.split, Path("/proc/self/mounts").read_text().splitlines()):
        for controllers, group in own.items():
            if kind == ("cgroup" if controllers else "cgroup2") and controllers.split(",")[0] in [
                "",
                *options.split(","),
            ]:
                parents.append(Path(target + group))
    return parents


def remove_group(group: Path) -> bool:
    """Removes a control group with those below it. That fails while one has processes."""
    for folder, _, _ in os.walk(group, topdown=False):
        with contextlib.suppress(OSError):
            os.rmdir(folder)
    return not group.exists()


@contextlib.contextmanager
def control_groups(node: str) -> Iterator[list[Path]]:
    """Yields new control groups for a node. Kubelets in the same groups would end each other's pods."""
    groups = [Path(tempfile.mkdtemp(prefix=f"kelson-{node}-", dir=parent)) for parent in group_parents()]
    try:
        for group in groups:
            # In version 1, a new set of processors is empty.
            for name in ("cpuset.cpus", "cpuset.mems") if (group / "cpuset.mem_exclusive").exists() else ():
                (group / name).write_text((group.parent / name).read_text())
        yield groups
    finally:
        poll(lambda: all([remove_group(group) for group in groups]), f"the end of the processes in {groups[0]}")


def children(process: int) -> list[int]:
    with contextlib.suppress(OSError):
        return [int(child) for child in Path(f"/proc/{process}/task/{process}/children").read_text().split()]
    return []


class Service:
    """A program that runs on a machine."""

    def __init__(self, command: Sequence[str], log: Path) -> None:
        self.log = log
        with log.open("ab") as output:
            self.offset = output.tell()
            self.process = subprocess.Popen(command, stdin=subprocess.DEVNULL, stdout=output, stderr=output)

    def output(self) -> str:
        """Returns what this start of the program has printed."""
        return self.log.read_bytes()[self.offset :].decode(errors="replace")

    def wait_until_ready(self) -> None:
        def is_ready() -> bool:
            if self.process.poll() is not None:
                raise RuntimeError(f"{self.log} ends with: {self.output()[-2000:]}")
            return "ready" in self.output().splitlines()

        poll(is_ready, f"`ready` in {self.log}", READY_SECONDS)

    def id(self) -> int:
        """Returns the ID of the program's process, which is a child of `nsenter`."""
        poll(lambda: children(self.process.pid), f"the start of {self.log.stem}")
        return children(self.process.pid)[0]

    def stop(self, number: int = signal.SIGTERM) -> int:
        """Sends a signal, waits for the end, and returns the exit code."""
        if self.process.poll() is None:
            os.kill(self.id(), number)
        return self.process.wait(120)


class Machine:
    """Has its own network, processes and control groups. Its /run, /var/lib and /var/log are in memory."""

    def __init__(self, name: str, address: str, first_process: int, groups: Sequence[Path], logs: Path) -> None:
        self.name, self.address, self.logs = name, address, logs
        self.first_process, self.groups = first_process, groups

    def command(self, *arguments: str | Path) -> list[str]:
        groups = " ".join(map(str, self.groups))
        namespaces = ["--net", "--mount", "--pid", "--uts", "--ipc", "--cgroup"]
        return [
            "sh",
            "-c",
            ENTER,
            groups,
            "nsenter",
            f"--target={self.first_process}",
            *namespaces,
            *map(str, arguments),
        ]

    def attempt(self, *arguments: str | Path) -> subprocess.CompletedProcess[str]:
        """Runs a command that may fail."""
        return subprocess.run(self.command(*arguments), capture_output=True, text=True, timeout=300, check=False)

    def run(self, *arguments: str | Path) -> str:
        """Runs a command that must succeed, and returns its output."""
        result = self.attempt(*arguments)
        if result.returncode != 0:
            raise RuntimeError(f"{self.name}: {arguments[:3]}: {result.stderr}")
        return result.stdout

    def start(self, *arguments: str | Path) -> Service:
        """Starts a program, whose output is appended to the machine's log."""
        return Service(self.command(*arguments), self.logs / f"{self.name}.log")

    def path(self, path: str) -> Path:
        """Returns where the caller finds an absolute path of the machine."""
        return Path(f"/proc/{self.first_process}/root{path}")

    def set_connected(self, is_connected: bool) -> None:
        """Lets its packets pass, or drops them without any message. Its own link stays up."""
        verb = "delete" if is_connected else "add"
        subprocess.run(["nft", verb, "element", "bridge", "cables", "cut", f"{{ {self.name} }}"], check=True)

    def save_logs(self) -> None:
        for log in self.path("/var/lib/kelson").glob("*/node/log/*.log"):
            shutil.copy(log, self.logs / self.name)


class Lab:
    """The networks. All machines end with `stack`."""

    def __init__(self, stack: contextlib.ExitStack, logs: Path) -> None:
        self.stack, self.logs, self.count = stack, logs.absolute(), 0
        (logs / "etc").mkdir(parents=True, exist_ok=True)
        # No server answers there, so no name outside the cluster is resolved.
        (logs / "etc/resolv.conf").write_text(f"nameserver {NETWORKS['east']}.1\n")
        ip("route flush exact 0.0.0.0/0")
        Path("/proc/sys/net/ipv4/ip_forward").write_text("1")
        for name, prefix in NETWORKS.items():
            ip(f"link add {name} up type bridge")
            ip(f"address add {prefix}.1/24 dev {name}")
        cables = """table bridge cables {
          set cut { type ifname; }
          chain sent { type filter hook prerouting priority 0; iifname @cut meta protocol ip drop; }
          chain received { type filter hook postrouting priority 0; oifname @cut meta protocol ip drop; }
        }"""
        subprocess.run(["nft", "-f", "-"], input=f"{ROUTER_RULES}\n{cables}\n", text=True, check=True)

    def machine(self, name: str, network: str) -> Machine:
        """Adds a machine to one of `NETWORKS`. Its name has at most 15 characters."""
        # A node refuses a folder of logs that has the files of an earlier run.
        shutil.rmtree(self.logs / name, ignore_errors=True)
        self.count += 1
        return self.stack.enter_context(self._running(name, network, f"{NETWORKS[network]}.{10 + self.count}"))

    @contextlib.contextmanager
    def booted(self, name: str, network: str, address: str, disk: Path) -> Iterator[Machine]:
        """Runs a machine whose /var/lib and /var/log are in `disk`. The end of the context cuts its power."""
        with self._running(name, network, address) as machine:
            machine.run("umount", "/var/lib/kelson/node/log")
            for folder in ("lib", "log"):
                (disk / folder).mkdir(parents=True, exist_ok=True)
                machine.run("mount", "--bind", "--make-private", "--make-shared", disk / folder, f"/var/{folder}")
            yield machine

    @contextlib.contextmanager
    def _running(self, name: str, network: str, address: str) -> Iterator[Machine]:
        with control_groups(name) as groups:
            command = [str(MACHINE_SCRIPT), name, address, network, f"{NETWORKS[network]}.1"]
            command += [str(self.logs), "sh", "-c", "echo up; exec sleep infinity"]
            environment = os.environ | {"GROUP_FOLDERS": "\n".join(map(str, groups))}
            with subprocess.Popen(command, stdout=subprocess.PIPE, env=environment) as holder:
                try:
                    if holder.stdout is None or holder.stdout.readline() != b"up\n":
                        raise RuntimeError(f"the machine {name} does not start")
                    machine = Machine(name, address, children(holder.pid)[0], groups, self.logs)
                    try:
                        yield machine
                    finally:
                        machine.save_logs()
                finally:
                    holder.kill()
                    # The kernel removes the link only some time later, and the next machine may have this name.
                    subprocess.run(["ip", "link", "delete", name], capture_output=True, check=False)
