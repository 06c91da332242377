"""The settings of servers and nodes: cluster domain, flags of kubelet and kube-proxy, RS256, and the CIS benchmark.

The configuration is that of docs/tasks/hardening.md. The program `jose` verifies the tokens.
"""

import argparse
import base64
import contextlib
import json
import re
import shlex
import shutil
import subprocess
import sys
import tempfile
import time
import traceback
from pathlib import Path
from typing import Any

from lib.arguments import absolute, enter_lab, machine_parser
from lib.checkout import REPOSITORY
from lib.control_plane import poll
from lib.machines import Lab, Machine, Service
from lib.outcomes import report_checks
from servers import settings_access as access
from servers import settings_programs
from servers.web_application import SETTLE_SECONDS, Kubectl

SERVER = "/var/lib/kelson/server"
IMAGE = "kelson.test/busybox:1"
DOMAIN = "k8s.corp.test"
API_NAME = f"kubernetes.default.svc.{DOMAIN}"
PAGE = (REPOSITORY / "docs/tasks/hardening.md").read_text()
# The lab has no registry, and the checks cannot wait for minutes or make a thousand pods.
FOR_THE_LAB = {"AlwaysPullImages,": "", "request-timeout=300s": "request-timeout=20s", "threshold=1000": "threshold=2"}


class Cluster:
    """A server with a node, a worker, and machines for a second server and for the separate programs."""

    def __init__(self, options: argparse.Namespace, stack: contextlib.ExitStack) -> None:
        self.kelson: Path = options.kelson
        self.kubectl_program: Path = options.kubectl
        self.released: Path | None = options.released
        self.scratch = Path(stack.enter_context(tempfile.TemporaryDirectory()))
        lab = Lab(stack, options.results)
        self.server = lab.machine("server", "east")
        self.worker = lab.machine("worker", "east")
        self.second = lab.machine("second", "east")
        self.separate = lab.machine("separate", "east")
        self.url = f"https://{self.server.address}:6443"
        self.kubectl = Kubectl(options.kubectl, self.scratch / "kubeconfig", self.url)
        self.other = Kubectl(options.kubectl, self.scratch / "kubeconfig", f"https://{self.second.address}:6443")
        self.services: dict[Machine, Service] = {}

        image = self.scratch / "busybox.tar"
        subprocess.run([self.kelson, "node", "image", IMAGE, "--busybox=/bin/busybox", "-o", image], check=True)
        self.node_flags = [f"--program-dir={options.programs}", f"--image={image}"]
        settings, admission, audit = re.findall(r"```yaml\n(.*?)```", PAGE, re.DOTALL)
        (self.scratch / "admission.yaml").write_text(admission)
        (self.scratch / "audit.yaml").write_text(audit)
        self.documented: str = settings.replace("/etc/kelson", str(self.scratch))
        self.settings = self.documented
        for old, new in FOR_THE_LAB.items():
            self.settings = self.settings.replace(old, new)

    def config(self, text: str) -> str:
        """Returns the flag for a configuration file with this text."""
        with tempfile.NamedTemporaryFile("w", dir=self.scratch, delete=False) as file:
            file.write(text)
        return f"--config={file.name}"

    def without_node(self, settings: str) -> str:
        return self.config(settings.split("kubelet-arg:")[0] + "no-node: true\n")

    def start(self, machine: Machine, *arguments: str) -> None:
        if machine in self.services:
            self.services[machine].stop()
        self.services[machine] = machine.start(self.kelson, *arguments)
        self.services[machine].wait_until_ready()

    def join_flags(self) -> list[str]:
        return [f"--join={self.url}", f"--token={self.server.run(self.kelson, 'server', 'token').strip()}"]

    def worker_command(self) -> list[str]:
        token = self.server.run(self.kelson, "node", "token", f"--kubeconfig={SERVER}/admin.kubeconfig").strip()
        return ["node", "join", self.url, f"--token={token}", *self.node_flags]

    def in_pod(self, node: str, script: str) -> str:
        """Repeats a script in the pod on a node until it succeeds. A rotation of keys restarts the kubelet."""
        attempts = []

        def succeeds() -> bool:
            attempts.append(self.kubectl.attempt("exec", node, "--", "sh", "-ec", script))
            return attempts[-1].returncode == 0

        poll(succeeds, f"{script} on {node}", SETTLE_SECONDS)
        return attempts[-1].stdout


