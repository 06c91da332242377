"""Moves a cluster of the real etcd and kube-apiserver to `kelson server` by a snapshot, and back.

kubeadm makes the keys and the add-ons. The way back runs the commands of docs/tasks/server-snapshots.md.
"""

import base64
import contextlib
import json
import os
import re
import shutil
import subprocess
import tempfile
from collections.abc import Iterator
from pathlib import Path
from typing import Any

from kubernetes.kubeadm import build_kubeadm
from lib.arguments import path_parser
from lib.checkout import REPOSITORY
from lib.control_plane import is_isolated, poll, restart_isolated, running, until_ready
from lib.outcomes import run_steps
from servers.web_application import Kubectl

PAGE = (REPOSITORY / "docs/tasks/server-snapshots.md").read_text()
RESTORE, API_SERVER = re.findall(r"```sh\n(.*?)\n```", PAGE, re.DOTALL)[-2:]
OBJECTS = Path(__file__).with_suffix(".yaml").read_text()
# kubeadm takes no address of the loopback link.
ADDRESS = "198.51.100.1"
URL = f"https://{ADDRESS}:6443"
NETWORKING = {"dnsDomain": "corp.test", "podSubnet": "10.244.0.0/16", "serviceSubnet": "172.20.0.0/20"}
IMPORT = ["original/etcd.db", "--pki-dir=original/pki", "--encryption-provider-config=original/encryption.yaml"]
# Each control plane writes these about itself.
OWN_KINDS = ("APIService", "ComponentStatus", "Lease")


def run(*command: str | Path) -> str:
    result = subprocess.run(command, capture_output=True, text=True, timeout=600, check=False)
    assert result.returncode == 0, f"{command}: {result.stderr}"
    return result.stdout


def without_nulls(fields: dict[str, Any]) -> dict[str, Any]:
    """Go prints a time that is not set as null, and Kelson leaves it out."""
    return {name: value for name, value in fields.items() if value is not None}


def write_encryption(file: str, *providers: str, key: bytes = b"k" * 32) -> None:
    keys = {"keys": [{"name": "first", "secret": base64.b64encode(key).decode()}]}
    listed = [{provider: {} if provider == "identity" else keys} for provider in providers]
    rule = {"resources": ["secrets", "widgets.example.test"], "providers": listed}
    document = {"apiVersion": "apiserver.config.k8s.io/v1", "kind": "EncryptionConfiguration", "resources": [rule]}
    Path(file).write_text(json.dumps(document))


