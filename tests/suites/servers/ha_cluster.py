"""Three servers and two workers on two routed networks, and the clients that write to them through failures."""

import argparse
import base64
import contextlib
import ctypes
import http.client
import itertools
import json
import re
import shutil
import ssl
import tempfile
import threading
import time
from collections.abc import Callable, Iterator, Sequence
from pathlib import Path
from typing import Any

from lib.control_plane import poll
from lib.machines import Lab, Machine, Service
from servers import web_application
from servers.web_application import SETTLE_SECONDS, Kubectl

SERVER = "/var/lib/kelson/server"
NODE = "/var/lib/kelson/node"
NAMESPACE = "/api/v1/namespaces/default"
LIFETIME_SECONDS = 120
CLONE_NEWNET = 0x40000000


class Writer:
    """Begins a write at each interval, unless `most_open` earlier ones have not ended."""

    def __init__(
        self,
        name: str,
        write: Callable[[str], bool],
        interval: float,
        most_open: int,
        stored: Callable[[], set[str] | None] | None = None,
        survives_drains: bool = False,
    ) -> None:
        """`stored` returns the words that have arrived, or nothing if it cannot read them."""
        self.stored, self.survives_drains = stored, survives_drains
        self.failures = 0
        self.name, self.write, self.interval = name, write, interval
        self.places = threading.Semaphore(most_open)
        self.acknowledged: list[tuple[float, str]] = []

    @contextlib.contextmanager
    def running(self) -> Iterator[None]:
        stop = threading.Event()
        prefix = re.sub("[^a-z0-9]", "", self.name.lower())

        def attempt(word: str) -> None:
            if self.write(word):
                self.acknowledged.append((time.monotonic(), word))
            else:
                self.failures += 1
            self.places.release()

        def begin_all() -> None:
            for number in itertools.count():
                if self.places.acquire(blocking=False):
                    threading.Thread(target=attempt, args=[f"{prefix}-{number}"], daemon=True).start()
                if stop.wait(self.interval):
                    return

        threading.Thread(target=begin_all, daemon=True).start()
        try:
            yield
        finally:
            stop.set()

    def wait_for(self, writes: int) -> None:
        wanted = len(self.acknowledged) + writes
        poll(lambda: len(self.acknowledged) >= wanted, f"{writes} writes to the {self.name}", SETTLE_SECONDS)

    def longest_outage(self, since: float) -> float:
        times = sorted(at for at, _ in self.acknowledged)
        return max(later - earlier for earlier, later in itertools.pairwise(times) if later >= since)

    def words(self) -> set[str]:
        return {word for _, word in self.acknowledged}

    def check_stored(self) -> None:
        """Checks that the first successful read has all words that were acknowledged before it."""
        words = self.words()

        def is_read() -> bool:
            found = self.stored() if self.stored else words
            assert found is None or words <= found, f"the {self.name} has lost {sorted(words - found)}"
            return found is not None

        poll(is_read, f"the words of the {self.name}", SETTLE_SECONDS)


Step = Callable[["Cluster", Writer], None]
MOVING_STEPS: set[Step] = set()


def moves_pods(step: Step) -> Step:
    """Marks a step that drains nodes. An application with one replica is away meanwhile."""
    MOVING_STEPS.add(step)
    return step


class Feature:
    """A part of the cluster that is set up once, and must work through all steps."""

    def add_arguments(self, parser: argparse.ArgumentParser) -> None:
        """Adds its options to those of the suite."""

    def download(self, options: argparse.Namespace) -> None:
        """Installs its programs, before the suite loses the network."""

    def prepare(self, cluster: Cluster) -> None:
        """Changes the machines before anything runs on them."""

    def flags(self, cluster: Cluster, machine: Machine) -> list[str]:
        """Returns further flags for each start of a server or worker."""
        return []

    def deploy(self, cluster: Cluster) -> list[Writer]:
        """Creates its objects when the web application runs, and returns its clients."""
        return []

    def check(self, cluster: Cluster) -> None:
        """Runs after each step."""

    def steps(self) -> list[Step]:
        return []