def refused(machine: Machine, reason: str, *command: str | Path) -> None:
    result = machine.attempt(*command)
    assert result.returncode != 0 and reason in result.stderr, result.stderr[-2000:]


def token_part(token: str, index: int) -> Any:
    return json.loads(base64.urlsafe_b64decode(token.split(".")[index] + "=="))


def verify(kubectl: Kubectl, token: str, algorithm: str, folder: Path) -> None:
    """Verifies a token as a cloud provider does, and then uses it."""
    discovery = json.loads(kubectl("get", "--raw=/.well-known/openid-configuration"))
    assert token_part(token, 0)["alg"] == algorithm
    assert algorithm in discovery["id_token_signing_alg_values_supported"], discovery
    keys = json.loads(kubectl("get", "--raw=/openid/v1/jwks"))["keys"]
    (key,) = [key for key in keys if key["kid"] == token_part(token, 0)["kid"]]
    (folder / "key.json").write_text(json.dumps(key))
    command = ["jose", "jws", "ver", "-i", "-", "-k", str(folder / "key.json"), "-O", "-"]
    claims = json.loads(subprocess.run(command, input=token, text=True, capture_output=True, check=True).stdout)
    assert claims["iss"] == discovery["issuer"], claims
    assert access.is_accepted(kubectl, token)


def wrong_flags_found_no_cluster(cluster: Cluster) -> None:
    for flag, reason in [
        ("--kubelet-arg=hostname-override=other", "use --name"),
        ("--kubelet-arg=max-pod=1", "unknown flag: --max-pod"),
        ("--kubelet-arg=max-pods=many", "invalid syntax"),
        ("--kube-proxy-arg=nodeport-addresses=nowhere", "must be a valid CIDR"),
        ("--kube-apiserver-arg=service-account-lookup=false", "always true"),
        ("--cluster-domain=Not A Domain", "in lower case"),
    ]:
        refused(cluster.server, reason, cluster.kelson, "server", *cluster.node_flags, flag)
    assert not cluster.server.path(f"{SERVER}/keys.json").exists()


def a_hardened_server_starts(cluster: Cluster) -> None:
    further = f"- max-pods=42\nkube-proxy-arg: [metrics-bind-address=127.0.0.1:19249, v=1]\ncluster-domain: {DOMAIN}\n"
    cluster.start(cluster.server, "server", cluster.config(cluster.settings + further), *cluster.node_flags)
    shutil.copy(cluster.server.path(f"{SERVER}/admin.kubeconfig"), cluster.scratch / "kubeconfig")
    cluster.kubectl.until("42", "get", "node", "server", "--output=jsonpath={.status.capacity.pods}")
    mode = ["curl", "--silent", "http://127.0.0.1:19249/proxyMode"]
    poll(lambda: cluster.server.attempt(*mode).stdout == "iptables", "kube-proxy at its port", SETTLE_SECONDS)


def a_value_that_the_kubelet_refuses_ends_the_worker(cluster: Cluster) -> None:
    flag = "--kubelet-arg=image-gc-high-threshold=200"
    result = cluster.worker.attempt(cluster.kelson, *cluster.worker_command(), flag)
    reason = result.stderr.splitlines()[-1]
    assert result.returncode == 1 and "imageGCHighThresholdPercent" in reason and "--kubelet-arg" in reason, reason


def a_worker_joins_with_its_flags(cluster: Cluster) -> None:
    (documented,) = re.findall(r'KELSON_FLAGS="(.*)"', PAGE)
    flags = [*shlex.split(documented), "--kube-proxy-arg=proxy-mode=nftables"]
    cluster.start(cluster.worker, *cluster.worker_command(), *flags)
    mode = ["curl", "--silent", "http://127.0.0.1:10249/proxyMode"]
    poll(lambda: cluster.worker.attempt(*mode).stdout == "nftables", "kube-proxy with nftables", SETTLE_SECONDS)


