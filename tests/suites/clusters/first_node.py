"""A user with sudo and without the programs of a node gets real nodes, from a local HTTPS mirror. Needs root.

The suite has its own /etc, with that user. The mirror has this machine's programs under the makers' names. Only crictl
and Docker, which the action calls for its registry, are scripts.
"""

import argparse
import contextlib
import functools
import http.server
import json
import os
import shutil
import ssl
import sys
import tempfile
import threading
from collections.abc import Iterator
from pathlib import Path
from subprocess import run

from clusters.real_vms_region import PATIENCE, output
from lib import registry
from lib.arguments import path_parser, require_root
from lib.control_plane import ADDRESS, is_isolated, restart_isolated, running
from lib.outcomes import run_steps
from lib.program_mirror import NETWORK_FOLDERS, fill_mirror

USER, OTHER_USER = 61_001, 61_002
MIRROR_PORT = 8443
WAIT = f"kubectl wait --timeout={PATIENCE}s --for=condition=Ready"


def write_script(file: Path, text: str) -> None:
    file.write_text(f"#!/bin/sh\n{text}\n")
    file.chmod(0o755)


class Machine:
    """The home directories of root and the user, the user's installation of Kelson, and the mirror."""

    def __init__(self, options: argparse.Namespace, folder: Path) -> None:
        self.options = options
        self.folder = folder
        self.home = folder / "user"
        self.version = output(options.programs / "kubelet", "--version").removeprefix("Kubernetes ")
        self.environment = {
            "PATH": f"{self.home}/.local/bin:/usr/bin:/bin",
            "HOME": str(self.home),
            "KELSON_PROGRAM_MIRROR": f"https://localhost:{MIRROR_PORT}",
            "CURL_CA_BUNDLE": str(folder / "mirror.crt"),
        }

    def shell(self, script: str, user: int = USER, **variables: str) -> str:
        """Runs commands as a user, and returns their standard output."""
        environment = self.environment | variables
        command = ["bash", "-euo", "pipefail", "-c", script]
        return output(*command, env=environment, cwd=self.home, user=user, group=user, extra_groups=[])

    def install_kelson(self) -> None:
        """As `make install` does. sudo does not find it there."""
        programs, libraries = self.home / ".local/bin", self.home / ".local/lib/kelson"
        for made in (programs, libraries, self.folder / "root"):
            made.mkdir(parents=True)
        shutil.copy(self.options.kelson, programs / "kelson")
        shutil.copy(self.options.kubectl, programs / "kubectl")
        for word in output("ldd", self.options.kelson).split():
            if word.endswith("/librocksdb.so"):
                shutil.copy(word, libraries)
        shutil.copytree(".ci/action", self.home / "action")
        for name, archive in (("box:1", "box.tar"), ("registry.test/pulled:1", "pulled.tar")):
            busybox = f"--busybox={shutil.which('busybox')}"
            output(self.options.kelson, "node", "image", name, busybox, f"--output={self.home / archive}")
        output("chown", "-R", f"{USER}:{USER}", self.home)

    def serve_mirror(self) -> None:
        key, certificate = self.folder / "mirror.key", self.folder / "mirror.crt"
        request = "req -x509 -newkey rsa:2048 -nodes -subj /CN=localhost -addext subjectAltName=DNS:localhost"
        output("openssl", *request.split(), "-keyout", key, "-out", certificate)
        context = ssl.SSLContext(ssl.PROTOCOL_TLS_SERVER)
        context.load_cert_chain(certificate, key)

        handler = functools.partial(http.server.SimpleHTTPRequestHandler, directory=str(self.folder / "mirror"))
        server = http.server.ThreadingHTTPServer(("127.0.0.1", MIRROR_PORT), handler)
        server.socket = context.wrap_socket(server.socket, server_side=True)
        threading.Thread(target=server.serve_forever, daemon=True).start()

    def make_bare(self) -> None:
        """Hides the programs that Kelson downloads, and adds the users. Only this mount namespace changes."""
        for folder in filter(Path.is_dir, NETWORK_FOLDERS):
            output("mount", "-t", "tmpfs", "tmpfs", folder)
        for name in ("runc", "containerd", "kubelet"):
            for file in filter(Path.is_file, (Path(folder, name) for folder in ("/usr/bin", "/usr/sbin"))):
                output("mount", "--bind", "/dev/null", file)
        upper, work = self.folder / "etc", self.folder / "etc-work"
        upper.mkdir()
        work.mkdir()
        output("mount", "-t", "overlay", "-o", f"lowerdir=/etc,upperdir={upper},workdir={work}", "overlay", "/etc")
        # sudo keeps its state there.
        output("mount", "-t", "tmpfs", "-o", "mode=755", "tmpfs", "/run")

        users = {"root": (0, self.folder / "root"), "user": (USER, self.home), "other": (OTHER_USER, self.home)}
        files = {
            "passwd": "".join(f"{name}:x:{id}:{id}::{home}:/bin/sh\n" for name, (id, home) in users.items()),
            "shadow": "".join(f"{name}:*:1::::::\n" for name in users),
            "sudoers": "Defaults env_reset, secure_path=/usr/sbin:/usr/bin:/sbin:/bin\nuser ALL=(ALL) NOPASSWD: ALL\n",
            "hosts": f"127.0.0.1 localhost {os.uname().nodename}\n",
            "resolv.conf": f"nameserver {ADDRESS}\noptions timeout:1 attempts:1\n",
        }
        for name, text in files.items():
            Path("/etc", name).unlink(missing_ok=True)
            Path("/etc", name).write_text(text)
        (self.folder / "root").chmod(0o700)

    def assert_nothing_is_left(self) -> None:
        """No file of root is in the user's home, no cluster exists, and commands no longer ask for root."""
        assert not output("find", self.home, "!", "-user", str(USER))
        assert not (self.folder / "root/.local/share/kelson").exists()
        assert self.shell("PATH=~/.local/bin kelson cluster list -o json") == "[]"


