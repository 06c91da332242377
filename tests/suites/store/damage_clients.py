"""Clients for the suite `damage`, which check every answer against the exact history of the store.

One writer changes one key at a time, and repeats each compare-and-swap until its result is known. So each revision
belongs to one known write, and each value follows from its key and version.
"""

import base64
import bisect
import http.client
import json
import random
import threading
from collections import Counter
from collections.abc import Callable, Sequence
from typing import Any

KEYS = 240
# Most writes go to the first keys, so that the others stay in older files.
HOT_KEYS = 20
TIMEOUT_SECONDS = 2


class NoAnswer(Exception):
    """The member is down or has returned an error. That is no wrong data."""


class WrongData(Exception):
    pass


def encode(raw: bytes) -> str:
    return base64.b64encode(raw).decode()


def key_name(key: int) -> str:
    return encode(b"key%04d" % key)


def value_of(key: int, version: int) -> bytes:
    """Some values are too short for a segment. None can be compressed."""
    generator = random.Random(key << 32 | version)
    return generator.randbytes(generator.randrange(100, 3000))


class Client:
    """One connection to the JSON gateway of a member."""

    def __init__(self, port: int) -> None:
        self.connection = http.client.HTTPConnection("127.0.0.1", port, timeout=TIMEOUT_SECONDS)

    def request(self, path: str, body: Any = None) -> bytes:
        try:
            self.connection.request("GET" if body is None else "POST", path, None if body is None else json.dumps(body))
            response = self.connection.getresponse()
            content = response.read()
        except (OSError, http.client.HTTPException) as error:
            self.connection.close()
            raise NoAnswer(repr(error)) from error
        if response.status != 200:
            raise NoAnswer(content[:300].decode(errors="replace"))
        return content

    def call(self, method: str, **fields: Any) -> Any:
        return json.loads(self.request(f"/v3/{method}", fields))


class History:
    """All writes that were sent. Only the last one can be without an answer."""

    def __init__(self) -> None:
        # The key of each revision. The first write has revision 2.
        self.keys = [-1, -1]
        self.revisions: list[list[int]] = [[] for _ in range(KEYS)]
        self.acknowledged = 1

    def add(self, key: int) -> int:
        self.revisions[key].append(len(self.keys))
        self.keys.append(key)
        return len(self.keys) - 1

    def version(self, key: int, revision: int) -> int:
        return bisect.bisect_right(self.revisions[key], revision)

    def state(self, keys: Sequence[int], revision: int) -> list[dict[str, str]]:
        """The keys as a range at `revision` must return them."""
        if revision >= len(self.keys):
            raise WrongData(f"revision {revision} was never written")
        versions = {key: self.version(key, revision) for key in keys}
        return [
            {
                "key": key_name(key),
                "create_revision": str(self.revisions[key][0]),
                "mod_revision": str(self.revisions[key][version - 1]),
                "version": str(version),
                "value": encode(value_of(key, version)),
            }
            for key, version in versions.items()
            if version > 0
        ]