def pods_have_the_domain(cluster: Cluster) -> None:
    for node in ("server", "worker"):
        placement = json.dumps({"spec": {"nodeName": node}})
        cluster.kubectl("run", node, f"--image={IMAGE}", f"--overrides={placement}", "--", "sleep", "inf")
    for node in ("server", "worker"):
        assert f"search default.svc.{DOMAIN} svc.{DOMAIN}" in cluster.in_pod(node, "cat /etc/resolv.conf")
        assert "10.96.0.1" in cluster.in_pod(node, f"nslookup -type=a {API_NAME}")
        claims = token_part(cluster.in_pod(node, "cat /var/run/secrets/kubernetes.io/serviceaccount/token"), 1)
        assert claims["iss"] == f"https://{API_NAME}" and claims["exp"] - claims["iat"] == 3607, claims
    cluster.kubectl("get", "--raw=/readyz", f"--tls-server-name={API_NAME}")
    assert "10.96.0.10 answers" in cluster.server.attempt(cluster.kelson, "doctor").stdout


def nodes_meet_section_4(cluster: Cluster) -> None:
    for machine, folder in [(cluster.server, f"{SERVER}/node"), (cluster.worker, "/var/lib/kelson/node")]:
        path = f"/api/v1/nodes/{machine.name}/proxy/configz"
        config = json.loads(cluster.kubectl("get", f"--raw={path}"))["kubeletconfig"]
        assert not config["authentication"]["anonymous"]["enabled"] and config["authorization"]["mode"] == "Webhook"
        assert config["authentication"]["x509"]["clientCAFile"] and not config.get("readOnlyPort")
        assert config["streamingConnectionIdleTimeout"] != "0s" and config["eventRecordQPS"] > 0
        assert config["makeIPTablesUtilChains"] and config["rotateCertificates"] and config["serverTLSBootstrap"]
        assert config["podPidsLimit"] == 4096
        assert re.search(r"Seccomp:\s+2", cluster.in_pod(machine.name, "cat /proc/1/status"))
        access.check_ciphers(machine.address, 10250)
        assert not access.is_open(machine.address, 10249) and not access.is_open(machine.address, 10255)
        for name in ("kube-proxy.kubeconfig", "kubelet.kubeconfig", "ca.crt", "kubelet.json"):
            assert machine.run("stat", "--format=%a %u %g", f"{folder}/config/{name}") == "600 0 0\n", name


def the_api_server_restricts(cluster: Cluster) -> None:
    access.check_api_server(cluster.kubectl, cluster.server.address, cluster.scratch / "kubeconfig")


def controllers_and_scheduler_restrict(cluster: Cluster) -> None:
    access.check_controllers(cluster.kubectl, cluster.server)


def a_server_joins_and_takes_the_domain(cluster: Cluster) -> None:
    command = ["server", cluster.without_node(cluster.settings), *cluster.join_flags()]
    refused(cluster.second, f"--cluster-domain {DOMAIN}", cluster.kelson, *command, "--cluster-domain=cluster.local")
    cluster.start(cluster.second, *command)
    cluster.other("get", "--raw=/readyz", f"--tls-server-name={API_NAME}")
    assert access.is_accepted(cluster.kubectl, cluster.other("create", "token", "default").strip())
    servers = json.loads(cluster.second.run(cluster.kelson, "server", "list", "--output=json"))["servers"]
    assert [server["ready"] for server in servers] == [True, True], servers
    cluster.server.run(cluster.kelson, "server", "health")


def a_rotation_changes_to_rs256(cluster: Cluster) -> None:
    earlier = cluster.kubectl("create", "token", "default").strip()
    cluster.server.run(cluster.kelson, "server", "rotate", "service-account-key", "--algorithm=RS256")
    later = cluster.other("create", "token", "default").strip()
    for kubectl in (cluster.kubectl, cluster.other):
        verify(kubectl, earlier, "ES256", cluster.scratch)
        verify(kubectl, later, "RS256", cluster.scratch)

    def pod_algorithm() -> Any:
        return token_part(cluster.in_pod("worker", "cat /var/run/secrets/kubernetes.io/serviceaccount/token"), 0)["alg"]

    poll(lambda: pod_algorithm() == "RS256", "a new token in the pod", SETTLE_SECONDS)
    assert "10.96.0.1" in cluster.in_pod("worker", f"nslookup -type=a {API_NAME}")
    cluster.server.run(cluster.kelson, "server", "rotate", "service-account-key")
    verify(cluster.other, cluster.kubectl("create", "token", "default").strip(), "RS256", cluster.scratch)
    verify(cluster.other, later, "RS256", cluster.scratch)


