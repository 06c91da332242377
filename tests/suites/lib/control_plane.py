"""Network namespaces, processes and API servers for the drivers of the long suites."""

import contextlib
import http.client
import json
import os
import socket
import ssl
import subprocess
import sys
import tempfile
import time
import urllib.request
from collections.abc import Callable, Iterator, Sequence
from pathlib import Path
from typing import Any, NamedTuple

# The only address of a namespace besides loopback. kube-apiserver needs one, and a default route.
ADDRESS = "192.0.2.1"
TOKEN = "administrator"
PROGRAMS = ("etcd", "kube-apiserver", "kube-controller-manager", "kube-scheduler")
START_SECONDS = 180
STOP_SECONDS = 5
# A node unpacks all images before it starts its kubelet.
JOIN_SECONDS = 900


def isolated(command: Sequence[str | Path]) -> list[str]:
    """Returns a command that runs without a network, and whose processes all end with it."""
    user = [] if os.geteuid() == 0 else ["--map-root-user"]
    setup = f"ip link set lo up && ip address add {ADDRESS}/32 dev lo && ip route add default dev lo"
    # The shell stays as process 1, so that the command has the usual handling of signals.
    shell = ["sh", "-c", f'{setup} && "$@"; exit $?', "sh"]
    return ["unshare", *user, "--net", "--pid", "--fork", "--mount-proc", "--kill-child", *shell, *map(str, command)]


def is_isolated() -> bool:
    return "KELSON_SUITE_ISOLATED" in os.environ


def own_command() -> list[str]:
    """Returns the command that has started this driver."""
    return [sys.executable, *sys.orig_argv[1:]]


def restart_isolated() -> None:
    """Replaces this driver with a copy that runs in namespaces of its own."""
    command = isolated(own_command())
    sys.stdout.flush()
    os.execvpe(command[0], command, os.environ | {"KELSON_SUITE_ISOLATED": "1"})


def install_from_conda(folder: Path, package: str, program: str) -> None:
    """Installs a package of conda-forge, unless the folder has its program."""
    if not (folder / "bin" / program).exists():
        subprocess.run(["micromamba", "create", "-qy", "-p", folder, "-c", "conda-forge", package], check=True)


def free_ports(count: int) -> list[int]:
    """All are bound at the same time, so that they differ."""
    with contextlib.ExitStack() as stack:
        return [stack.enter_context(socket.create_server(("127.0.0.1", 0))).getsockname()[1] for _ in range(count)]


def poll(condition: Callable[[], Any], what: str, seconds: float = START_SECONDS) -> None:
    deadline = time.monotonic() + seconds
    while not condition():
        if time.monotonic() > deadline:
            raise TimeoutError(f"waited {seconds} s for {what}")
        time.sleep(0.3)


@contextlib.contextmanager
def running(command: Sequence[str | Path], log: Path, **options: Any) -> Iterator[subprocess.Popen[bytes]]:
    """Runs a program with its output in a file, and ends it afterwards."""
    with log.open("wb") as output:
        process = subprocess.Popen(command, stdout=output, stderr=subprocess.STDOUT, **options)
    try:
        yield process
    finally:
        process.terminate()
        try:
            process.wait(STOP_SECONDS)
        except subprocess.TimeoutExpired:
            process.kill()
            process.wait()


@contextlib.contextmanager
def until_ready(command: Sequence[str | Path], log: Path, **options: Any) -> Iterator[None]:
    """Runs a command of Kelson, and yields when it has printed `ready`."""
    with running(command, log, **options) as process:

        def ready() -> bool:
            if process.poll() is not None:
                raise RuntimeError(f"a part of the cluster ended at its start; see {log}")
            return "ready" in log.read_text(errors="replace").splitlines()

        poll(ready, f"the cluster; see {log}", JOIN_SECONDS)
        yield


def link_programs(folder: Path, kelson: Path, real: Path | None = None) -> Path:
    """Fills a folder with Kelson under the names of Kubernetes' programs. Those in the folder `real` come first."""
    folder.mkdir(parents=True, exist_ok=True)
    for name in PROGRAMS:
        (folder / name).unlink(missing_ok=True)
        (folder / name).symlink_to((real / name if real and (real / name).exists() else kelson).resolve())
    if real and not (real / "kube-apiserver").exists():
        sys.exit(f"{real} has no kube-apiserver")
    return folder