class Load:
    """A writer, a reader, and a watcher of each member."""

    def __init__(self, ports: Sequence[int]) -> None:
        self.ports = ports
        self.history = History()
        self.wrong: list[str] = []
        self.checked: Counter[str] = Counter()
        self.stopping = threading.Event()
        self.threads: list[threading.Thread] = []

    def start(self) -> None:
        clients = [Client(port) for port in self.ports]
        for key in range(KEYS):
            self.write(clients, key, random.Random(key))
        self.spawn(self.keep_writing)
        self.spawn(self.keep_reading)
        for port in self.ports:
            self.spawn(self.keep_watching, port)

    def stop(self) -> None:
        self.stopping.set()
        for thread in self.threads:
            thread.join()

    def spawn(self, work: Callable[..., None], *arguments: int) -> None:
        def run() -> None:
            try:
                work(*arguments)
            except Exception as error:  # noqa: BLE001 - a client that has ended checks nothing, so the run fails
                self.wrong.append(f"{work.__name__}: {error!r}")

        self.threads.append(threading.Thread(target=run, daemon=True))
        self.threads[-1].start()

    def keep_writing(self) -> None:
        generator = random.Random(1)
        clients = [Client(port) for port in self.ports]
        while not self.stopping.wait(0.02):
            self.write(clients, generator.randrange(generator.choice([HOT_KEYS, HOT_KEYS, KEYS])), generator)

    def write(self, clients: Sequence[Client], key: int, generator: random.Random) -> None:
        revision = self.history.add(key)
        version = self.history.version(key, revision)
        name = key_name(key)
        is_current = {"key": name, "target": "VALUE", "value": encode(value_of(key, version - 1))}
        is_absent = {"key": name, "target": "VERSION", "version": 0}
        swap = {
            "compare": [is_current if version > 1 else is_absent],
            "success": [{"request_put": {"key": name, "value": encode(value_of(key, version)), "prev_kv": True}}],
            "failure": [{"request_range": {"key": name}}],
        }
        is_repeated = False
        while not self.stopping.is_set():
            try:
                answer = generator.choice(clients).call("kv/txn", **swap)
            except NoAnswer:
                is_repeated = True
                self.stopping.wait(0.05)
                continue
            [response] = answer["responses"]
            if answer.get("succeeded"):
                previous = response["response_put"].get("prev_kv")
                is_right = ([previous] if previous else []) == self.history.state([key], revision - 1)
            else:
                is_right = is_repeated and response["response_range"].get("kvs") == self.history.state([key], revision)
            if not is_right or int(answer["header"]["revision"]) != revision:
                raise WrongData(f"the write of revision {revision}: {str(answer)[:500]}")
            self.history.acknowledged = revision
            self.checked["transactions"] += 1
            return

    def keep_reading(self) -> None:
        generator = random.Random(2)
        clients = [Client(port) for port in self.ports]
        while not self.stopping.wait(0.04):
            first = generator.randrange(KEYS - 8)
            try:
                self.read(generator.choice(clients), range(first, first + 8), is_serializable=generator.random() < 0.5)
            except NoAnswer:
                continue

    def read(self, client: Client, keys: range, is_serializable: bool = False) -> None:
        """A serializable read may be old, but a member that serves an empty state is wrong."""
        oldest = KEYS // 2 if is_serializable else self.history.acknowledged
        bounds = {"key": key_name(keys.start), "range_end": key_name(keys.stop)}
        answer = client.call("kv/range", serializable=is_serializable, **bounds)
        revision = int(answer["header"]["revision"])
        if revision < oldest or answer.get("kvs", []) != self.history.state(keys, revision):
            raise WrongData(f"{keys} at revision {revision}, expected from {oldest}: {str(answer)[:500]}")
        self.checked["ranges"] += 1

    def keep_watching(self, port: int) -> None:
        following = self.history.acknowledged + 1
        while not self.stopping.wait(0.2):
            connection = http.client.HTTPConnection("127.0.0.1", port, timeout=TIMEOUT_SECONDS)
            watch = {"key": key_name(0), "range_end": key_name(KEYS), "start_revision": following}
            try:
                connection.request("POST", "/v3/watch", json.dumps({"create_request": watch}))
                for line in connection.getresponse():
                    # A killed member can leave a part of a line.
                    result = json.loads(line).get("result") if line.endswith(b"\n") else None
                    if result is None or self.stopping.is_set():
                        break
                    following = self.check_events(result.get("events", []), following)
                    if result.get("canceled"):
                        following = max(following, int(result.get("compact_revision", 0)))
                        break
            except OSError, http.client.HTTPException:
                continue
            finally:
                connection.close()

    def check_events(self, events: list[Any], first: int) -> int:
        """Returns the revision of the next event."""
        for revision, event in enumerate(events, first):
            if [event["kv"]] != self.history.state([self.history.keys[revision]], revision):
                raise WrongData(f"the event of revision {revision}: {str(event)[:500]}")
            self.checked["events"] += 1
        return first + len(events)
