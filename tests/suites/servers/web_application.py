"""A web application with a database on a volume, from an image that is packed here: busybox's httpd, and etcd."""

import base64
import http.client
import json
import subprocess
from pathlib import Path
from typing import Any

from lib.control_plane import poll
from lib.images import libraries

MANIFESTS = Path(__file__).with_suffix(".yaml")
IMAGE = "kelson.test/application:1"
SETTLE_SECONDS = 240


class Kubectl:
    def __init__(self, program: Path, kubeconfig: Path, server: str) -> None:
        self.command = [str(program), f"--kubeconfig={kubeconfig}", f"--server={server}"]
        self.command.append(f"--cache-dir={kubeconfig.parent}/cache")

    def attempt(self, *arguments: str, data: str = "") -> subprocess.CompletedProcess[str]:
        command = [*self.command, *arguments]
        return subprocess.run(command, input=data, capture_output=True, text=True, timeout=600, check=False)

    def __call__(self, *arguments: str, data: str = "") -> str:
        result = self.attempt(*arguments, data=data)
        if result.returncode != 0:
            raise RuntimeError(f"kubectl {' '.join(arguments)}: {result.stderr}")
        return result.stdout

    def get(self, *arguments: str) -> Any:
        return json.loads(self("get", "--output=json", *arguments))

    def until(self, expected: str, *arguments: str) -> None:
        """Repeats a command until its output contains a text."""
        what = f"{expected!r} from kubectl {' '.join(arguments)}"
        poll(lambda: expected in self.attempt(*arguments).stdout, what, SETTLE_SECONDS)


def pack_image(kelson: Path, etcd: Path, folder: Path) -> Path:
    """Writes the archive for `--image`."""
    archive = folder / "application.tar"
    files = [str(etcd), *(f"{library}={library}" for library in libraries(str(etcd)))]
    subprocess.run([kelson, "node", "image", IMAGE, *files, "--busybox=/bin/busybox", "-o", archive], check=True)
    return archive


def request(address: str, path: str, seconds: float = 10) -> str | None:
    """Returns the page, or nothing if the request fails."""
    connection = http.client.HTTPConnection(address, timeout=seconds)
    try:
        connection.request("GET", path)
        response = connection.getresponse()
        return response.read().decode() if response.status == http.HTTPStatus.OK else None
    except OSError, http.client.HTTPException:
        return None
    finally:
        connection.close()


def put(address: str, word: str) -> bool:
    """Stores a word through the LoadBalancer at an address. Returns whether the database has acknowledged it."""
    return "revision" in (request(address, f"/cgi-bin/notes?put={word}") or "")


def words(address: str) -> set[str] | None:
    """Returns all stored words, or nothing if the request fails."""
    page = request(address, "/cgi-bin/notes")
    return {base64.b64decode(entry["key"]).decode() for entry in json.loads(page).get("kvs", [])} if page else None


def deploy(kubectl: Kubectl, web_node: str, database_node: str) -> list[str]:
    """Creates the application, and returns the addresses of its LoadBalancer when it works at all of them."""
    manifests = MANIFESTS.read_text().replace("WEB_NODE", web_node).replace("DATABASE_NODE", database_node)
    kubectl.until("default", "get", "serviceaccount", "default")
    kubectl("apply", "--filename=-", data=manifests)
    kubectl("rollout", "status", "statefulset/database", f"--timeout={SETTLE_SECONDS}s")
    addresses = [one["ip"] for one in kubectl.get("service", "web")["status"]["loadBalancer"]["ingress"]]
    poll(lambda: all(put(address, "first") for address in addresses), f"the page at {addresses}", SETTLE_SECONDS)
    return addresses


def is_forbidden_client_blocked(kubectl: Kubectl) -> bool:
    """Returns whether the pod `forbidden` reaches the web server by its name, and gets no answer from the database."""
    script = "wget -q -O - http://web/ && { timeout 3 wget -q -O - http://database:2379/health; echo $?; }"
    return kubectl.attempt("exec", "forbidden", "--", "sh", "-c", script).stdout.split() == ["web", "143"]
