"""A region with real VMs in the namespaces of a test, and its clients."""

import contextlib
import http.client
import json
import os
import subprocess
import time
from collections.abc import Callable, Iterator
from pathlib import Path
from typing import Any

from lib.background import repeating
from lib.control_plane import ADDRESS, poll

IMAGE = "kelson.test/busybox:1"
DNS_IMAGE = "registry.k8s.io/coredns/coredns:v1.14.2"
URL = "https://127.0.0.1:20001"
# A VM boots in seconds on an idle machine.
PATIENCE = 600


def output(*command: str | Path, **options: Any) -> str:
    done = subprocess.run(command, capture_output=True, text=True, timeout=2 * PATIENCE, **options)
    if done.returncode != 0:
        raise RuntimeError(f"{' '.join(map(str, command))}: {done.stdout}{done.stderr}")
    return done.stdout.strip()


def until(what: str, probe: Callable[[], Any]) -> Any:
    """Polls until the probe has a result. A failed command counts as none."""
    deadline, last = time.monotonic() + PATIENCE, None
    while time.monotonic() < deadline:
        try:
            if result := probe():
                return result
        except (RuntimeError, OSError) as error:
            last = error
        time.sleep(2)
    raise TimeoutError(f"waited {PATIENCE} s for {what}: {last}")


def fetch(address: str, source: str = "") -> str:
    connection = http.client.HTTPConnection(address, timeout=30, source_address=(source, 0))
    with contextlib.closing(connection):
        connection.request("GET", "/")
        response = connection.getresponse()
        if response.status != 200:
            raise OSError(f"status {response.status}")
        return response.read().decode().strip()


@contextlib.contextmanager
def continuous_requests(address: str, pages: set[str]) -> Iterator[None]:
    """Requests a page every 100 ms. Fails at the end if one response was none of `pages`."""
    results: list[str] = []

    def request() -> None:
        try:
            results.append(fetch(address))
        except (OSError, http.client.HTTPException) as error:
            results.append(f"{time.strftime('%T')} {error!r}")

    with repeating(request, 0.1):
        yield
    failed = [result for result in results if result not in pages]
    print(f"  {len(results)} requests, {len(failed)} failed", flush=True)
    assert results and not failed, failed[:10]


class Region:
    """`kelson cloud --vms real`, with `az` and kubectl."""

    def __init__(self, kelson: Path, programs: Path, kubectl: Path, az: Path, folder: Path) -> None:
        self.kelson, self.folder, self.data, self.kubectl_program = kelson, folder, folder / "cloud", kubectl
        self.uids: set[str] = set()
        self.image = [f"--program-dir={programs}", f"--image={folder}/busybox.tar", f"--image={folder}/dns.tar"]
        output(kelson, "node", "image", IMAGE, "--busybox=/bin/busybox", f"--output={folder}/busybox.tar")
        output(kelson, "node", "image", DNS_IMAGE, f"{programs}/coredns=/coredns", f"--output={folder}/dns.tar")
        # No name is resolved outside of the test.
        (folder / "resolv.conf").write_text(f"nameserver {ADDRESS}\n")
        output("mount", "--bind", folder / "resolv.conf", "/etc/resolv.conf")
        self.environment = {
            "PATH": f"{az.parent}:/usr/sbin:/usr/bin:/sbin:/bin",
            "HOME": str(folder),
            "KUBECONFIG": str(folder / "kubeconfig"),
            "AZURE_CONFIG_DIR": str(self.data / "azure"),
            "AZURE_CORE_COLLECT_TELEMETRY": "false",
            "REQUESTS_CA_BUNDLE": str(self.data / "pki/ca.crt"),
        }
        self.start()

    def start(self) -> None:
        log = self.folder / "region.log"
        with log.open("ab") as file:
            starts = log.read_text().splitlines().count("ready")
            command = [str(self.kelson), "cloud", f"--data-dir={self.data}", "--vms=real", *self.image]
            self.process = subprocess.Popen(command, stdout=file, stderr=file)

        def is_ready() -> bool:
            assert self.process.poll() is None, log.read_text()
            return log.read_text().splitlines().count("ready") > starts

        poll(is_ready, "the region")

    def login(self) -> None:
        # The CLI then does not look for newer versions of itself.
        version = self.az("version")["azure-cli"]
        versions = dict.fromkeys(["azure-cli", "core", "telemetry"], {"local": version, "pypi": version})
        checked = {"versions": versions, "update_time": time.strftime("%Y-%m-%d %H:%M:%S.000000")}
        (self.data / "azure/versionCheck.json").write_text(json.dumps(checked))
        output("bash", self.data / "az.sh", env=self.environment)

    def kill(self) -> None:
        self.process.kill()
        self.process.wait()

    def stop(self) -> None:
        self.process.terminate()
        self.process.wait(PATIENCE)

    def az(self, words: str, *more: str) -> Any:
        return json.loads(output("az", *words.split(), *more, env=self.environment) or "null")

    def state(self, cluster: str) -> str:
        """The provisioning state. Kelson's own client is cheaper to poll than the CLI."""
        shown = output(self.kelson, "cluster", f"--data-dir={self.data}", "show", cluster, "-g", "rg", "-o", "json")
        return str(json.loads(shown)["properties"]["provisioningState"])

    def kubectl(self, cluster: str, words: str, *more: str) -> str:
        return output(self.kubectl_program, f"--context={cluster}", *words.split(), *more, env=self.environment)

    def objects(self, cluster: str, words: str) -> dict[str, Any]:
        items = json.loads(self.kubectl(cluster, f"get {words} -o json"))["items"]
        return {item["metadata"]["name"]: item for item in items}

    def run_pod(self, cluster: str, name: str, **spec: Any) -> str:
        """Runs a web server whose page is its name, and returns its address."""
        script = f"echo {name} >/tmp/index.html; exec httpd -f -p 8080 -h /tmp"
        mounts = [{"name": volume["name"], "mountPath": f"/{volume['name']}"} for volume in spec.get("volumes", [])]
        container = {"name": name, "image": IMAGE, "command": ["sh", "-c", script], "volumeMounts": mounts}
        overrides = {"spec": {"terminationGracePeriodSeconds": 0, "containers": [container], **spec}}
        self.kubectl(cluster, f"run {name} --image={IMAGE}", f"--overrides={json.dumps(overrides)}")
        self.kubectl(cluster, f"wait pod {name} --for=condition=Ready --timeout={PATIENCE}s")
        return self.kubectl(cluster, f"get pod {name} -o jsonpath={{.status.podIP}}")

    def fetch_from(self, cluster: str, pod: str, address: str) -> str:
        """The page that a pod gets; empty if it gets none."""
        return self.kubectl(cluster, f"exec {pod} -- sh -c", f"timeout 5 wget -q -O - http://{address}/ || true")

    def public_address(self, cluster: str, service: str) -> str:
        query = f"get service {service} -o jsonpath={{.status.loadBalancer.ingress[0].ip}}"
        return str(until("a public address", lambda: self.kubectl(cluster, query)))

    def processes(self, *words: str) -> list[int]:
        """The processes of the test whose command line begins with a program and these words."""
        found = []
        for entry in Path("/proc").glob("[0-9]*"):
            with contextlib.suppress(OSError):
                line = (entry / "cmdline").read_text().split("\0")
                if line[0] and tuple(line[1 : len(words) + 1]) == words and int(entry.name) != os.getpid():
                    found.append(int(entry.name))
        return found
