"""The control planes that Prometheus watches. Each has three members of its store, at addresses of their own."""

import base64
import contextlib
import http.client
import json
import os
import shutil
import ssl
import subprocess
from pathlib import Path
from typing import Any

from lib.control_plane import ADDRESS, poll, running
from monitoring.upstream import Upstream

ADDRESSES = [ADDRESS, "192.0.2.2", "192.0.2.3"]
API_URL = f"https://{ADDRESS}:6443"
RECORDER = "127.0.0.1:2390"
PORTS = {"kube-controller-manager": 10257, "kube-scheduler": 10259}
NEW_KEY = ("-newkey", "ec", "-pkeyopt", "ec_paramgen_curve:prime256v1", "-nodes")


def openssl(*arguments: str | Path) -> None:
    subprocess.run(["openssl", *arguments], check=True, capture_output=True)


class Cluster:
    """`data` has ca.crt, the administrator's admin.crt and admin.key, and scraper.crt and scraper.key for the store."""

    api_servers = 1

    def __init__(self, kubectl: Path, data: Path, logs: Path, stack: contextlib.ExitStack) -> None:
        self.kubectl_program = kubectl
        self.data = data
        self.logs = logs
        self.stack = stack
        self.members: list[subprocess.Popen[bytes]] = []
        self.backups = data / "backups"
        self.starts = 0

    def start(self, name: str, *command: str | Path) -> subprocess.Popen[bytes]:
        self.starts += 1
        environment = {"PATH": os.environ["PATH"], "HOME": str(self.data)}
        return self.stack.enter_context(running(command, self.logs / f"{self.starts}-{name}.log", env=environment))

    def kubeconfig(self, name: str, user: dict[str, str] | None = None) -> Path:
        """Writes the kubeconfig of `user`, by default of the certificate with this name."""
        user = user or {"client-certificate": f"{self.data}/{name}.crt", "client-key": f"{self.data}/{name}.key"}
        cluster = {"server": API_URL, "certificate-authority": f"{self.data}/ca.crt"}
        config = {
            "apiVersion": "v1",
            "kind": "Config",
            "current-context": "suite",
            "contexts": [{"name": "suite", "context": {"cluster": "suite", "user": name}}],
            "clusters": [{"name": "suite", "cluster": cluster}],
            "users": [{"name": name, "user": user}],
        }
        file = self.data / f"{name}.kubeconfig"
        file.write_text(json.dumps(config))
        return file

    def kubectl(self, *arguments: str, text: str = "") -> str:
        options = [f"--kubeconfig={self.kubeconfig('admin')}", f"--cache-dir={self.data}/kubectl"]
        command = [str(self.kubectl_program), *options, *arguments]
        return subprocess.run(command, input=text, text=True, stdout=subprocess.PIPE, check=True).stdout

    def create(self, *objects: Any) -> None:
        listing = {"apiVersion": "v1", "kind": "List", "items": objects}
        self.kubectl("create", "--validate=false", "--filename=-", text=json.dumps(listing))

    def status(self, method: str, path: str, body: Any = None, port: int = 6443, token: str | None = None) -> int:
        """Sends a request as the administrator, or with a token, which may be empty. Returns 0 without a response."""
        context = ssl.SSLContext(ssl.PROTOCOL_TLS_CLIENT)
        context.check_hostname, context.verify_mode = False, ssl.CERT_NONE
        headers = {"Content-Type": "application/merge-patch+json" if method == "PATCH" else "application/json"}
        if token is None:
            context.load_cert_chain(self.data / "admin.crt", self.data / "admin.key")
        elif token:
            headers["Authorization"] = f"Bearer {token}"
        try:
            with contextlib.closing(http.client.HTTPSConnection(ADDRESS, port, context=context, timeout=20)) as server:
                server.request(method, path, None if body is None else json.dumps(body), headers)
                response = server.getresponse()
                response.read()
                return response.status
        except OSError, http.client.HTTPException:
            return 0

    def break_backups(self) -> None:
        """Puts a file in the place of their folder."""
        self.backups.rename(self.data / "earlier-backups")
        self.backups.touch()


