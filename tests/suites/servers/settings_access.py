"""Checks that the flags of docs/tasks/hardening.md restrict what they should. `settings.py` runs them."""

import base64
import http.client
import json
import re
import socket
import ssl
from http import HTTPStatus
from pathlib import Path

from lib.control_plane import poll
from lib.machines import Machine
from servers.web_application import SETTLE_SECONDS, Kubectl

API_PORT = 6443


def is_open(address: str, port: int) -> bool:
    with socket.socket() as connection:
        connection.settimeout(10)
        return connection.connect_ex((address, port)) == 0


def is_accepted(kubectl: Kubectl, token: str) -> bool:
    review = {"apiVersion": "authentication.k8s.io/v1", "kind": "TokenReview", "spec": {"token": token}}
    path = "/apis/authentication.k8s.io/v1/tokenreviews"
    status = json.loads(kubectl("create", f"--raw={path}", "--filename=-", data=json.dumps(review)))["status"]
    return bool(status.get("authenticated"))


def client_context() -> ssl.SSLContext:
    context = ssl.create_default_context()
    context.check_hostname = False
    context.verify_mode = ssl.CERT_NONE
    return context


def check_ciphers(address: str, port: int) -> None:
    """The documented lists lack ChaCha20, which both programs offer by default."""

    def connects(ciphers: str) -> bool:
        context = client_context()
        context.maximum_version = ssl.TLSVersion.TLSv1_2
        context.set_ciphers(ciphers)
        try:
            with context.wrap_socket(socket.create_connection((address, port), 30)):
                return True
        except ssl.SSLError, ConnectionResetError:
            return False

    assert connects("ECDHE+AES256+AESGCM") and not connects("ECDHE+CHACHA20"), f"{address}:{port}"


def check_refused(kubectl: Kubectl, reason: str, *arguments: str, data: str = "") -> None:
    result = kubectl.attempt(*arguments, data=data)
    assert result.returncode != 0 and reason in result.stderr, f"{arguments}: {result.stderr}"


def check_timeout(address: str, kubeconfig: Path) -> None:
    """A request whose body never comes ends before the default of a minute."""
    parts = re.findall(r'client-(?:certificate|key)-data"?: *"?([\w+/=]+)', kubeconfig.read_text())
    identity = kubeconfig.with_suffix(".pem")
    identity.write_bytes(b"".join(map(base64.b64decode, parts)))
    context = client_context()
    context.load_cert_chain(identity)
    connection = http.client.HTTPSConnection(address, API_PORT, context=context, timeout=50)
    headers = {"Content-Type": "application/json", "Content-Length": "100"}
    connection.request("POST", "/api/v1/namespaces/default/configmaps", body="{", headers=headers)
    assert connection.getresponse().status == HTTPStatus.GATEWAY_TIMEOUT


def check_api_server(kubectl: Kubectl, address: str, kubeconfig: Path) -> None:
    for path in ("/readyz", "/version", "/api", "/.well-known/openid-configuration"):
        connection = http.client.HTTPSConnection(address, API_PORT, context=client_context(), timeout=30)
        connection.request("GET", path)
        assert connection.getresponse().status == HTTPStatus.UNAUTHORIZED, path
    check_ciphers(address, API_PORT)
    check_refused(kubectl, "NotFound", "get", "--raw=/debug/pprof/profile?seconds=1")

    spec = {"ports": [{"port": 80}], "externalIPs": ["192.0.2.77"]}
    service = {"apiVersion": "v1", "kind": "Service", "metadata": {"name": "external"}, "spec": spec}
    check_refused(kubectl, "external IPs is denied", "create", "--filename=-", data=json.dumps(service))
    as_worker = ["--as=system:node:worker", "--as-group=system:nodes"]
    label = json.dumps({"metadata": {"labels": {"node-restriction.kubernetes.io/a": "b"}}})
    check_refused(kubectl, "not allowed to modify labels", "patch", "node", "worker", "--patch", label, *as_worker)
    event = {"apiVersion": "v1", "kind": "Event", "metadata": {"generateName": "flood-"}}
    event["involvedObject"] = {"kind": "Pod", "namespace": "default", "name": "flood"}
    check_refused(kubectl, "limit reached", "create", "--validate=false", "--filename=-", data=json.dumps(event) * 60)

    kubectl("create", "serviceaccount", "deleted")
    token = kubectl("create", "token", "deleted").strip()
    assert is_accepted(kubectl, token)
    kubectl("delete", "serviceaccount", "deleted")
    poll(lambda: not is_accepted(kubectl, token), "the end of a deleted account's token")
    check_timeout(address, kubeconfig)


def check_image_pulls(kubectl: Kubectl) -> None:
    flags = ["--image=a:1", "--image-pull-policy=Never", "--dry-run=server"]
    assert kubectl("run", "pulled", *flags, "--output=jsonpath={.spec.containers[0].imagePullPolicy}") == "Always"


def check_controllers(kubectl: Kubectl, machine: Machine) -> None:
    """A controller writes as its own account, two of four finished pods stay, and the ports are local."""
    audit_log = machine.path("/var/log/kelson-audit.log")
    kubectl("create", "deployment", "audited", "--image=a:1", "--replicas=0")
    account = "system:serviceaccount:kube-system:deployment-controller"
    poll(lambda: f'"username":"{account}"' in audit_log.read_text(), f"{account} in the audit log", SETTLE_SECONDS)

    unscheduled = json.dumps({"spec": {"schedulerName": "none"}})
    finished = json.dumps({"status": {"phase": "Succeeded"}})
    for number in range(4):
        kubectl("run", f"done-{number}", "--image=a:1", "--labels=done=yes", f"--overrides={unscheduled}")
        kubectl("patch", "pod", f"done-{number}", "--subresource=status", "--patch", finished)
    poll(lambda: len(kubectl.get("pods", "--selector=done")["items"]) == 2, "two finished pods", SETTLE_SECONDS)

    for port in (10257, 10259):
        assert not is_open(machine.address, port)
        assert machine.run("curl", "--silent", "--insecure", f"https://127.0.0.1:{port}/healthz") == "ok"