def one_command_creates_a_cluster_of_kind(machine: Machine) -> None:
    mounts = [{"hostPath": str(machine.folder / "root/missing"), "containerPath": "/data"}]
    nodes = [{"role": "control-plane", "extraMounts": mounts}]
    file = json.dumps({"kind": "Cluster", "apiVersion": "kind.x-k8s.io/v1alpha4", "nodes": nodes})
    image = f"kindest/node:{machine.version}@sha256:{'0' * 64}"
    print(machine.shell(f'kelson kind create cluster --image {image} --config <(echo "$FILE") 2>&1', FILE=file))

    node = json.loads(machine.shell("kubectl get node kind-control-plane -o json"))
    assert node["status"]["nodeInfo"]["kubeletVersion"] == machine.version
    assert len(list(machine.home.glob(".cache/kelson/programs/*/SHA256SUMS"))) == 4
    assert not (machine.folder / "root/.cache").exists()


def a_pod_runs_and_resolves_names(machine: Machine) -> None:
    machine.shell("kelson kind load image-archive <(cat box.tar)")
    machine.shell(f"kubectl run box --image box:1 --command -- sleep 1000; {WAIT} pods --all -A")
    assert "10.96.0.1" in machine.shell("kubectl exec box -- nslookup -type=a kubernetes.default.svc.cluster.local")


def commands_find_the_clusters_of_root_and_of_the_user(machine: Machine) -> None:
    def names(flags: str) -> list[str]:
        return sorted(cluster["name"] for cluster in json.loads(machine.shell(f"kelson cluster {flags} -o json")))

    assert names("list -g kind") == ["kind"]
    machine.shell("kelson kind create cluster --name own", KELSON_KIND_NODES="simulated")
    assert names("list -g kind") == sorted(machine.shell("kelson kind get clusters").split()) == ["kind", "own"]
    assert machine.shell("PATH=~/.local/bin kelson kind get nodes --name own") == "own-control-plane"
    assert machine.shell("kelson cluster show absent 2>/dev/null || echo $?") == "1"

    machine.shell("kelson cluster export-logs kind logs -g kind; test -s logs/kind-control-plane/kubelet.log")
    assert names("delete --all -g kind") == ["kind", "own"]
    machine.assert_nothing_is_left()


def kelson_cluster_uses_the_cache(machine: Machine) -> None:
    create = f"kelson cluster create e2e --real --kubernetes-version {machine.version} --kubeconfig new/config"
    machine.shell(f"echo 'images: [box.tar]' | {create} --config -", KELSON_PROGRAM_MIRROR="absent")
    assert machine.version in machine.shell("kubectl --kubeconfig new/config get nodes")
    machine.shell("kelson cluster delete e2e")
    machine.assert_nothing_is_left()


def the_kind_of_tools_with_sudo_is_seen_by_kelson_cluster(machine: Machine) -> None:
    tools = 'eval "$(kelson tools --sudo tools)"'
    machine.shell(f"{tools}; kind create cluster", KELSON_KIND_NODES="simulated")
    assert (machine.folder / "root/.local/share/kelson/cloud").is_dir()
    assert "kind" in machine.shell("kelson cluster list -g kind").split()
    machine.shell(f"{tools}; kind delete cluster")
    machine.assert_nothing_is_left()