class Programs(Cluster):
    """etcd and Kubernetes' three programs, or Kelson under their names. Users have certificates, as with kubeadm."""

    def run(self, programs: Path, upstream: Upstream) -> None:
        self.programs = programs
        data = self.data
        openssl("req", "-x509", *NEW_KEY, "-subj", "/CN=ca", "-keyout", data / "ca.key", "-out", data / "ca.crt")
        self.sign("server", "/CN=server")
        self.sign("admin", "/O=system:masters/CN=admin")
        self.sign("scraper", "/CN=scraper")
        self.start_members()

        store = [f"--etcd-servers=https://{ADDRESS}:2379", f"--etcd-cafile={data}/ca.crt"]
        store += [f"--etcd-certfile={data}/server.crt", f"--etcd-keyfile={data}/server.key"]
        access = [f"--tls-cert-file={data}/server.crt", f"--tls-private-key-file={data}/server.key"]
        access += [f"--client-ca-file={data}/ca.crt", "--authorization-mode=Node,RBAC"]
        openssl("ecparam", "-genkey", "-name", "prime256v1", "-noout", "-out", data / "accounts.key")
        access += [f"--service-account-{kind}-file={data}/accounts.key" for kind in ("key", "signing-key")]
        access += ["--service-account-issuer=https://kubernetes.default.svc"]
        addresses = [f"--advertise-address={ADDRESS}", "--service-cluster-ip-range=10.96.0.0/16"]
        self.start("kube-apiserver", programs / "kube-apiserver", *store, *access, *addresses)
        poll(lambda: self.status("GET", "/readyz") == 200, f"the API server; see {self.logs}")

        for name, port in PORTS.items():
            self.sign(name, f"/CN=system:{name}")
            config = self.kubeconfig(name)
            flags = [f"--{kind}kubeconfig={config}" for kind in ("", "authentication-", "authorization-")]
            flags += ["--authentication-skip-lookup", f"--client-ca-file={data}/ca.crt"]
            if name == "kube-controller-manager":
                flags += ["--use-service-account-credentials"]
            self.start(name, programs / name, *flags)
            self.publish(name, port)
        self.create(*upstream.etcd_targets(ADDRESSES))

    def sign(self, name: str, subject: str) -> None:
        names = ",".join(["DNS:kubernetes", *(f"IP:{address}" for address in ADDRESSES)])
        options = ["-subj", subject, "-days", "365", "-addext", f"subjectAltName={names}"]
        options += ["-addext", "basicConstraints=CA:FALSE", "-addext", "extendedKeyUsage=serverAuth,clientAuth"]
        options += ["-CA", f"{self.data}/ca.crt", "-CAkey", f"{self.data}/ca.key"]
        files = ["-keyout", f"{self.data}/{name}.key", "-out", f"{self.data}/{name}.crt"]
        openssl("req", "-x509", *NEW_KEY, *options, *files)

    def start_members(self, *flags: str) -> None:
        """Starts all members, after it has ended those that run."""
        for member in self.members:
            member.kill()
            member.wait()
        self.members.clear()
        peers = ",".join(f"{address}=http://{address}:2380" for address in ADDRESSES)
        for address in ADDRESSES:
            own = [f"--name={address}", f"--data-dir={self.data}/{address}", f"--initial-cluster={peers}"]
            own += [f"--{kind}-client-urls=https://{address}:2379" for kind in ("listen", "advertise")]
            own += [f"--{kind}-peer-urls=http://{address}:2380" for kind in ("listen", "initial-advertise")]
            own += [f"--cert-file={self.data}/server.crt", f"--key-file={self.data}/server.key"]
            own += [f"--trusted-ca-file={self.data}/ca.crt", "--client-cert-auth"]
            self.members.append(self.start("etcd", self.programs / "etcd", *own, *flags))

    def publish(self, name: str, port: int) -> None:
        """Creates the Service of kube-prometheus' platform `kubeadm`, with an address in place of a static pod."""
        ports = [{"name": "https-metrics", "port": port}]
        metadata = {"name": name, "namespace": "kube-system", "labels": {"app.kubernetes.io/name": name}}
        service = {"kind": "Service", "spec": {"clusterIP": "None", "ports": ports}}
        endpoints = {"kind": "Endpoints", "subsets": [{"addresses": [{"ip": ADDRESS}], "ports": ports}]}
        self.create(*({"apiVersion": "v1", "metadata": metadata, **part} for part in (service, endpoints)))

    def record(self, kelson: Path) -> None:
        """Starts a continuous backup."""
        key = self.data / "backup.key"
        key.touch(0o600)
        key.write_text(os.urandom(32).hex())
        self.backups.mkdir()
        flags = [f"--key-file={key}", f"--endpoints=https://{ADDRESS}:2379", f"--metrics-listen={RECORDER}"]
        flags += [f"--cacert={self.data}/ca.crt", f"--cert={self.data}/server.crt", f"--key={self.data}/server.key"]
        self.start("recorder", kelson, "snapshot", "record", self.backups, *flags)


