#!/usr/bin/env python3
"""Measures the portal of a cluster with many pods, and prints the figures.

    measure.py KELSON [--pods 100000] [--nodes 1000] [--viewers 20] [--rate 10000]

It starts `kelson dev` and creates the pods with Deployments. In a headless Chromium it measures the first
rows of the list, scrolling, and memory. While the labels of pods change at a fixed rate, it compares the CPU time of
the server without a viewer, with one, and with many. A viewer holds an event stream and reads the page again at each
event, as the portal's script does.
"""

import argparse
import base64
import http.client
import itertools
import json
import os
import re
import signal
import ssl
import subprocess
import sys
import tempfile
import threading
import time
import urllib.parse
from typing import Any

from chromium import Browser

REPLICAS = 1000
# Changes in one transaction.
BATCH = 50
# Seconds of load before a measurement, and of the measurement.
WARM_UP = 5
WINDOW = 15
PODS = b"/registry/pods/default"
NAMES = "/list/core/v1/pods"
# Notes when the first row of the list is drawn.
FIRST_ROW = """
new MutationObserver((_, observer) => {
  if (!document.querySelector('main tbody tr')) return;
  observer.disconnect();
  requestAnimationFrame(() => { window.firstRow = performance.now(); });
}).observe(document, { childList: true, subtree: true });
"""
FRAMES = """
new Promise((done) => {
  const started = performance.now();
  let frames = 0;
  const step = (now) => {
    frames++;
    scrollBy(0, frames % 200 < 100 ? 30 : -30);
    if (now - started < 2000) requestAnimationFrame(step); else done(frames / (now - started) * 1000);
  };
  requestAnimationFrame(step);
})
"""


class Api:
    """The API server as its administrator."""

    def __init__(self, kubeconfig: str, folder: str) -> None:
        text = open(kubeconfig).read()
        self.address = re.findall(r"server: \"?https://([^\s\"]+)", text)[0]
        self.context = ssl.create_default_context(cadata=self.data(text, "certificate-authority").decode())
        for name in ["client-certificate", "client-key"]:
            with open(f"{folder}/{name}", "wb") as file:
                file.write(self.data(text, name))
        self.context.load_cert_chain(f"{folder}/client-certificate", f"{folder}/client-key")

    @staticmethod
    def data(text: str, name: str) -> bytes:
        return base64.b64decode(re.findall(name + r"-data: \"?([A-Za-z0-9+/=]+)", text)[0])

    def call(self, method: str, path: str, body: object = None, media_type: str = "application/json") -> Any:
        connection = http.client.HTTPSConnection(self.address, context=self.context)
        connection.request(method, path, json.dumps(body) if body else None, {"Content-Type": media_type})
        answer = connection.getresponse()
        text = answer.read()
        connection.close()
        if answer.status >= 400:
            raise RuntimeError(f"{method} {path}: {text[:300]!r}")
        return json.loads(text)

    def running(self) -> int:
        deployments = self.call("GET", "/apis/apps/v1/namespaces/default/deployments")["items"]
        return sum(one["status"].get("readyReplicas", 0) for one in deployments)


class Store:
    """The JSON gateway of the store. Changes are written here, as by a second API server: as requests to this one they
    would take both cores of a small machine.
    """

    def __init__(self, address: str) -> None:
        self.connection = http.client.HTTPConnection(address)

    def call(self, method: str, body: bytes) -> Any:
        self.connection.request("POST", f"/v3/kv/{method}", body)
        answer = self.connection.getresponse()
        text = answer.read()
        if answer.status != 200:
            raise RuntimeError(f"{method}: {text[:300]!r}")
        return json.loads(text)

    def pods(self) -> list[tuple[bytes, bytes]]:
        """Keys in base64, and objects."""
        found: list[tuple[bytes, bytes]] = []
        start, end = PODS + b"/", base64.b64encode(PODS + b"0").decode()
        while True:
            request = {"key": base64.b64encode(start).decode(), "range_end": end, "limit": 1000}
            page = self.call("range", json.dumps(request).encode())
            found += [(pair["key"].encode(), base64.b64decode(pair["value"])) for pair in page["kvs"]]
            if not page.get("more"):
                return found
            start = base64.b64decode(found[-1][0]) + b"\0"


