"""Kubernetes' load test on Kelson as four processes, and then on etcd with Kubernetes' three programs.

The caller supplies the clusterloader2 binary and the folder with its unmodified `testing/load/config.yaml`. The
nodes of both sides are `kelson nodesim`. Prints CPU time and peak memory of each process, and their ratios.
"""

import argparse
import contextlib
import json
import os
import re
import shutil
import subprocess
import sys
import tempfile
import time
from collections.abc import Iterable, Iterator
from dataclasses import dataclass
from pathlib import Path
from typing import NamedTuple

from lib.arguments import absolute, path_parser
from lib.control_plane import (
    PROGRAMS,
    TOKEN,
    Connection,
    api_server_processes,
    is_isolated,
    link_programs,
    poll,
    restart_isolated,
    running,
    write_kubeconfig,
)
from lib.figures import markdown_table, report_figure, report_table
from lib.outcomes import checked
from monitoring import cost

KELSON, KUBERNETES = "kelson", "kubernetes"
TITLES = {KELSON: "Kelson", KUBERNETES: "Kubernetes"}
ROLES = dict(zip(PROGRAMS, ("store", "API server", "controllers", "scheduler"), strict=True))
NODES = "nodesim"
SECURE_PORTS = {"kube-controller-manager": 10257, "kube-scheduler": 10259}
# Relative to the folder of the configuration.
CONFIG = "testing/load/config.yaml"

PODS_PER_SECOND = 50
# As in `kelson bench load`, so that the limits of Kubernetes' controllers and scheduler do not set the pace.
CLIENT_RATE = 10 * PODS_PER_SECOND
# With fewer, the time for the scaling rounds to 0 s at that rate, and clusterloader2 refuses the test.
MIN_NODES = 7
STORE_QUOTA_BYTES = 8 << 30
OVERRIDES = {
    "CL2_LOAD_TEST_THROUGHPUT": PODS_PER_SECOND,
    "CL2_DEFAULT_QPS": PODS_PER_SECOND,
    # These need a provisioner of volumes, system pods, and real kernels.
    "CL2_ENABLE_PVS": False,
    "ENABLE_SYSTEM_POD_METRICS": False,
    "CL2_ENABLE_CLUSTER_OOMS_TRACKER": False,
    # In seconds. A phase that is stuck fails sooner.
    "CL2_CREATE_OPERATION_TIMEOUT_BUFFER": 240,
    "CL2_UPDATE_OPERATION_TIMEOUT_BUFFER": 240,
    "CL2_DELETE_OPERATION_TIMEOUT_BUFFER": 240,
}

Processes = dict[str, subprocess.Popen[bytes]]


class Usage(NamedTuple):
    cpu_seconds: float
    peak_mib: float


@dataclass(frozen=True)
class Run:
    has_passed: bool
    # By the names of PROGRAMS, and NODES.
    usage: dict[str, Usage]

    def total(self, names: Iterable[str]) -> Usage:
        return Usage(*map(sum, zip(*(self.usage[name] for name in names), strict=True)))


def usage(pid: int) -> Usage:
    process = Path(f"/proc/{pid}")
    ticks = sum(map(int, (process / "stat").read_text().rpartition(")")[2].split()[11:13]))
    peak_kib = int((process / "status").read_text().partition("VmHWM:")[2].split()[0])
    return Usage(ticks / os.sysconf("SC_CLK_TCK"), peak_kib / 1024)


def require_running(processes: Processes, folder: Path) -> None:
    for name, process in processes.items():
        if process.poll() is not None:
            sys.exit(f"{name} ended with status {process.returncode}; see {folder}/{name}.log")


def schedulable_nodes(url: str) -> int:
    """A node has a taint until the controllers have seen it Ready."""
    connection = Connection(url, TOKEN)
    with contextlib.closing(connection.http):
        nodes = json.loads(connection.send("GET", "/api/v1/nodes"))["items"]
    return sum(not node["spec"].get("taints") for node in nodes)