class Connection:
    """A connection of one user to an API server that signs its own certificate."""

    def __init__(self, url: str, token: str) -> None:
        context = ssl.SSLContext(ssl.PROTOCOL_TLS_CLIENT)
        context.check_hostname, context.verify_mode = False, ssl.CERT_NONE
        self.http = http.client.HTTPSConnection(url.removeprefix("https://"), context=context, timeout=60)
        self.token = token

    def exchange(self, method: str, path: str, body: Any, kind: str, accept: str = "*/*") -> tuple[int, bytes]:
        """Returns status code and body. A body that is no string is sent as JSON."""
        headers = {"Authorization": f"Bearer {self.token}", "Content-Type": kind, "Accept": accept}
        text = body if body is None or isinstance(body, str) else json.dumps(body)
        self.http.request(method, path, text and text.encode(), headers)
        response = self.http.getresponse()
        return response.status, response.read()

    def succeeds(self, method: str, path: str, body: Any = None) -> bool:
        kind = "application/merge-patch+json" if method == "PATCH" else "application/json"
        return self.exchange(method, path, body, kind)[0] < 300

    def send(
        self, method: str, path: str, body: Any = None, kind: str = "application/json", accept: str = "*/*"
    ) -> bytes:
        """Returns the body of the response, and ends the program if the request fails."""
        status, answer = self.exchange(method, path, body, kind, accept)
        if status >= 300:
            sys.exit(f"{method} {path}: {status} {answer.decode()}")
        return answer


def answers(url: str, token: str = TOKEN) -> bool:
    # The server signs its own certificate.
    context = ssl.SSLContext(ssl.PROTOCOL_TLS_CLIENT)
    context.check_hostname, context.verify_mode = False, ssl.CERT_NONE
    opener = urllib.request.build_opener(urllib.request.ProxyHandler({}), urllib.request.HTTPSHandler(context=context))
    headers = {"Authorization": f"Bearer {token}"} if token else {}
    try:
        opener.open(urllib.request.Request(url, headers=headers), timeout=5).close()
    except OSError:
        return False
    return True


def write_kubeconfig(file: Path, url: str, user: str = "admin", token: str = TOKEN) -> None:
    kubeconfig = {
        "apiVersion": "v1",
        "kind": "Config",
        "current-context": "suite",
        "contexts": [{"name": "suite", "context": {"cluster": "suite", "user": user}}],
        "clusters": [{"name": "suite", "cluster": {"server": url, "insecure-skip-tls-verify": True}}],
        "users": [{"name": user, "user": {"token": token}}],
    }
    file.write_text(json.dumps(kubeconfig))


class ApiServer(NamedTuple):
    url: str
    store: subprocess.Popen[bytes]
    server: subprocess.Popen[bytes]
    store_url: str


@contextlib.contextmanager
def api_server(programs: Path, flags: Sequence[str] = ()) -> Iterator[str]:
    """Runs etcd and kube-apiserver of a folder, and yields the URL. Logs and a kubeconfig are written to the folder."""
    with (
        tempfile.TemporaryDirectory() as data,
        api_server_processes(programs, Path(data), flags, store_flags=["--unsafe-no-fsync=true"]) as started,
    ):
        yield started.url


@contextlib.contextmanager
def api_server_processes(
    programs: Path, data: Path, flags: Sequence[str] = (), store_flags: Sequence[str] = (), users: Sequence[str] = ()
) -> Iterator[ApiServer]:
    """Like `api_server`, with a store that syncs to the folder `data`. The token of each of `users` is its name."""
    with contextlib.ExitStack() as stack:
        store_port, peer_port, port = free_ports(3)
        store = f"http://127.0.0.1:{store_port}"
        url, key = f"https://127.0.0.1:{port}", data / "accounts.key"
        # Tokens stay valid if a control plane starts on the data of another.
        if not key.exists():
            subprocess.run(["openssl", "ecparam", "-genkey", "-name", "prime256v1", "-noout", "-out", key], check=True)
        tokens = [f"{TOKEN},admin,1,system:masters\n", *(f"{user},{user},{user}\n" for user in users)]
        (data / "tokens").write_text("".join(tokens))
        etcd = [f"{programs}/etcd", f"--data-dir={data}/store", *store_flags]
        etcd += [f"--listen-client-urls={store}", f"--advertise-client-urls={store}"]
        etcd += [f"--listen-peer-urls=http://127.0.0.1:{peer_port}"]
        member = stack.enter_context(running(etcd, programs / "etcd.log"))
        poll(lambda: answers(f"{store}/health"), f"the store; see {programs}/etcd.log")
        command = [f"{programs}/kube-apiserver", f"--etcd-servers={store}", f"--cert-dir={data}/certificates"]
        command += ["--bind-address=127.0.0.1", f"--secure-port={port}", f"--advertise-address={ADDRESS}"]
        command += [f"--token-auth-file={data}/tokens", "--authorization-mode=RBAC", "--allow-privileged=true"]
        command += [f"--service-account-key-file={key}", f"--service-account-signing-key-file={key}"]
        command += [
            "--service-account-issuer=https://kubernetes.default.svc",
            "--service-cluster-ip-range=10.96.0.0/16",
        ]
        log = programs / "kube-apiserver.log"
        server = stack.enter_context(running([*command, *flags], log))

        def ready() -> bool:
            if server.poll() is not None:
                sys.exit(f"the API server ended; see {log}")
            return answers(f"{url}/readyz") and answers(f"{url}/api/v1/namespaces/default")

        poll(ready, f"the API server; see {log}")
        write_kubeconfig(programs / "kubeconfig", url)
        yield ApiServer(url, member, server, store)
