"""Requests, commands and waits. Polling with kubectl would take the CPU from the clusters."""

import base64
import http.client
import re
import shlex
import ssl
import subprocess
import tempfile
import urllib.parse
from collections.abc import Callable
from pathlib import Path
from typing import Any

from clusters.fork_region import Refused, Server, unverified
from lib.control_plane import poll

WAIT_SECONDS = 60
COMMAND_SECONDS = 150


class CommandFailed(Exception):
    """A program has ended with an error."""


# The errors of a server that is away, or that does not have an object yet.
UNAVAILABLE = (OSError, http.client.HTTPException, Refused, CommandFailed)


def run(*command: str | Path, text: str = "", seconds: float = COMMAND_SECONDS) -> str:
    done = subprocess.run(command, input=text, capture_output=True, text=True, timeout=seconds)
    if done.returncode:
        raise CommandFailed(f"{shlex.join(map(str, command))}: {done.stdout[-4000:]}{done.stderr[-4000:]}")
    return done.stdout


def until(condition: Callable[[], Any], what: str, seconds: float = WAIT_SECONDS) -> Any:
    """Returns the first true result. A failed request counts as false, and the last one is part of the timeout."""
    last: Any = None

    def holds() -> bool:
        nonlocal last
        try:
            last = condition()
        except UNAVAILABLE as error:
            last = error
            return False
        return bool(last)

    try:
        poll(holds, what, seconds)
    except TimeoutError as error:
        raise AssertionError(f"{error}; the last result was {last!r}") from None
    return last


def is_ready(found: Any) -> bool:
    conditions = found.get("status", {}).get("conditions", [])
    has_condition = any(one["type"] == "Ready" and one["status"] == "True" for one in conditions)
    return has_condition and "deletionTimestamp" not in found["metadata"]


class Api(Server):
    """A server that is called by its name, with a new connection for each request."""

    def __init__(self, url: str, context: ssl.SSLContext, token: str = "", seconds: float = 30) -> None:
        super().__init__(url, context, token)
        self.url, self.seconds = url, seconds

    def connect(self) -> http.client.HTTPSConnection:
        address = urllib.parse.urlsplit(self.url).netloc
        return http.client.HTTPSConnection(address, context=self.context, timeout=self.seconds)

    def impatient(self, seconds: float) -> Api:
        return Api(self.url, self.context, self.token, seconds)

    def answers(self) -> bool:
        """Returns whether a request gets a response, with any status."""
        try:
            self.impatient(5).status("GET", "/version")
        except UNAVAILABLE:
            return False
        return True


def client_of(kubeconfig: Path, verifies: bool = True) -> Api:
    """Reads a kubeconfig with one context, in YAML or JSON."""
    fields = dict(re.findall(r'\b(server|token|[a-z-]+-data)"?: *"?([^\s",]+)', kubeconfig.read_text()))
    context = unverified()
    if verifies and "certificate-authority-data" in fields:
        context = ssl.create_default_context(cadata=base64.b64decode(fields["certificate-authority-data"]).decode())
    if "client-key-data" in fields:
        with tempfile.NamedTemporaryFile() as file:
            file.write(b"\n".join(base64.b64decode(fields[f"client-{part}-data"]) for part in ("certificate", "key")))
            file.flush()
            context.load_cert_chain(file.name)
    return Api(fields["server"], context, fields.get("token", ""))