@contextlib.contextmanager
def cluster(folder: Path, kelson: Path, nodes: int, samples: Path | None) -> Iterator[Processes]:
    """Runs the four programs of a folder and simulated nodes. Yields when all nodes take pods.

    With a file for `samples`, the four programs are scraped and profiled.
    """
    with contextlib.ExitStack() as stack:
        # The folder for temporary files may be in memory, where a sync costs nothing.
        data = Path(stack.enter_context(tempfile.TemporaryDirectory(dir=folder)))
        # Pods mount a CA, and the simulated kubelets sign their certificate with one. No client verifies with it.
        command = ["openssl", "req", "-x509", "-newkey", "rsa:2048", "-nodes", "-days", "365", "-subj", "/CN=ca"]
        subprocess.run([*command, "-keyout", data / "ca.key", "-out", data / "ca.crt"], check=True, capture_output=True)

        clients = {
            "kube-controller-manager": ["--use-service-account-credentials", f"--root-ca-file={data}/ca.crt"],
            "kube-scheduler": [],
        }
        users = {name: f"system:{name}" for name in clients}
        quota = [f"--quota-backend-bytes={STORE_QUOTA_BYTES}"]
        api = stack.enter_context(api_server_processes(folder, data, store_flags=quota, users=list(users.values())))
        processes = {"etcd": api.store, "kube-apiserver": api.server}

        for name, flags in clients.items():
            write_kubeconfig(data / name, api.url, users[name], token=users[name])
            # A leader ends when the store stalls, which would end the measurement.
            command = [f"{folder}/{name}", f"--kubeconfig={data}/{name}", "--leader-elect=false"]
            scraped = [f"--secure-port={SECURE_PORTS[name]}", "--authorization-always-allow-paths=/metrics"]
            command += scraped if samples else ["--secure-port=0"]
            command += [f"--kube-api-qps={CLIENT_RATE}", f"--kube-api-burst={CLIENT_RATE}", *flags]
            processes[name] = stack.enter_context(running(command, folder / f"{name}.log"))

        command = [str(kelson), NODES, f"--nodes={nodes}", f"--kubeconfig={folder}/kubeconfig", f"--cert-dir={data}"]
        processes[NODES] = stack.enter_context(running(command, folder / f"{NODES}.log"))

        def ready() -> bool:
            require_running(processes, folder)
            return schedulable_nodes(api.url) == nodes

        poll(ready, f"{nodes} nodes; see the logs in {folder}")
        if samples:
            servers = [api.store_url, api.url, *(f"https://127.0.0.1:{port}" for port in SECURE_PORTS.values())]
            pids = [processes[name].pid for name in PROGRAMS]
            stack.enter_context(cost.sampled(pids, [f"{server}/metrics" for server in servers], samples))
        yield processes


def load_test(options: argparse.Namespace, folder: Path, processes: Processes) -> bool:
    """Runs clusterloader2 to its end. If it fails, prints its errors."""
    (folder / "overrides.json").write_text(json.dumps(OVERRIDES))
    command = [options.clusterloader2, f"--testconfig={CONFIG}", f"--nodes={options.nodes}"]
    command += [f"--testoverrides={file}" for file in (folder / "overrides.json", *options.overrides)]
    # With a managed provider it expects no access to the machines of the control plane.
    command += ["--provider=aks", "--enable-exec-service=false"]
    command += [f"--kubeconfig={folder}/kubeconfig", f"--report-dir={folder}/reports", "--v=2"]
    log = folder / "clusterloader2.log"
    # clusterloader2 also takes flags and overrides from its environment.
    with running(command, log, cwd=options.configuration, env={}) as client:
        while client.poll() is None:
            require_running(processes, folder)
            time.sleep(0.5)

    if client.returncode:
        text = log.read_text(errors="replace")
        # Its summary of a test, or else the reason why it ended before that.
        errors = re.search(r"\]   (Errors: .*?)\n[IWEF]\d{4} ", text, re.DOTALL)
        print(errors[1] if errors else "\n".join(text.splitlines()[-5:]), f"see {log}", sep="\n")
    return client.returncode == 0


