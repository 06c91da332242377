"""Memory, CPU time and disk writes of an idle server and worker, next to etcd with Kubernetes' programs. Needs root.

Both control planes run at the same time, each with one worker. All data is on the disk of the results.
kube-controller-manager and kube-scheduler are conda-forge's.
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
from collections.abc import Sequence
from pathlib import Path
from typing import NamedTuple

from lib.arguments import path_parser, require_root
from lib.control_plane import TOKEN, answers, install_from_conda, is_isolated, poll, restart_isolated
from lib.figures import report_table
from lib.machines import Lab, Machine
from lib.outcomes import report_totals

# By the names of their processes, which have at most 15 characters.
CONTROL_PLANE = ["etcd", "kube-apiserver", "kube-controller", "kube-scheduler"]
NODE = ["kubelet", "kube-proxy", "containerd"]


class Usage(NamedTuple):
    resident_bytes: int
    cpu_seconds: float
    written_bytes: int


def usage(machine: Machine, names: Sequence[str]) -> Usage:
    """Adds up the processes with these names on a machine. Each name must have one."""
    namespace, found = os.readlink(f"/proc/{machine.first_process}/ns/pid"), {}
    for process in Path("/proc").glob("[0-9]*"):
        with contextlib.suppress(FileNotFoundError, ProcessLookupError):
            name = (process / "comm").read_text().strip()
            if name in names and os.readlink(process / "ns/pid") == namespace:
                text = (process / "status").read_text() + (process / "io").read_text()
                resident, written = (int(re.findall(rf"\n{key}:\s+(\d+)", text)[0]) for key in ("VmRSS", "write_bytes"))
                ticks = sum(map(int, (process / "stat").read_text().rpartition(")")[2].split()[11:13]))
                found[name] = Usage(resident * 1024, ticks / os.sysconf("SC_CLK_TCK"), written)
    if set(found) != set(names):
        sys.exit(f"{machine.name} does not run {set(names) - set(found)}; see {machine.logs}")
    return Usage(*map(sum, zip(*found.values(), strict=True)))


def start_kubernetes(options: argparse.Namespace, machine: Machine, data: Path) -> Path:
    """Starts the four programs with their defaults, and with what a worker needs. Returns the kubeconfig."""
    url, key, certificate = f"https://{machine.address}:6443", data / "ca.key", data / "ca.crt"
    command = ["openssl", "req", "-x509", "-newkey", "rsa:2048", "-nodes", "-subj", "/CN=ca", "-out", str(certificate)]
    names = f"subjectAltName=IP:{machine.address}"
    subprocess.run([*command, "-keyout", key, "-addext", names], check=True, capture_output=True)
    (data / "tokens").write_text(f"{TOKEN},admin,1,system:masters\n")
    kubeconfig = {
        "current-context": "idle",
        "contexts": [{"name": "idle", "context": {"cluster": "idle", "user": "admin"}}],
        "clusters": [{"name": "idle", "cluster": {"server": url, "certificate-authority": str(certificate)}}],
        "users": [{"name": "admin", "user": {"token": TOKEN}}],
    }
    (data / "kubeconfig").write_text(json.dumps({"apiVersion": "v1", "kind": "Config"} | kubeconfig))
    machine.start(options.peers / "etcd", f"--data-dir={data}/etcd")
    flags = ["--etcd-servers=http://127.0.0.1:2379", f"--token-auth-file={data}/tokens", "--allow-privileged"]
    flags += [f"--tls-cert-file={certificate}", f"--tls-private-key-file={key}", f"--client-ca-file={certificate}"]
    flags += [f"--service-account-key-file={key}", f"--service-account-signing-key-file={key}"]
    flags += ["--service-account-issuer=https://kubernetes.default.svc", "--service-cluster-ip-range=10.96.0.0/12"]
    machine.start(
        options.peers / "kube-apiserver", *flags, "--authorization-mode=Node,RBAC", "--enable-bootstrap-token-auth"
    )
    poll(lambda: answers(f"{url}/readyz"), "kube-apiserver")
    # kube-apiserver lacks the roles with which Kelson's workers join.
    subjects = [{"kind": "Group", "name": name} for name in ("system:bootstrappers", "system:serviceaccounts")]
    role = {"kind": "ClusterRole", "name": "cluster-admin"}
    binding = json.dumps({"metadata": {"name": "workers"}, "subjects": subjects, "roleRef": role})
    request = ["curl", "--fail", "--noproxy", "*", "--cacert", str(certificate), "--oauth2-bearer", TOKEN]
    machine.run(*request, "--json", binding, f"{url}/apis/rbac.authorization.k8s.io/v1/clusterrolebindings")
    tools, access = options.results / "kubernetes/bin", f"--kubeconfig={data}/kubeconfig"
    flags = [f"--cluster-signing-cert-file={certificate}", f"--cluster-signing-key-file={key}"]
    flags += [f"--root-ca-file={certificate}", "--allocate-node-cidrs", "--cluster-cidr=10.112.0.0/12"]
    machine.start(tools / "kube-controller-manager", access, *flags)
    machine.start(tools / "kube-scheduler", access)
    return data / "kubeconfig"


def measure(options: argparse.Namespace, stack: contextlib.ExitStack) -> None:
    data = Path(stack.enter_context(tempfile.TemporaryDirectory(dir=options.results)))
    shutil.rmtree(options.results / "logs", ignore_errors=True)
    lab, kelson = Lab(stack, options.results / "logs"), options.kelson
    server, worker, peer, peer_worker = (
        lab.machine(name, "east") for name in ("server", "worker", "peer", "peer-worker")
    )
    # Without CoreDNS neither cluster has a pod.
    server.start(kelson, "server", "--no-node", "--disable=dns", f"--data-dir={data}/server").wait_until_ready()
    token = server.run(kelson, "node", "token", f"--kubeconfig={data}/server/admin.kubeconfig").strip()
    join, programs = [kelson, "node", "join"], f"--program-dir={options.peers}"
    node = worker.start(*join, f"https://{server.address}:6443", f"--token={token}", programs, f"--data-dir={data}/a")
    (data / "join").write_text(
        peer.run(kelson, "node", "token", f"--kubeconfig={start_kubernetes(options, peer, data)}")
    )
    peer_worker.start(*join, data / "join", programs, f"--data-dir={data}/b")
    node.wait_until_ready()
    poll(lambda: answers(f"https://{peer.address}:6443/api/v1/nodes/{peer_worker.name}"), "the other worker")
    own = [kelson.name[:15]]
    rows = {
        "`kelson server --no-node`": (server, own),
        "etcd, kube-apiserver, kube-controller-manager, kube-scheduler": (peer, CONTROL_PLANE),
        "`kelson node join`, without the programs that it runs": (worker, own),
        "its kubelet, kube-proxy and containerd": (worker, NODE),
        "the same three in the other cluster": (peer_worker, NODE),
    }
    time.sleep(options.settle)
    before = [usage(*row) for row in rows.values()]
    time.sleep(options.seconds)
    after = [usage(*row) for row in rows.values()]
    for program in ("kube-controller-manager", "kube-scheduler"):
        print(f"{program}: {peer.run(options.results / 'kubernetes/bin' / program, '--version').strip()}")
    table = []
    for name, first, last in zip(rows, before, after, strict=True):
        cpu = 100 * (last.cpu_seconds - first.cpu_seconds) / options.seconds
        written = (last.written_bytes - first.written_bytes) / options.seconds / 1024
        table.append([name, f"{last.resident_bytes >> 20} MiB", f"{cpu:.2f} %", f"{written:.1f} KiB/s"])
    report_table(["processes", "resident memory", "CPU, of one core", "disk writes"], table)
    report_totals(passed=len(rows))


def main() -> None:
    parser = path_parser(__doc__, "kelson", "peers", "results")
    parser.add_argument("--settle", type=float, default=60, help="seconds between the start and the measurement")
    parser.add_argument("--seconds", type=float, default=300, help="duration of the measurement")
    options = parser.parse_args()
    require_root()
    if not is_isolated():
        install_from_conda(options.results / "kubernetes", "kubernetes-server==1.34.3", "kube-scheduler")
        restart_isolated()
    with contextlib.ExitStack() as stack:
        measure(options, stack)


if __name__ == "__main__":
    main()