def a_user_whom_sudo_refuses_gets_a_remedy(machine: Machine) -> None:
    home = machine.folder / "other"
    home.mkdir()
    os.chown(home, OTHER_USER, OTHER_USER)
    cache = str(machine.home / ".cache/kelson/programs")
    create = f"setsid --wait kelson kind create cluster --image kindest/node:{machine.version} 2>&1 </dev/null || true"
    printed = machine.shell(create, OTHER_USER, HOME=str(home), KELSON_PROGRAM_CACHE=cache)
    assert "did not get it with sudo" in printed and "KELSON_KIND_NODES=simulated" in printed, printed
    assert not any(file.is_file() for file in home.rglob("*"))


def the_action_creates_a_cluster_with_a_registry(machine: Machine) -> None:
    write_script(machine.home / ".local/bin/docker", 'echo "$*" >>~/docker.log; echo 0123abcd')
    os.chown(machine.home / ".local/bin/docker", USER, USER)
    variables = {
        name: str(machine.home / name) for name in ("GITHUB_PATH", "GITHUB_ENV", "GITHUB_OUTPUT", "GITHUB_STATE")
    }
    variables |= {"RUNNER_TEMP": str(machine.home), "INPUT_CLUSTER": "(automatic)", "INPUT_REGISTRY": "true"}
    variables |= {"INPUT_CLOUD_PROVIDER": "true", "INPUT_NODE_IMAGE": f"kindest/node:{machine.version}"}
    node = shutil.which("node")
    machine.shell(f"{node} action/main.mjs", USER, **variables)
    assert "LOCAL_REGISTRY=kind-registry:5000" in (machine.home / "GITHUB_OUTPUT").read_text()

    serve = [sys.executable, registry.__file__, "127.0.0.1", "5000", str(machine.home / "pulled.tar")]
    with running(serve, machine.folder / "registry.log"):
        machine.shell("curl --fail --retry 20 --retry-connrefused http://kind-registry:5000/v2/pulled/manifests/1")
        machine.shell(
            f"kubectl run pulled --image kind-registry:5000/pulled:1 --command -- sleep 1000; {WAIT} pod/pulled"
        )
    machine.shell("kubectl expose pod pulled --port 80 --type LoadBalancer")
    machine.shell(f"kubectl wait --timeout={PATIENCE}s service/pulled --for=jsonpath={{.status.loadBalancer.ingress}}")

    state = dict(line.split("=", 1) for line in (machine.home / "GITHUB_STATE").read_text().splitlines())
    machine.shell(f"{node} action/post.mjs", USER, **variables, **{f"STATE_{name}": state[name] for name in state})
    assert (machine.home / "docker.log").read_text().endswith("rm --force -- 0123abcd\n")
    machine.assert_nothing_is_left()


STEPS = [
    one_command_creates_a_cluster_of_kind,
    a_pod_runs_and_resolves_names,
    commands_find_the_clusters_of_root_and_of_the_user,
    kelson_cluster_uses_the_cache,
    the_kind_of_tools_with_sudo_is_seen_by_kelson_cluster,
    a_user_whom_sudo_refuses_gets_a_remedy,
    the_action_creates_a_cluster_with_a_registry,
]


@contextlib.contextmanager
def bare_machine(options: argparse.Namespace) -> Iterator[Machine]:
    # The user must reach the folder, so it is not in root's cache.
    with tempfile.TemporaryDirectory(prefix="kelson-", dir="/var/tmp") as name:
        os.umask(0o022)
        os.chmod(name, 0o755)
        machine = Machine(options, Path(name))
        machine.install_kelson()
        fill_mirror(machine.folder / "mirror", options.kelson, machine.version, [options.programs])
        machine.serve_mirror()
        machine.make_bare()
        try:
            yield machine
        finally:
            # Control groups would outlast the namespaces.
            for group in ("kind", "default"):
                delete = [options.kelson, "cluster", "delete", "--all", "--ignore-not-found", "-g", group]
                run(delete, env={"HOME": f"{name}/root", "PATH": os.environ["PATH"]}, capture_output=True)


def main() -> None:
    options = path_parser(__doc__, "kelson", "programs", "kubectl").parse_args()
    require_root()
    if not is_isolated():
        restart_isolated()
    assert os.getppid() == 1, "the suite replaces /etc, so it needs namespaces of its own"

    with bare_machine(options) as machine:
        run_steps(STEPS, machine)


if __name__ == "__main__":
    main()