class Cluster:
    def __init__(
        self, options: argparse.Namespace, stack: contextlib.ExitStack, features: Sequence[Feature] = ()
    ) -> None:
        self.stack = stack
        self.features = features
        self.lifetime_seconds = LIFETIME_SECONDS
        self.options, self.scratch = options, Path(stack.enter_context(tempfile.TemporaryDirectory()))
        self.kelson: Path = options.previous or options.kelson
        lab = self.lab = Lab(stack, options.results)
        self.servers = [
            lab.machine("server-1", "east"),
            lab.machine("server-2", "east"),
            lab.machine("server-3", "west"),
        ]
        self.workers = [lab.machine("worker-1", "east"), lab.machine("worker-2", "west")]
        self.image = web_application.pack_image(self.kelson, options.etcd, self.scratch)
        self.url = f"https://{self.servers[0].address}:6443"
        self.services: dict[str, Service] = {}
        self.tokens: dict[str, str] = {}
        for feature in features:
            feature.prepare(self)

    def start(self, machine: Machine) -> Service:
        command: list[str | Path] = [self.kelson]
        programs = f"--program-dir={self.options.programs}"
        if machine in self.workers:
            command += ["node", "join", self.url, f"--token={self.tokens['node']}", programs, f"--image={self.image}"]
        else:
            command += ["server", f"--certificate-lifetime={self.lifetime_seconds}s"]
            has_node = self.servers.index(machine) < self.options.server_nodes
            command += [programs, "--taint=dedicated=server:NoSchedule"] if has_node else ["--no-node"]
            if machine is not self.servers[0]:
                command += [f"--join={self.url}", f"--token={self.tokens['server']}"]
        for feature in self.features:
            command += feature.flags(self, machine)
        self.services[machine.name] = machine.start(*command)
        return self.services[machine.name]

    def admin(self, *arguments: str) -> str:
        return self.servers[0].run(self.kelson, "server", *arguments).strip()

    def found(self) -> None:
        """Starts all machines, and gives the test an account whose token outlives certificates."""
        first, kubeconfig = self.servers[0], self.scratch / "kubeconfig"
        self.start(first).wait_until_ready()
        self.tokens["server"] = self.admin("token")
        self.tokens["node"] = first.run(self.kelson, "node", "token", f"--kubeconfig={SERVER}/admin.kubeconfig").strip()
        shutil.copy(first.path(f"{SERVER}/admin.kubeconfig"), kubeconfig)
        self.authority = shutil.copy(first.path(f"{SERVER}/pki/ca.crt"), self.scratch)
        self.tls = ssl.create_default_context(cafile=self.authority)
        self.kubectl = Kubectl(self.options.kubectl, kubeconfig, self.url)
        self.kubectl("create", "serviceaccount", "test")
        self.kubectl(
            "create", "clusterrolebinding", "test", "--clusterrole=cluster-admin", "--serviceaccount=default:test"
        )
        self.renew_token()
        self.kubectl("config", "set-context", "--current", "--user=test")
        for service in list(map(self.start, self.servers[1:] + self.workers)):
            service.wait_until_ready()
        self.settle()

    def renew_token(self) -> None:
        admin = Kubectl(self.options.kubectl, self.servers[0].path(f"{SERVER}/admin.kubeconfig"), self.url)
        self.tokens["test"] = admin("create", "token", "test", "--duration=24h").strip()
        self.kubectl("config", "set-credentials", "test", f"--token={self.tokens['test']}")

    def status(self) -> Any:
        result = self.servers[0].attempt(self.kelson, "server", "list", "--output=json")
        return json.loads(result.stdout)["servers"] if result.returncode == 0 else []

    def settle(self) -> None:
        """Waits until all servers and nodes are ready."""
        poll(lambda: [server["ready"] for server in self.status()] == [True] * 3, "three servers", SETTLE_SECONDS)
        names = [machine.name for machine in self.nodes()]
        ready = '--output=jsonpath={.items[*].status.conditions[?(@.type=="Ready")].status}'
        self.kubectl.until(" ".join(["True"] * len(names)), "get", "nodes", *names, ready)

    def nodes(self) -> list[Machine]:
        return self.servers[: self.options.server_nodes] + self.workers

    def leader(self) -> Machine:
        return self.servers[[server["role"] for server in self.status()].index("leader")]

    def call(
        self, method: str, path: str, body: Any = None, server: Machine | None = None, token: str = ""
    ) -> tuple[int, Any]:
        """Returns the status and the body of the API's response, or status 0 if there is none.

        Without a server it calls as the programs of the first worker do, and the thread stays in that worker's network.
        """
        if server is None:
            with Path(f"/proc/{self.workers[0].first_process}/ns/net").open() as namespace:
                if ctypes.CDLL(None).setns(namespace.fileno(), CLONE_NEWNET) != 0:
                    raise OSError("setns has failed")
        address = f"{server.address}:6443" if server else "127.0.0.1:6444"
        connection = http.client.HTTPSConnection(address, timeout=15, context=self.tls)
        headers = {"Authorization": f"Bearer {token or self.tokens['test']}", "Content-Type": "application/json"}
        try:
            connection.request(method, path, body and json.dumps(body), headers)
            response = connection.getresponse()
            return response.status, json.load(response)
        except OSError, http.client.HTTPException:
            return 0, None
        finally:
            connection.close()

    def write_secret(self, word: str, label: str = "yes") -> bool:
        secret = {"metadata": {"name": word, "labels": {"written": label}}, "stringData": {"word": word}}
        return self.call("POST", f"{NAMESPACE}/secrets", secret)[0] == http.HTTPStatus.CREATED

    def stored_secrets(self) -> set[str]:
        secrets = self.kubectl.get("secrets", "--selector=written")["items"]
        return {base64.b64decode(secret["data"]["word"]).decode() for secret in secrets}

    def containers(self) -> list[str]:
        pods = self.kubectl.get("pods")["items"]
        return [status["containerID"] for pod in pods for status in pod["status"]["containerStatuses"]]
