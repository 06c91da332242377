"""The applications and the clients of a cluster, and checks that a change of its control plane has not harmed them."""

import base64
import contextlib
import http.client
import itertools
import json
import secrets
import string
import threading
import time
from collections.abc import Iterator
from pathlib import Path
from typing import Any

from kubernetes.adoption_cluster import APPLICATION_IMAGE, ENDPOINT, WAIT_SECONDS, Cluster
from kubernetes.kubeadm import output
from lib.control_plane import Connection, poll

# The path and the API version of each kind that is written.
KINDS = {
    "ConfigMap": ("/api/v1/namespaces/default/configmaps", "v1"),
    "Secret": ("/api/v1/namespaces/default/secrets", "v1"),
    "Widget": ("/apis/example.com/v1/namespaces/default/widgets", "example.com/v1"),
}
WRITES_PER_OBJECT = 10
WRITE_INTERVAL_SECONDS = 0.2
TIMEOUT = f"--timeout={WAIT_SECONDS}s"
JSON = "application/json"


def require(holds: Any, complaint: str) -> None:
    if not holds:
        raise RuntimeError(complaint)


def request(host: str, token: str, method: str, path: str, body: Any = None) -> tuple[int, Any]:
    connection = Connection(f"https://{host}:6443", token)
    with contextlib.closing(connection.http):
        # kube-apiserver answers 429 while it fills the cache of a custom resource. client-go also tries ten times.
        for _ in range(10):
            status, answer = connection.exchange(method, path, body, JSON)
            if status != 429:
                break
            time.sleep(1)
    return status, json.loads(answer)


class Writer(threading.Thread):
    """Creates objects through the load balancer, and adds keys to them. No write hides the loss of an earlier one.

    It has one request at a time and waits a minute for it, so a request that hangs counts as a pause.
    """

    def __init__(self, kind: str, token: str, log: Path) -> None:
        super().__init__(daemon=True)
        self.kind = kind
        self.token = token
        self.log = log
        self.stopped = threading.Event()
        # The object's name, the key, the value and the resource version.
        self.acknowledged: list[tuple[str, str, str, int]] = []
        self.refusals: list[str] = []
        self.last_success = time.monotonic()
        self.longest_pause = 0.0

    def run(self) -> None:
        while not self.stopped.is_set():
            connection = Connection(f"https://{ENDPOINT}:6443", self.token)
            try:
                self.write_object(connection)
            except (OSError, http.client.HTTPException) as error:
                self.note(repr(error))
            finally:
                connection.http.close()

    def write_object(self, connection: Connection) -> None:
        path, version = KINDS[self.kind]
        name = f"written-{secrets.token_hex(6)}"
        for number in range(WRITES_PER_OBJECT):
            if self.stopped.wait(WRITE_INTERVAL_SECONDS):
                return
            key = f"key-{number}"
            value = base64.b64encode(secrets.token_bytes(12)).decode()
            body = {"apiVersion": version, "kind": self.kind, "metadata": {"name": name}, "data": {key: value}}
            if number == 0:
                status, answer = connection.exchange("POST", path, body, JSON)
            else:
                status, answer = connection.exchange("PATCH", f"{path}/{name}", body, "application/merge-patch+json")
            if status >= 300:
                self.note(f"{status} {answer!r}")
                # Clients do not repeat a request after these.
                if status in (401, 403, 404):
                    self.refusals.append(answer.decode())
                return

            self.acknowledged.append((name, key, value, int(json.loads(answer)["metadata"]["resourceVersion"])))
            pause = time.monotonic() - self.last_success
            self.last_success += pause
            self.longest_pause = max(self.longest_pause, pause)
            if pause > 1:
                self.note(f"paused for {pause:.1f} s")

    def note(self, text: str) -> None:
        with self.log.open("a") as log:
            log.write(f"{time.strftime('%T')} {self.kind}: {text}\n")

    def check(self, host: str) -> None:
        acknowledged = list(self.acknowledged)
        status, listed = request(host, self.token, "GET", KINDS[self.kind][0])
        require(status == 200, f"{host} lists no {self.kind}: {listed}")
        stored = {item["metadata"]["name"]: item.get("data", {}) for item in listed["items"]}
        lost = [(name, key) for name, key, value, _ in acknowledged if stored.get(name, {}).get(key) != value]
        require(not lost, f"{host} lacks {len(lost)} writes of a {self.kind}, such as {lost[:3]}")
        versions = [version for *_, version in acknowledged]
        require(all(a < b for a, b in itertools.pairwise(versions)), "a resource version has not risen")
        require(not self.refusals, f"writes were refused: {self.refusals[:3]}")
        if self.kind == "Widget":
            require(all("labels" in item["metadata"] for item in listed["items"]), "a write has passed by the webhook")


def deploy(cluster: Cluster) -> None:
    key = cluster.scratch / "webhook.key"
    names = ["-subj", "/CN=webhook", "-addext", "subjectAltName=DNS:webhook.default.svc"]
    output("openssl", "ecparam", "-genkey", "-name", "prime256v1", "-noout", "-out", key)
    certificate = output("openssl", "req", "-x509", "-key", key, *names)
    pair = certificate + key.read_text()
    cluster.kubectl("create", "secret", "generic", "webhook", "--from-file=pair.pem=/dev/stdin", text=pair)

    template = string.Template(Path(__file__).with_suffix(".yaml").read_text())
    authority = base64.b64encode(certificate.encode()).decode()
    objects = template.safe_substitute(image=APPLICATION_IMAGE, authority=authority)
    cluster.kubectl("apply", "--filename=-", text=objects)
    cluster.kubectl("rollout", "status", "--namespace=kube-system", "daemonset/kube-proxy", TIMEOUT)
    cluster.kubectl("rollout", "status", "deployment/webhook", "statefulset/database", TIMEOUT)


