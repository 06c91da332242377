"""Routes through the ingress add-on to the Service `web`, and a client for them. Traefik comes from conda-forge."""

import http.client
import itertools
import json
import re
import socket
import ssl
import subprocess
from pathlib import Path

from lib.checkout import REPOSITORY
from lib.control_plane import install_from_conda, poll
from lib.images import libraries
from servers.web_application import SETTLE_SECONDS, Kubectl

MANIFESTS = Path(__file__).with_suffix(".yaml")
IMAGE = re.findall(r"image: (\S+)", (REPOSITORY / "api/machines/addons/src/ingress/traefik.yaml").read_text())[0]
VERSION = IMAGE.split(":v")[1]
HOSTS = ("ingress.test", "gateway.test")
SERVICE = ("service/kelson-ingress", "--namespace=kube-system")
DEPLOYMENT = ("deployment/kelson-ingress", "--namespace=kube-system")


def install_traefik(cache: Path) -> Path:
    """Returns the program. The first call needs the network."""
    folder = cache / f"traefik-{VERSION}"
    install_from_conda(folder, f"traefik=={VERSION}", "traefik")
    return folder / "bin/traefik"


def pack_image(kelson: Path, cache: Path, folder: Path) -> Path:
    archive = folder / "traefik.tar"
    # This build needs no library, but the dynamic loader.
    loader = [f"{file}={file}" for file in libraries("/bin/sh") if "/ld-" in file]
    subprocess.run([kelson, "node", "image", IMAGE, install_traefik(cache), *loader, "-o", archive], check=True)
    return archive


class Routes:
    def __init__(self, kubectl: Kubectl, folder: Path) -> None:
        self.kubectl = kubectl
        self.folder = folder
        self.http_port = 80
        self.changes = itertools.count()

    def deploy(self) -> None:
        for host in HOSTS:
            certificate = self.folder / f"{host}.crt"
            key = self.folder / f"{host}.key"
            request = f"openssl req -x509 -nodes -newkey rsa:2048 -subj /CN={host} -addext subjectAltName=DNS:{host}"
            subprocess.run([*request.split(), "-out", certificate, "-keyout", key], check=True, capture_output=True)
            self.kubectl("create", "secret", "tls", host, f"--cert={certificate}", f"--key={key}")
        self.kubectl.until("kelson", "get", "gatewayclasses")
        self.kubectl.until("httproute", "apply", f"--filename={MANIFESTS}")
        self.wait_for_replicas()

    def wait_for_replicas(self) -> None:
        counts = "--output=jsonpath={.status.replicas} {.status.updatedReplicas} {.status.readyReplicas}"
        self.kubectl.until("2 2 2", "get", *DEPLOYMENT, counts)

    def move_http_port(self, port: int) -> None:
        patch = [{"op": "replace", "path": "/spec/ports/0/port", "value": port}]
        self.kubectl("patch", *SERVICE, "--type=json", f"--patch={json.dumps(patch)}")
        self.http_port = port

    def request(self, address: str, host: str, path: str = "/", tls: bool = False) -> str:
        """Returns the page, or an empty text if there is no answer. TLS accepts only the certificate of the host."""
        connection = http.client.HTTPConnection(host)
        try:
            connection.sock = socket.create_connection((address, 443 if tls else self.http_port), timeout=10)
            if tls:
                context = ssl.create_default_context(cafile=self.folder / f"{host}.crt")
                connection.sock = context.wrap_socket(connection.sock, server_hostname=host)
            connection.request("GET", path)
            return connection.getresponse().read().decode()
        except OSError, http.client.HTTPException:
            return ""
        finally:
            connection.close()

    def until_served(self, address: str, host: str, tls: bool = False, page: str = "web\n") -> None:
        """Several requests in a row must succeed, because each goes to any replica."""

        def works() -> bool:
            return all(self.request(address, host, tls=tls) == page for _ in range(6))

        poll(works, f"{page!r} for {host} at {address}, TLS: {tls}", SETTLE_SECONDS)

    def check(self, addresses: list[str]) -> None:
        """Checks all routes at each address, and that the controller still follows the API."""
        added = f"added-{next(self.changes)}.test"
        patch = {"spec": {"hostnames": [HOSTS[1], added]}}
        self.kubectl("patch", "httproute/web", "--type=merge", f"--patch={json.dumps(patch)}")
        for address, host, tls in itertools.product(addresses, HOSTS, (False, True)):
            self.until_served(address, host, tls)
        self.until_served(addresses[0], added)
        self.until_served(addresses[0], "unknown.test", page="404 page not found\n")
        for kind in ("ingress", "gateway"):
            self.kubectl.until(f'"{addresses[-1]}"', "get", kind, "web", "--output=jsonpath={.status}")