def the_documented_file_starts_unchanged(cluster: Cluster) -> None:
    cluster.start(cluster.second, "server", cluster.without_node(cluster.documented))
    cluster.other("get", "--raw=/readyz", f"--tls-server-name={API_NAME}")
    access.check_image_pulls(cluster.other)


def a_new_cluster_has_rs256_and_its_backup_keeps_all(cluster: Cluster) -> None:
    cluster.server.run(cluster.kelson, "server", "remove", "second")
    folder = "--data-dir=/var/lib/kelson/new"
    flags = ["--service-account-algorithm=RS256", f"--cluster-domain={DOMAIN}"]
    cluster.start(cluster.second, "server", folder, "--no-node", *flags)
    kubeconfig = cluster.scratch / "new.kubeconfig"
    shutil.copy(cluster.second.path("/var/lib/kelson/new/admin.kubeconfig"), kubeconfig)
    kubectl = Kubectl(cluster.kubectl_program, kubeconfig, f"https://{cluster.second.address}:6443")
    kubectl("create", "serviceaccount", "reader")
    token = kubectl("create", "token", "reader").strip()
    verify(kubectl, token, "RS256", cluster.scratch)

    cluster.second.run(cluster.kelson, "server", "backup", folder)
    cluster.services[cluster.second].stop()
    restored = "--data-dir=/var/lib/kelson/restored"
    source = ["--backup-location=/var/lib/kelson/new/backups", "--token-file=/var/lib/kelson/new/server-token"]
    cluster.second.run(cluster.kelson, "server", "restore", restored, *source)
    cluster.start(cluster.second, "server", restored, "--no-node")
    verify(kubectl, token, "RS256", cluster.scratch)
    kubectl("get", "--raw=/readyz", f"--tls-server-name={API_NAME}")
    cluster.services[cluster.second].stop()


def the_separate_programs_restrict(cluster: Cluster) -> None:
    folder = cluster.scratch / "separate"
    settings_programs.check(cluster.separate, cluster.kelson, cluster.kubectl_program, folder, cluster.settings)


def the_last_release_stays_out(cluster: Cluster) -> None:
    assert cluster.released
    server = [str(cluster.released), "server", "--no-node"]
    refused(cluster.second, "newer release", *server, "--data-dir=/var/lib/kelson/old", *cluster.join_flags())
    refused(cluster.second, "newer release", *server, "--data-dir=/var/lib/kelson/new")
    refused(cluster.second, "upgrade this machine", cluster.released, *cluster.worker_command())


STEPS = [
    wrong_flags_found_no_cluster,
    a_hardened_server_starts,
    a_value_that_the_kubelet_refuses_ends_the_worker,
    a_worker_joins_with_its_flags,
    pods_have_the_domain,
    nodes_meet_section_4,
    the_api_server_restricts,
    controllers_and_scheduler_restrict,
    a_server_joins_and_takes_the_domain,
    a_rotation_changes_to_rs256,
    the_documented_file_starts_unchanged,
    a_new_cluster_has_rs256_and_its_backup_keeps_all,
    the_separate_programs_restrict,
]


def run(cluster: Cluster) -> bool:
    outcomes = []
    for step in [*STEPS, the_last_release_stays_out] if cluster.released else STEPS:
        print(f"{step.__name__.replace('_', ' '):56}", end="", flush=True)
        began = time.monotonic()
        try:
            step(cluster)
            print(f"ok {time.monotonic() - began:4.0f} s", flush=True)
            outcomes.append(True)
        except Exception:
            print(f"FAILED\n{traceback.format_exc()}", flush=True)
            outcomes.append(False)
            if step is a_hardened_server_starts:
                break
    return report_checks(outcomes)


def main() -> None:
    parser = machine_parser(__doc__)
    parser.add_argument("--released", type=absolute, help="a program of a release without these settings")
    options = parser.parse_args()
    enter_lab(options.results)
    with contextlib.ExitStack() as stack:
        sys.exit(0 if run(Cluster(options, stack)) else 1)


if __name__ == "__main__":
    main()