class Workload:
    """Remembers the containers, tokens and writes of a cluster after `deploy`."""

    def __init__(self, cluster: Cluster) -> None:
        self.cluster = cluster
        self.token = cluster.kubectl("create", "token", "writer", "--duration=24h").strip()
        legacy = cluster.kubectl("get", "secret/writer", "--output=jsonpath={.data.token}")
        self.tokens = {"the token in a Secret": base64.b64decode(legacy).decode()}
        self.add_tokens("Kubernetes")
        self.first_containers = self.containers()
        self.writers: list[Writer] = []

    def add_tokens(self, issuer: str) -> None:
        mounted = "/var/run/secrets/kubernetes.io/serviceaccount/token"
        self.tokens |= {
            f"a token of {issuer}": self.cluster.kubectl("create", "token", "writer", "--duration=24h"),
            f"a pod's token under {issuer}": self.cluster.kubectl("exec", "database-0", "--", "cat", mounted),
            f"a bootstrap token of {issuer}": self.cluster.controls[0].run("kubeadm", "token", "create"),
        }

    def containers(self) -> dict[str, Any]:
        """Those of all pods but the control plane's and those of `check_controllers`."""
        pods = self.cluster.items("pods", "--all-namespaces", "--selector=!component,!run")
        fields = ("containerID", "restartCount", "state")
        return {pod["metadata"]["name"]: [pod["status"]["containerStatuses"][0][f] for f in fields] for pod in pods}

    @contextlib.contextmanager
    def writing(self) -> Iterator[list[Writer]]:
        writers = [Writer(kind, self.token, self.cluster.logs / "writers.log") for kind in KINDS]
        self.writers += writers
        for writer in writers:
            writer.start()
        try:
            self.await_writes()
            yield writers
            self.await_writes()
        finally:
            for writer in writers:
                writer.stopped.set()
                writer.join()

    def await_writes(self) -> None:
        """Waits until each running writer has used a new connection."""
        running = self.writers[-len(KINDS) :]
        goals = {writer: len(writer.acknowledged) + WRITES_PER_OBJECT + 1 for writer in running}
        poll(lambda: all(len(writer.acknowledged) >= goal for writer, goal in goals.items()), "writes", 60)

    def check_controllers(self) -> None:
        """A new Deployment gets a pod, which a worker reaches through a new Service."""
        kubectl = self.cluster.kubectl
        name = f"probe-{secrets.token_hex(3)}"
        container = {"name": "web", "image": APPLICATION_IMAGE, "command": ["httpd", "-f", "-p", "80"]}
        worker = self.cluster.workers[0]
        placement = {"kubernetes.io/hostname": worker.name}
        pod = {"containers": [container], "nodeSelector": placement, "terminationGracePeriodSeconds": 1}
        labels = {"run": name}
        spec = {"selector": {"matchLabels": labels}, "template": {"metadata": {"labels": labels}, "spec": pod}}
        deployment = {"apiVersion": "apps/v1", "kind": "Deployment", "metadata": {"name": name}, "spec": spec}
        kubectl("create", "--validate=false", "--filename=-", text=json.dumps(deployment))
        address = kubectl("expose", f"deployment/{name}", "--port=80", "--output=jsonpath={.spec.clusterIP}")
        connect = ["timeout", "1", "bash", "-c", f": </dev/tcp/{address}/80"]
        poll(lambda: worker.attempt(*connect).returncode == 0, f"the Service {name}", 120)
        kubectl("delete", f"deployment/{name}", f"service/{name}", "--wait=false")

    def check_writes(self) -> int:
        """Returns their number."""
        for machine, writer in itertools.product(self.cluster.controls, self.writers):
            writer.check(machine.address)
        return sum(len(writer.acknowledged) for writer in self.writers)

    def check_tokens(self) -> None:
        review = {"apiVersion": "authentication.k8s.io/v1", "kind": "SelfSubjectReview"}
        path = "/apis/authentication.k8s.io/v1/selfsubjectreviews"
        for machine, (name, token) in itertools.product(self.cluster.controls, self.tokens.items()):
            status, answer = request(machine.address, token.strip(), "POST", path, review)
            require(status == 201, f"{machine.name} refuses {name}: {answer}")

    def check_webhook(self) -> None:
        path, version = KINDS["Widget"]
        widget = {"apiVersion": version, "kind": "Widget", "metadata": {"name": "forbidden"}}
        for machine in self.cluster.controls:
            _, answer = request(machine.address, self.token, "POST", path, widget)
            require("denied the request" in answer.get("message", ""), f"{machine.name} answers {answer}")

    def check_encryption(self) -> None:
        for pair in self.cluster.etcdctl("get", "--prefix", "/registry/secrets/")["kvs"]:
            is_encrypted = base64.b64decode(pair["value"]).startswith(b"k8s:enc:aescbc:v1:first:")
            require(is_encrypted, f"{base64.b64decode(pair['key']).decode()} is not encrypted")

    def check_containers(self) -> None:
        present = self.containers()
        require(present == self.first_containers, f"the containers were {self.first_containers}, and are {present}")
        require(self.cluster.kubectl("logs", "database-0") == "started\n", "the log of a pod is wrong")