def measure(options: argparse.Namespace, side: str) -> Run:
    folder = options.results / side
    shutil.rmtree(folder, ignore_errors=True)
    link_programs(folder, options.kelson, options.peers if side == KUBERNETES else None)
    print(f"{TITLES[side]} with {options.nodes} nodes; logs and reports are in {folder}", flush=True)
    for program in [options.kelson] if side == KELSON else [folder / name for name in PROGRAMS]:
        print(f"  {program.name}: {subprocess.check_output([program, '--version'], text=True).splitlines()[0]}")

    samples = folder / "perf.data" if options.monitoring_cost else None
    with cluster(folder, options.kelson, options.nodes, samples) as processes:
        before = {name: usage(process.pid) for name, process in processes.items()}
        began = time.monotonic()
        has_passed = load_test(options, folder, processes)
        require_running(processes, folder)
        used = {name: usage(process.pid) for name, process in processes.items()}
        checked(f"the load test on {TITLES[side]} ({time.monotonic() - began:.0f} s)", has_passed)
    if samples:
        has_passed &= cost.is_small(samples)
    during = {name: Usage(last.cpu_seconds - before[name].cpu_seconds, last.peak_mib) for name, last in used.items()}
    return Run(has_passed, during)


def print_table(runs: dict[str, Run]) -> None:
    """A ratio above 1 means that Kelson needs less."""
    heading = ["process", *(f"{TITLES[side]}: {unit}" for side in runs for unit in ("CPU s", "peak MiB"))]
    if len(runs) > 1:
        heading += ["ratio of CPU", "ratio of memory"]

    table = []
    rows = {role: [name] for name, role in ROLES.items()} | {"sum": list(PROGRAMS), "nodes, not in the sum": [NODES]}
    for title, names in rows.items():
        totals = {side: run.total(names) for side, run in runs.items()}
        cells = [cell for total in totals.values() for cell in (f"{total.cpu_seconds:.2f}", f"{total.peak_mib:.0f}")]
        if len(runs) > 1:
            pairs = zip(totals[KUBERNETES], totals[KELSON], strict=True)
            cells += [f"{theirs / ours:.1f}" if ours else "-" for theirs, ours in pairs]
        table.append([title, *cells])
    if len(runs) > 1:
        report_table(heading, table)
    else:
        print(f"\n{markdown_table(heading, table)}")

    for side, run in runs.items():
        if not run.has_passed:
            report_figure(f"the test on {TITLES[side]}", "failed, so its figures may be of a part of the load")


def parse_arguments() -> argparse.Namespace:
    parser = path_parser(__doc__, "kelson")
    parser.add_argument("peers", type=absolute, help="the folder with etcd and Kubernetes' three programs")
    parser.add_argument("configuration", type=absolute, help=f"the folder that has {CONFIG}")
    parser.add_argument("results", type=absolute, help="the folder for logs, reports and the stores' data")
    parser.add_argument("--only", choices=TITLES, help="runs one side")
    parser.add_argument("--nodes", type=int, default=100, metavar="N", help="100 by default; each gets 30 pods")
    parser.add_argument(
        "--overrides", type=absolute, action="append", default=[], metavar="FILE", help="further overrides of the test"
    )
    on_path = shutil.which("clusterloader2")
    parser.add_argument("--clusterloader2", type=absolute, default=on_path, metavar="FILE", help="default: on the PATH")
    parser.add_argument("--monitoring-cost", action="store_true", help="the share of scrubbing and metrics, by perf")
    options = parser.parse_args()

    if not options.clusterloader2:
        parser.error("clusterloader2 is not on the PATH: pass the binary with --clusterloader2 FILE")
    options.sides = [options.only] if options.only else list(TITLES)
    if options.nodes < MIN_NODES:
        parser.error(f"--nodes must be at least {MIN_NODES}")
    if options.monitoring_cost and (options.only != KELSON or not shutil.which("perf")):
        parser.error(f"--monitoring-cost needs --only {KELSON}, and perf on the PATH")
    files = [options.kelson, options.configuration / CONFIG, *options.overrides, options.clusterloader2]
    # `link_programs` would put Kelson in the place of a missing one.
    files += [options.peers / name for name in PROGRAMS if KUBERNETES in options.sides]
    if missing := [str(file) for file in files if not file.is_file()]:
        sys.exit(f"there is no file {', '.join(missing)}")
    return options


def main() -> bool:
    options = parse_arguments()
    options.results.mkdir(parents=True, exist_ok=True)
    if not is_isolated():
        restart_isolated()

    runs: dict[str, Run] = {}
    try:
        for side in options.sides:
            runs[side] = measure(options, side)
    finally:
        # The figures of the first side outlive a crash of the second.
        if runs:
            print_table(runs)
    return all(run.has_passed for run in runs.values())


if __name__ == "__main__":
    sys.exit(not main())