class Cluster:
    """All paths are below the working directory. One control plane runs at a time."""

    def __init__(self, kelson: Path, kubectl: Path, results: Path) -> None:
        self.server = [str(kelson), "server"]
        self.results = results
        self.kubectl = Kubectl(kubectl, Path("admin.conf"), URL)
        self.anonymous = Kubectl(kubectl, Path("empty.conf"), URL)
        self.version = run("kube-apiserver", "--version").split()[-1]
        self.objects: dict[str, Any] = {}
        self.tokens: list[str] = []

    @contextlib.contextmanager
    def on_kubernetes(self, folder: str) -> Iterator[None]:
        api_server = ["sh", "-c", f". ./settings.env && exec {API_SERVER} --allow-privileged"]
        with (
            running(["etcd", "--data-dir=etcd"], self.results / f"{folder}-etcd.log", cwd=folder),
            running(api_server, self.results / f"{folder}-apiserver.log", cwd=folder),
        ):
            self.kubectl.until("ok", "get", "--raw=/readyz")
            yield

    def on_kelson(self, folder: str, *flags: str) -> contextlib.AbstractContextManager[None]:
        command = [*self.server, f"--data-dir={folder}", "--no-node", *flags]
        return until_ready(command, self.results / f"{folder}.log")

    def add_objects(self, namespace: str) -> None:
        self.kubectl("create", "namespace", namespace)
        # The custom resource waits for its definition.
        apply = ["apply", f"--namespace={namespace}", "--filename=-"]
        objects = OBJECTS.replace("NAMESPACE", namespace)
        poll(lambda: self.kubectl.attempt(*apply, data=objects).returncode == 0, "the objects")
        self.tokens.append(self.kubectl("create", "token", "robot", f"--namespace={namespace}").strip())

    def read_objects(self) -> dict[str, Any]:
        resources = ",".join(self.kubectl("api-resources", "--verbs=list", "--output=name").split())
        listed = self.kubectl("get", resources, "--all-namespaces", "--output=json")
        items = json.loads(listed, object_hook=without_nulls)["items"]
        return {f"{i['apiVersion']} {i['metadata']['uid']}": i for i in items if i["kind"] not in OWN_KINDS}

    def accepts(self, token: str, ca: str) -> bool:
        result = self.anonymous.attempt("auth", "whoami", f"--token={token}", f"--certificate-authority={ca}")
        return ":robot" in result.stdout

    def check(self, ca: str) -> None:
        """Each object is there, and is the same unless it has been written since. All tokens work."""
        served, unchanged = self.read_objects(), 0
        for key, before in self.objects.items():
            assert key in served, before
            after = served[key]
            if before["metadata"]["resourceVersion"] == after["metadata"]["resourceVersion"]:
                assert before == after, (before, after)
                unchanged += 1
            elif before["metadata"]["name"] in ("coredns", "sample"):
                assert all(before.get(field) == after.get(field) for field in ("spec", "data")), (before, after)
        assert unchanged > len(self.objects) / 2
        print(f"{len(self.objects)} objects are served, {unchanged} of them not written since")
        assert all(self.accepts(token, ca) for token in self.tokens)

        service = self.kubectl.get("service", "sample", "--namespace=first")["spec"]
        for kind, taken in [
            ("clusterip", f"--clusterip={service['clusterIP']}"),
            ("nodeport", f"--node-port={service['ports'][0]['nodePort']}"),
        ]:
            refusal = self.kubectl.attempt("create", "service", kind, "twin", "--tcp=80", taken).stderr
            assert "already allocated" in refusal, refusal

    def export(self, folder: str) -> None:
        shutil.rmtree("exported", ignore_errors=True)
        self.kubectl.until("sample-", "get", "pods", "--namespace=first")
        self.objects = self.read_objects()
        run(*self.server, "export-snapshot", "exported", f"--data-dir={folder}")


def kubernetes_writes_a_snapshot(cluster: Cluster) -> None:
    settings = {"kubernetesVersion": cluster.version, "networking": NETWORKING}
    head = {"apiVersion": "kubeadm.k8s.io/v1beta4", "kind": "ClusterConfiguration"}
    Path("kubeadm.yaml").write_text(json.dumps(head | settings | {"certificatesDir": f"{Path.cwd()}/original/pki"}))
    phase = ["kubeadm", "init", "phase"]
    run(*phase, "certs", "all", "--config=kubeadm.yaml")
    run(*phase, "kubeconfig", "super-admin", "--config=kubeadm.yaml", f"--kubeconfig-dir={Path.cwd()}")
    Path("super-admin.conf").rename("admin.conf")
    variables = f"SERVICE_CIDR={NETWORKING['serviceSubnet']} CLUSTER_DOMAIN={NETWORKING['dnsDomain']}"
    Path("original/settings.env").write_text(variables)

    # Secrets of three times: before the encryption, and with two providers.
    providers: list[str] = []
    for namespace, provider in [("first", "identity"), ("second", "aescbc"), ("third", "aesgcm")]:
        providers.insert(0, provider)
        write_encryption("original/encryption.yaml", *providers)
        with cluster.on_kubernetes("original"):
            cluster.add_objects(namespace)
            if namespace == "third":
                run(*phase, "upload-config", "kubeadm", "--config=kubeadm.yaml", "--kubeconfig=admin.conf")
                run(*phase, "addon", "all", "--config=kubeadm.yaml", "--kubeconfig=admin.conf")
                cluster.objects = cluster.read_objects()
                run("etcdctl", "snapshot", "save", "original/etcd.db")


