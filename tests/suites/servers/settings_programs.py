"""The separate programs with the flags of docs/tasks/hardening.md, and with the files that the benchmark names."""

import base64
import json
import os
import re
import subprocess
from pathlib import Path

from lib.control_plane import poll
from lib.machines import Machine
from servers import settings_access as access
from servers.web_application import SETTLE_SECONDS, Kubectl

CLIENTS = {
    "admin": "/O=system:masters/CN=admin",
    "kube-controller-manager": "/CN=system:kube-controller-manager",
    "kube-scheduler": "/CN=system:kube-scheduler",
}


def documented_flags(settings: str, program: str) -> list[str]:
    (lines,) = re.findall(rf"^{program}-arg:\n((?:- .*\n)+)", settings, re.MULTILINE)
    return ["--" + line.removeprefix("- ") for line in lines.splitlines()]


def write_files(folder: Path, address: str) -> None:
    """Writes a CA for the store and one for the API, their certificates, kubeconfigs, and the other keys."""

    def certificate(name: str, subject: str, issuer: str = "") -> None:
        command = ["openssl", "req", "-x509", "-newkey", "rsa:2048", "-nodes", "-subj", subject]
        command += ["-keyout", f"{name}.key", "-out", f"{name}.crt"]
        if issuer:
            command += ["-CA", f"{issuer}.crt", "-CAkey", f"{issuer}.key", "-addext", "basicConstraints=CA:false"]
            command += ["-addext", f"subjectAltName=IP:127.0.0.1,IP:{address}"]
        subprocess.run(command, cwd=folder, check=True, capture_output=True)

    def data(name: str) -> str:
        return base64.b64encode((folder / name).read_bytes()).decode()

    for name in ("ca", "store-ca", "accounts"):
        certificate(name, f"/CN={name}")
    certificate("store", "/CN=store", "store-ca")
    certificate("serving", "/CN=kube-apiserver", "ca")
    for name, subject in CLIENTS.items():
        certificate(name, subject, "ca")
        cluster = {"server": f"https://{address}:6443", "certificate-authority-data": data("ca.crt")}
        user = {"client-certificate-data": data(f"{name}.crt"), "client-key-data": data(f"{name}.key")}
        config = {
            "clusters": [{"name": "own", "cluster": cluster}],
            "users": [{"name": "own", "user": user}],
            "contexts": [{"name": "own", "context": {"cluster": "own", "user": "own"}}],
            "current-context": "own",
        }
        (folder / f"{name}.kubeconfig").write_text(json.dumps(config))
    provider = {"secretbox": {"keys": [{"name": "first", "secret": base64.b64encode(os.urandom(32)).decode()}]}}
    resources = [{"resources": ["secrets"], "providers": [provider]}]
    encryption = {"apiVersion": "apiserver.config.k8s.io/v1", "kind": "EncryptionConfiguration", "resources": resources}
    (folder / "encryption.json").write_text(json.dumps(encryption))


def check(machine: Machine, kelson: Path, kubectl_program: Path, folder: Path, settings: str) -> None:
    """Starts the programs, which end with the machine, and checks their restrictions."""
    folder.mkdir()
    write_files(folder, machine.address)

    def start(program: str, files: dict[str, str], *flags: str) -> None:
        (folder / program).symlink_to(kelson)
        machine.start(folder / program, *(f"--{flag}={folder / name}" for flag, name in files.items()), *flags)

    store = "https://127.0.0.1:2379"
    peer = "https://127.0.0.1:2380"
    of_store = {"cert-file": "store.crt", "key-file": "store.key", "trusted-ca-file": "store-ca.crt"}
    switches = ["client-cert-auth=true", "auto-tls=false"]
    start(
        "etcd",
        of_store | {f"peer-{flag}": name for flag, name in of_store.items()},
        *(f"--{prefix}{switch}" for prefix in ("", "peer-") for switch in switches),
        *(f"--listen-client-urls={store}", f"--advertise-client-urls={store}", "--data-dir=/var/lib/etcd"),
        *(f"--listen-peer-urls={peer}", f"--initial-advertise-peer-urls={peer}", f"--initial-cluster=default={peer}"),
    )
    of_api_server = {
        "client-ca-file": "ca.crt",
        "encryption-provider-config": "encryption.json",
        "etcd-cafile": "store-ca.crt",
        "etcd-certfile": "store.crt",
        "etcd-keyfile": "store.key",
        "kubelet-certificate-authority": "ca.crt",
        "kubelet-client-certificate": "admin.crt",
        "kubelet-client-key": "admin.key",
        "service-account-key-file": "accounts.crt",
        "service-account-signing-key-file": "accounts.key",
        "tls-cert-file": "serving.crt",
        "tls-private-key-file": "serving.key",
    }
    further = [f"--etcd-servers={store}", "--service-account-issuer=https://kubernetes.default.svc"]
    start("kube-apiserver", of_api_server, *further, *documented_flags(settings, "kube-apiserver"))
    kubeconfig = folder / "admin.kubeconfig"
    kubectl = Kubectl(kubectl_program, kubeconfig, f"https://{machine.address}:6443")
    kubectl.until("ok", "get", "--raw=/readyz")
    of_controllers = {"root-ca-file": "ca.crt", "service-account-private-key-file": "accounts.key"}
    for program, files in [("kube-controller-manager", of_controllers), ("kube-scheduler", {})]:
        start(program, files | {"kubeconfig": f"{program}.kubeconfig"}, *documented_flags(settings, program))

    def store_answers(url: str, client: str = "") -> bool:
        identity = ["--cert", f"{folder}/{client}.crt", "--key", f"{folder}/{client}.key"] if client else []
        return machine.attempt("curl", "--cacert", folder / "store-ca.crt", *identity, f"{url}/version").returncode == 0

    for url in (store, peer):
        assert store_answers(url, "store") and not store_answers(url) and not store_answers(url, "admin"), url
    node = {"apiVersion": "v1", "kind": "Node", "metadata": {"name": "worker"}}
    kubectl("create", "--filename=-", data=json.dumps(node))
    poll(lambda: kubectl.attempt("get", "serviceaccount", "default").returncode == 0, "controllers", SETTLE_SECONDS)
    access.check_api_server(kubectl, machine.address, kubeconfig)
    access.check_controllers(kubectl, machine)
