#!/usr/bin/env python3
"""Measures the portal of a cluster with many pods, and prints the figures.

    measure.py KELSON [--pods 100000] [--nodes 1000] [--viewers 20] [--rate 10000]

It starts `kelson dev --ephemeral` and creates the pods with Deployments. In a headless Chromium it measures the first
rows of the list, scrolling, and memory. While the labels of pods change at a fixed rate, it compares the CPU time of
the server without a viewer, with one, and with many. A viewer holds an event stream and reads the page again at each
event, as the portal's script does.
"""

import argparse
import base64
import contextlib
import http.client
import itertools
import json
import os
import re
import signal
import socket
import ssl
import subprocess
import tempfile
import threading
import time
import urllib.parse
from collections.abc import Iterator
from typing import Any

from chromium import Browser

REPLICAS = 1000
# Connections that change pods, and the interval in seconds at which each sends its requests together.
WRITERS = 8
TICK = 0.02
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

    def revision(self) -> int:
        return int(self.call("GET", "/api/v1/namespaces?limit=1")["metadata"]["resourceVersion"])

    def pods(self) -> list[str]:
        return [pod["metadata"]["name"] for pod in self.call("GET", "/api/v1/namespaces/default/pods")["items"]]


class Writer(threading.Thread):
    """Changes a label of its pods in turn, `rate` times per second, with pipelined requests on one connection."""

    def __init__(self, api: Api, pods: list[str], rate: float) -> None:
        super().__init__(daemon=True)
        self.api, self.pods, self.rate, self.is_over = api, pods, rate, False

    def run(self) -> None:
        host, port = self.api.address.rsplit(":", 1)
        stream = self.api.context.wrap_socket(socket.create_connection((host, int(port))), server_hostname=host)
        pods, due = itertools.cycle(self.pods), time.monotonic()
        while not self.is_over:
            body = json.dumps({"metadata": {"labels": {"at": str(time.time_ns())}}})
            rest = f"Content-Type: application/merge-patch+json\r\nContent-Length: {len(body)}\r\n\r\n{body}"
            names = list(itertools.islice(pods, max(1, round(self.rate * TICK))))
            requests = (f"PATCH /api/v1/namespaces/default/pods/{name} HTTP/1.1\r\nHost: {host}\r\n" for name in names)
            stream.sendall("".join(request + rest for request in requests).encode())
            answers = b""
            while answers.count(b"HTTP/1.1 ") < len(names):
                answers += stream.recv(1 << 20)
            if answers.count(b"HTTP/1.1 200") < len(names):
                raise RuntimeError(f"a change was refused: {answers[:300]!r}")
            due += len(names) / self.rate
            time.sleep(max(0, due - time.monotonic()))


class Viewer(threading.Thread):
    """One open tab of a signed-in user."""

    def __init__(self, server: str, cookie: str) -> None:
        super().__init__(daemon=True)
        self.server, self.cookie, self.reads, self.is_over = server, cookie, 0, False

    def run(self) -> None:
        stream = http.client.HTTPConnection(self.server)
        stream.request("GET", "/live?t=core/v1/pods", headers={"Cookie": self.cookie})
        events, page = stream.getresponse(), http.client.HTTPConnection(self.server)
        while not self.is_over and (line := events.readline()):
            if line.startswith(b"event: changed"):
                page.request("GET", NAMES, headers={"Cookie": self.cookie, "X-Fragment": "1"})
                page.getresponse().read()
                self.reads += 1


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
        except (FileNotFoundError, ProcessLookupError, PermissionError, IndexError):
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
        print(f"\r{running} of {wanted} pods run", end="", flush=True)
        time.sleep(1)
    print(f"\r{wanted} pods run" + " " * 20)


def window(api: Api, server: int, seconds: float) -> tuple[float, float]:
    """CPU share of the server and changes per second over a time."""
    used, revision, started = cpu(server), api.revision(), time.monotonic()
    time.sleep(seconds)
    passed = time.monotonic() - started
    return (cpu(server) - used) / passed, (api.revision() - revision) / passed


@contextlib.contextmanager
def changing(api: Api, pods: list[str], rate: int) -> Iterator[None]:
    """Changes pods for the duration of the block."""
    writers = [Writer(api, pods[first::WRITERS], rate / WRITERS) for first in range(WRITERS)]
    for writer in writers:
        writer.start()
    yield
    for writer in writers:
        writer.is_over = True
    for writer in writers:
        writer.join()


def measure(options: argparse.Namespace, folder: str) -> None:
    flags = [
        "--ephemeral",
        "--client-listen",
        "127.0.0.1:0",
        "--api-listen",
        "127.0.0.1:0",
        "--portal-listen",
        "127.0.0.1:0",
    ]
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
        pods = api.pods()
        # The portal follows a table for a minute after its last viewer, so this comes first.
        with changing(api, pods, options.rate):
            window(api, server.pid, 12)
            alone, changes = window(api, server.pid, 10)
        print(f"without a viewer: {alone * 100:.0f} % of a core at {changes:.0f} changes per second")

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
            browser.open(f"http://{address}{NAMES}")
            browser.wait("window.firstRow > 0")
            times.append(browser.eval("window.firstRow"))
        print(f"first rows: {times[0]:.0f} ms at the first visit, then {sorted(times[1:])[2]:.0f} ms (median of 5)")
        print(f"scrolling: {browser.eval(FRAMES):.0f} frames per second")

        with changing(api, pods, options.rate):
            window(api, server.pid, 12)
            one, changes = window(api, server.pid, 10)
            print(f"with the browser: {one * 100:.0f} % at {changes:.0f} changes per second")
            viewers = [Viewer(address, cookie) for _ in range(options.viewers)]
            for viewer in viewers:
                viewer.start()
            many, changes = window(api, server.pid, 10)
            reads = sum(viewer.reads for viewer in viewers) / len(viewers) / 10
        print(f"with {len(viewers)} more viewers: {many * 100:.0f} % at {changes:.0f} changes per second")
        print(
            f"the first viewer costs {(one - alone) * 100:.1f} % of a core, each further one "
            f"{(many - one) / len(viewers) * 100:.1f} %; each reads its page {reads:.1f} times a second"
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


main()