def what_cannot_work_is_refused(cluster: Cluster) -> None:
    write_encryption("wrong.yaml", "aesgcm", "aescbc", key=b"w" * 32)
    damaged = bytearray(Path(IMPORT[0]).read_bytes())
    damaged[len(damaged) // 2] ^= 1
    Path("damaged.db").write_bytes(damaged)
    for arguments, reason in [
        (IMPORT[:2], "--encryption-provider-config"),
        ([*IMPORT[:2], "--encryption-provider-config=wrong.yaml"], "4 in /registry/secrets/"),
        (IMPORT, "--allow-unencrypted"),
        ([*IMPORT, "--allow-unencrypted", "--service-cidr=10.96.0.0/12"], "omit --service-cidr"),
        ([IMPORT[0], IMPORT[2], "--allow-unencrypted", "--pki-dir=original/pki/etcd"], "another cluster"),
        (["damaged.db"], "SHA-256"),
    ]:
        command = [*cluster.server, "import-snapshot", "--data-dir=imported", *arguments]
        result = subprocess.run(command, capture_output=True, text=True, check=False)
        print(result.stderr, end="")
        assert result.returncode == 1 and reason in result.stderr and not Path("imported").exists()


def a_server_serves_the_import(cluster: Cluster) -> None:
    printed = run(*cluster.server, "import-snapshot", "--data-dir=imported", "--allow-unencrypted", *IMPORT)
    assert "disable: [dns, kube-proxy]" in printed, printed
    with cluster.on_kelson("imported"):
        cluster.check("original/pki/ca.crt")
        cluster.add_objects("fourth")
        for command in (["rotate", "encryption-key"], ["rotate", "service-account-key"], ["verify-backup"], ["health"]):
            run(*cluster.server, *command, "--data-dir=imported")
        cluster.add_objects("fifth")
        cluster.export("imported")


def kubernetes_serves_the_export(cluster: Cluster) -> None:
    run("sh", "-ec", RESTORE)
    with cluster.on_kubernetes("exported"):
        cluster.check("exported/pki/ca.crt")
        cluster.add_objects("last")
        run("etcdctl", "snapshot", "save", "exported/again.db")


def an_import_without_keys_renews_the_tokens_in_secrets(cluster: Cluster) -> None:
    encryption = "--encryption-provider-config=exported/encryption.yaml"
    printed = run(*cluster.server, "import-snapshot", "exported/again.db", encryption, "--data-dir=keyless")
    assert "disable: [dns, kube-proxy]" in printed, printed
    with cluster.on_kelson("keyless"):
        shutil.copy("keyless/admin.kubeconfig", "admin.conf")

        def is_renewed() -> bool:
            token = cluster.kubectl.get("secret", "robot", "--namespace=first")["data"].get("token", "")
            return bool(token) and cluster.accepts(base64.b64decode(token).decode(), "keyless/pki/ca.crt")

        poll(is_renewed, "a new token")
        assert not cluster.accepts(cluster.tokens[0], "keyless/pki/ca.crt")


def a_cluster_that_kelson_has_founded_is_exported(cluster: Cluster) -> None:
    cluster.tokens.clear()
    with cluster.on_kelson("founded", f"--kubernetes-version={cluster.version}", "--cluster-cidr=10.244.0.0/16"):
        shutil.copy("founded/admin.kubeconfig", "admin.conf")
        cluster.add_objects("first")
        cluster.export("founded")
    kubernetes_serves_the_export(cluster)


STEPS = [
    kubernetes_writes_a_snapshot,
    what_cannot_work_is_refused,
    a_server_serves_the_import,
    kubernetes_serves_the_export,
    an_import_without_keys_renews_the_tokens_in_secrets,
    a_cluster_that_kelson_has_founded_is_exported,
]


def main() -> None:
    options = path_parser(__doc__, "kelson", "programs", "kubectl", "results").parse_args()
    if not is_isolated():
        kubeadm = options.programs / "kubeadm"
        if not kubeadm.exists():
            kubeadm = build_kubeadm(options.results / "build")
        os.environ["PATH"] = f"{options.programs}:{kubeadm.parent}:{os.environ['PATH']}"
        restart_isolated()
    for line in (
        "link add outer type veth peer name far",
        f"address add {ADDRESS}/24 dev outer",
        "link set outer up",
        "link set far up",
        "route replace default via 198.51.100.2",
    ):
        run("ip", *line.split())
    options.results.mkdir(parents=True, exist_ok=True)
    with tempfile.TemporaryDirectory() as scratch, contextlib.chdir(scratch):
        Path("empty.conf").touch()
        run_steps(STEPS, Cluster(options.kelson, options.kubectl, options.results))


if __name__ == "__main__":
    main()