class Writer(threading.Thread):
    """Changes a label of its pods in turn, `rate` times per second."""

    def __init__(self, store: Store, pods: list[tuple[bytes, bytes]], rate: float) -> None:
        super().__init__(daemon=True)
        self.store, self.pods, self.rate, self.is_over, self.changes = store, pods, rate, False, 0

    def run(self) -> None:
        pods, due, size = itertools.cycle(self.pods), time.monotonic(), min(BATCH, len(self.pods))
        while not self.is_over:
            label = b'"labels":{"at":"%d",' % time.time_ns()
            puts = [
                b'{"request_put":{"key":"%s","value":"%s"}}'
                % (key, base64.b64encode(pod.replace(b'"labels":{', label, 1)))
                for key, pod in itertools.islice(pods, size)
            ]
            self.store.call("txn", b'{"success":[%s]}' % b",".join(puts))
            self.changes += size
            due += size / self.rate
            time.sleep(max(0, due - time.monotonic()))


class Viewer(threading.Thread):
    """One open tab of a signed-in user."""

    def __init__(self, server: str, cookie: str) -> None:
        super().__init__(daemon=True)
        self.server, self.cookie, self.reads, self.is_over = server, cookie, 0, False

    def run(self) -> None:
        events = self.get(http.client.HTTPConnection(self.server), "/live?t=core/v1/pods", {})
        page = http.client.HTTPConnection(self.server)
        while not self.is_over and (line := events.readline()):
            if line.startswith(b"event: changed"):
                # A failed list is an event too.
                if b"could not be read" in self.get(page, NAMES, {"X-Fragment": "1"}).read():
                    raise RuntimeError("the portal cannot read the pods")
                self.reads += 1

    def get(
        self, connection: http.client.HTTPConnection, path: str, headers: dict[str, str]
    ) -> http.client.HTTPResponse:
        connection.request("GET", path, headers=headers | {"Cookie": self.cookie})
        response = connection.getresponse()
        if response.status != 200:
            raise RuntimeError(f"GET {path}: {response.status} {response.reason}")
        return response


def cpu(process: int) -> float:
    """Seconds of CPU time that a process has used."""
    fields = open(f"/proc/{process}/stat").read().rsplit(")", 1)[1].split()
    return (int(fields[11]) + int(fields[12])) / os.sysconf("SC_CLK_TCK")


def memory(browser: Browser) -> tuple[float, float]:
    """MiB of the page's process, and of the whole browser: shared pages are divided among their users."""
    parts = []
    for process in filter(str.isdigit, os.listdir("/proc")):
        try:
            command = open(f"/proc/{process}/cmdline").read()
            if browser.profile.name not in command:
                continue
            size = int(re.findall(r"^Pss:\s+(\d+)", open(f"/proc/{process}/smaps_rollup").read(), re.M)[0]) / 1024
            parts.append((size, "--type=renderer" in command))
        except FileNotFoundError, ProcessLookupError, PermissionError, IndexError:
            continue
    return max((size for size, is_page in parts if is_page), default=0), sum(size for size, _ in parts)