class Servers(Cluster):
    """Three servers with the default ports."""

    api_servers = 3

    def run(self, kelson: Path) -> None:
        self.kelson = kelson
        self.backups.mkdir()
        first = self.data / ADDRESS
        for number, address in enumerate(ADDRESSES):
            flags = ["--no-node", f"--name=server-{number}", f"--data-dir={self.data}/{address}"]
            flags += [f"--bind-address={address}", "--backup-schedule=@every 1m", f"--backup-location={self.backups}"]
            if number:
                flags += [f"--join={API_URL}", f"--token-file={first}/server-token"]
            self.members.append(self.start("server", kelson, "server", *flags))
            poll(self.is_last_ready, f"a server; see {self.logs}")

        shutil.copy(first / "pki/ca.crt", self.data)
        view = [str(self.kubectl_program), f"--kubeconfig={first}/admin.kubeconfig"]
        view += ["config", "view", "--raw", "-ojson"]
        admin = json.loads(subprocess.run(view, check=True, stdout=subprocess.PIPE).stdout)["users"][0]["user"]
        (self.data / "admin.crt").write_bytes(base64.b64decode(admin["client-certificate-data"]))
        (self.data / "admin.key").write_bytes(base64.b64decode(admin["client-key-data"]))
        self.request_scraper_certificate()

    def is_last_ready(self) -> bool:
        return "ready" in (self.logs / f"{self.starts}-server.log").read_text().splitlines()

    def request_scraper_certificate(self) -> None:
        """kube-prometheus' add-on for etcd sends a certificate and no token."""
        file = self.data / "scraper.csr"
        openssl("req", "-new", *NEW_KEY, "-subj", "/CN=scraper", "-keyout", self.data / "scraper.key", "-out", file)
        spec = {
            "request": base64.b64encode(file.read_bytes()).decode(),
            "signerName": "kubernetes.io/kube-apiserver-client",
            "usages": ["client auth"],
        }
        kind = {"apiVersion": "certificates.k8s.io/v1", "kind": "CertificateSigningRequest"}
        self.create({**kind, "metadata": {"name": "scraper"}, "spec": spec})
        self.kubectl("certificate", "approve", "scraper")
        self.kubectl("create", "clusterrolebinding", "scraper", "--clusterrole=prometheus-k8s", "--user=scraper")

        def certificate() -> str:
            return self.kubectl("get", "csr", "scraper", "-ojsonpath={.status.certificate}")

        poll(certificate, "the certificate for Prometheus")
        (self.data / "scraper.crt").write_bytes(base64.b64decode(certificate()))

    def remove_last(self) -> None:
        command = [str(self.kelson), "server", "remove", "server-2", f"--data-dir={self.data}/{ADDRESS}"]
        subprocess.run(command, check=True, stdout=subprocess.DEVNULL)