def create(api: Api, pods: int) -> None:
    for number in range(max(1, pods // REPLICAS)):
        labels = {"app": f"load-{number}"}
        container = {"name": "app", "image": "app:1", "resources": {"requests": {"cpu": "1m", "memory": "1Mi"}}}
        api.call(
            "POST",
            "/apis/apps/v1/namespaces/default/deployments",
            {
                "apiVersion": "apps/v1",
                "kind": "Deployment",
                "metadata": {"name": f"load-{number}"},
                "spec": {
                    "replicas": min(pods, REPLICAS),
                    "selector": {"matchLabels": labels},
                    "strategy": {"rollingUpdate": {"maxSurge": 0, "maxUnavailable": "50%"}},
                    "template": {"metadata": {"labels": labels}, "spec": {"containers": [container]}},
                },
            },
        )
    wanted = max(1, pods // REPLICAS) * min(pods, REPLICAS)
    while (running := api.running()) < wanted:
        print(f"\r{running} of {wanted} pods run", end="", file=sys.stderr, flush=True)
        time.sleep(1)
    print(f"\r{wanted} pods run" + " " * 20, file=sys.stderr)


def load(store: str, pods: list[tuple[bytes, bytes]], rate: int, server: int) -> tuple[float, float]:
    """Changes pods for a while. Returns the server's percentage of a core for `rate` changes, and the rate reached."""
    writer = Writer(Store(store), pods, rate)
    writer.start()
    time.sleep(WARM_UP)
    used, changes, started = cpu(server), writer.changes, time.monotonic()
    time.sleep(WINDOW)
    used, changes, passed = cpu(server) - used, writer.changes - changes, time.monotonic() - started
    if not writer.is_alive():
        raise SystemExit("the changes ended early")
    writer.is_over = True
    writer.join()
    return used / changes * rate * 100, changes / passed


def measure(options: argparse.Namespace, folder: str) -> None:
    flags = [
        "--client-listen",
        "127.0.0.1:0",
        "--api-listen",
        "127.0.0.1:0",
        "--portal-listen",
        "127.0.0.1:0",
    ]
    # The history of the changes can exceed the quota of a store in memory.
    flags += ["--data-dir", f"{folder}/data"]
    kubeconfig = f"{folder}/config"
    command = [options.kelson, "dev", "--nodes", str(options.nodes), "--kubeconfig", kubeconfig, *flags]
    server = subprocess.Popen(command, stdout=subprocess.PIPE, text=True, env={**os.environ, "KELSON_LOG": "off"})
    try:
        assert server.stdout
        output = ""
        while "ready\n" not in output:
            line = server.stdout.readline()
            if not line:
                raise SystemExit("kelson dev ended early")
            output += line
        link = re.findall(r"http://\S+/sign-in\?code=\S+", output)[0]
        address = urllib.parse.urlsplit(link).netloc
        api = Api(kubeconfig, folder)
        create(api, options.pods)
        store = re.findall(r"etcd API +http://(\S+)", output)[0]
        pods = Store(store).pods()
        # The portal follows a table for a minute after its last viewer, so this comes first.
        alone, changes = load(store, pods, options.rate, server.pid)
        print(f"without a viewer: {alone:.0f} % of a core, scaled from {changes:.0f} to {options.rate} changes/s")

        connection = http.client.HTTPConnection(address)
        connection.request("GET", link.split(address, 1)[1])
        cookie = connection.getresponse().getheader("Set-Cookie", "").split(";")[0]
        browser = Browser()
        name, value = cookie.split("=", 1)
        browser.call("Network.setCookie", name=name, value=value, url=f"http://{address}")
        browser.call("Page.addScriptToEvaluateOnNewDocument", source=FIRST_ROW)
        times = []
        # The first visit reads the list; the others find it in the portal.
        for _ in range(6):
            opened = time.monotonic()
            browser.open(f"http://{address}{NAMES}")
            browser.wait("window.firstRow > 0")
            times.append(browser.eval("window.firstRow"))
            if len(times) == 1:
                browser.wait("!document.querySelector('main').innerText.includes('still reading')")
                print(f"all rows: {time.monotonic() - opened:.1f} s at the first visit")
        print(f"first rows: {times[0]:.0f} ms at the first visit, then {sorted(times[1:])[2]:.0f} ms (median of 5)")
        print(f"scrolling: {browser.eval(FRAMES):.0f} frames per second")

        one, changes = load(store, pods, options.rate, server.pid)
        print(f"with the browser: {one:.0f} %, scaled from {changes:.0f} changes/s")
        viewers = [Viewer(address, cookie) for _ in range(options.viewers)]
        for viewer in viewers:
            viewer.start()
        many, changes = load(store, pods, options.rate, server.pid)
        if not all(viewer.is_alive() and viewer.reads for viewer in viewers):
            raise SystemExit("a viewer has failed, or has received no change")
        reads = sum(viewer.reads for viewer in viewers) / len(viewers) / (WARM_UP + WINDOW)
        print(f"with {len(viewers)} more viewers: {many:.0f} %, scaled from {changes:.0f} changes/s")
        print(
            f"cost of viewers: the first {one - alone:.1f} % of a core, each further one "
            f"{(many - one) / len(viewers):.1f} %; each reads its page {reads:.1f} times a second"
        )
        page, whole = memory(browser)
        print(f"browser: {page:.0f} MiB for the page, {whole:.0f} MiB with all its processes")
        browser.close()
    finally:
        server.send_signal(signal.SIGINT)
        server.wait()


def main() -> None:
    parser = argparse.ArgumentParser(description=__doc__, formatter_class=argparse.RawDescriptionHelpFormatter)
    parser.add_argument("kelson", help="the program; measure a release build")
    parser.add_argument("--pods", type=int, default=100_000)
    parser.add_argument("--nodes", type=int, default=1000)
    parser.add_argument("--viewers", type=int, default=20)
    parser.add_argument("--rate", type=int, default=10_000, help="changes of pods per second")
    with tempfile.TemporaryDirectory() as folder:
        measure(parser.parse_args(), folder)


if __name__ == "__main__":
    main()
