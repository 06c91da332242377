"""Replays the Azure CLI's recordings of the live AKS service, each against a new local region.

The folder is `src/azure-cli/azure/cli/command_modules/acs/tests/latest/recordings` of azure-cli 2.74.0. A recording
reaches its end if the region accepts what Azure accepted, completes each operation, and lacks what Azure lacked. Only
ids, regions and versions are mapped. What the tests find ready is created first: their resource groups, the
managed identities that they borrow from Microsoft, and the network of `VirtualNetworkPreparer`.
"""

import argparse
import contextlib
import json
import os
import re
import sys
import tempfile
import time
import urllib.parse
from concurrent.futures import ThreadPoolExecutor
from dataclasses import dataclass
from pathlib import Path
from typing import Any

from clusters.fork_region import Refused, Region
from lib.outcomes import FAILED, PASSED, KnownFailures

KNOWN = Path(__file__).parent.parent / "known/recordings.txt"
# The recorded polls and further pages follow Azure's links. The replay polls the operations of the region.
POLL = re.compile(r"/(operations|operationresults|\w*operationstatuses|commandresults)/|skiptoken=", re.IGNORECASE)
# Regions that only Microsoft's own subscriptions have.
REGIONS = {"centraluseuap": "centralus", "eastus2euap": "eastus2"}
# Fields whose values the service chooses, and that clients send back.
ID_FIELDS = {"id", "resourceId", "clientId", "objectId", "principalId", "eTag", "nodeResourceGroup"}
# The names of machines begin with that of their scale set, which has a random number.
SCALE_SET = re.compile(r"aks-(\w+)-\d{8}-vmss")
VERSION = re.compile(r'("(?:kubernetes|orchestrator)Version": ")1\.(\d+)(\.\d+)?"')
GROUP = re.compile(r"/resourcegroups/(?!MC_)[-\w.]+", re.IGNORECASE)
POOLED_IDENTITY = re.compile(r"/resourceGroups/(?:e2e-managed-identity-pool|staging-crg-rg)/[\w./]+Identities/[-\w]+")
PREPARED_NETWORK = re.compile(r"/resourceGroups/[\w./]+/virtualNetworks/clitest\.vn\d+")
NETWORK = {
    "addressSpace": {"addressPrefixes": ["10.128.0.0/16"]},
    "subnets": [{"name": "default", "properties": {"addressPrefix": "10.128.0.0/24"}}],
}
OPERATION_SECONDS = 600
POLL_SECONDS = 0.1


class Diverged(Exception):
    """The region has not done what Azure did."""


@dataclass
class Exchange:
    method: str
    # With its query, and without the host: all requests go to the region.
    path: str
    conditions: dict[str, str]
    body: str
    status: int
    response: str


def read(file: Path) -> list[Exchange]:
    """Leaves out polls, and the errors that came from an outage or from the rights of the recording account."""
    import yaml  # Only a run needs it, and not the test that loads all drivers.

    exchanges = []
    for interaction in yaml.load(file.read_text(), yaml.CSafeLoader)["interactions"]:
        request, response = interaction["request"], interaction["response"]
        path = re.sub(r"^https://[^/]+", "", request["uri"])
        status = response["status"]["code"]
        conditions = {name: values[0] for name, values in request["headers"].items() if name.startswith("If-")}
        if not POLL.search(path) and (status < 400 or status == 404):
            body = request["body"] or ""
            exchanges.append(Exchange(request["method"], path, conditions, body, status, response["body"]["string"]))
    return exchanges


class Mapping:
    """Translates the ids, regions and versions of one recording."""

    def __init__(self, region: Region, exchanges: list[Exchange]) -> None:
        self.subscription = region.subscription
        self.tenant = region.api.call("GET", region.subscription)["tenantId"]
        self.ids: dict[str, str] = {}
        self.scale_sets: dict[str, str] = {}

        path = f"{region.subscription}/providers/Microsoft.ContainerService/locations/eastus/kubernetesVersions"
        offered = region.api.call("GET", path)["values"]
        self.patches = {minor["version"]: max(minor["patchVersions"]) for minor in offered}
        default = next(minor["version"] for minor in offered if minor.get("isDefault"))
        # The first cluster gets the default version, and all others keep their distance to it.
        first = VERSION.search("".join(one.response for one in exchanges if one.method == "PUT"))
        self.shift = int(default.split(".")[1]) - int(first[2]) if first else 0

    def version(self, found: re.Match[str]) -> str:
        minor = f"1.{int(found[2]) + self.shift}"
        return f'{found[1]}{self.patches[minor] if found[3] else minor}"'

    def apply(self, text: str) -> str:
        for recorded, own in self.ids.items():
            text = text.replace(f'"{recorded}"', f'"{own}"')
        for recorded, own in REGIONS.items():
            text = text.replace(recorded, own)
        text = re.sub(r"/subscriptions/[-0-9a-f]{36}", self.subscription, text)
        text = re.sub(r'("tenantI[dD]": ")[-0-9a-f]{36}', rf"\g<1>{self.tenant}", text)
        text = SCALE_SET.sub(lambda found: self.scale_sets.get(found[1], found[0]), text)
        return VERSION.sub(self.version, text)

    def learn(self, recorded: Any, own: Any) -> None:
        """Notes the ids that two responses have at the same place."""
        if isinstance(recorded, list) and isinstance(own, list) and len(recorded) == len(own) == 1:
            self.learn(recorded[0], own[0])
        elif isinstance(recorded, dict) and isinstance(own, dict):
            for key in [key for key in recorded if key in own]:
                if key in ID_FIELDS and recorded[key] and isinstance(own[key], str):
                    self.ids[recorded[key]] = own[key]
                self.learn(recorded[key], own[key])


class Replay:
    def __init__(self, region: Region, exchanges: list[Exchange]) -> None:
        self.api, self.exchanges = region.api, exchanges
        self.mapping = Mapping(region, exchanges)
        self.connection = region.api.connect()

    def run(self) -> None:
        with contextlib.closing(self.connection):
            self.create_fixtures()
            for at, exchange in enumerate(self.exchanges):
                changes = [later for later in self.exchanges[at + 1 :] if later.method != "GET"]
                try:
                    operation = self.send(exchange)
                    if operation and not (changes and "/abort?" in changes[0].path):
                        self.wait(operation)
                except Diverged as why:
                    resource = exchange.path.partition("?")[0].rpartition("/providers/")[2]
                    raise Diverged(f"request {at + 1}, {exchange.method} {resource}: {why}") from None

    def create_fixtures(self) -> None:
        requests = self.mapping.apply(" ".join(f"{one.path} {one.body}" for one in self.exchanges))
        location = re.search(r'"location": "(?!global)(\w+)"', requests)
        body = {"location": location[1] if location else "westus2"}
        for path in dict.fromkeys(GROUP.findall(requests) + POOLED_IDENTITY.findall(requests)):
            self.api.send(self.connection, "PUT", self.mapping.subscription + path, body)
        for path in set(PREPARED_NETWORK.findall(requests)):
            self.api.send(self.connection, "PUT", self.mapping.subscription + path, {**body, "properties": NETWORK})

    def send(self, exchange: Exchange) -> str | None:
        """Returns the URL of the operation that the request has begun."""
        headers = {name: self.mapping.ids.get(tag, tag) for name, tag in exchange.conditions.items()}
        headers |= {"Authorization": f"Bearer {self.api.token}", "Content-Type": "application/json"}
        body = self.mapping.apply(exchange.body).encode()
        self.connection.request(exchange.method, self.mapping.apply(exchange.path), body, headers)
        response = self.connection.getresponse()
        text = response.read().decode()

        both_succeed = response.status < 300 and exchange.status < 300
        if response.status != exchange.status and not both_succeed:
            raise Diverged(f"{response.status} and not {exchange.status}: {text[:400]}")
        self.mapping.learn(json.loads(exchange.response or "null"), json.loads(text or "null"))
        self.mapping.scale_sets |= {found[1]: found[0] for found in SCALE_SET.finditer(text)}
        return response.getheader("Azure-AsyncOperation")

    def wait(self, url: str) -> None:
        deadline = time.monotonic() + OPERATION_SECONDS
        while True:
            operation = self.api.send(self.connection, "GET", urllib.parse.urlsplit(url).path)
            if operation["status"] == "Succeeded":
                return
            if operation["status"] in ("Failed", "Canceled") or time.monotonic() > deadline:
                raise Diverged(f"the operation is {operation['status']}: {operation.get('error')}")
            time.sleep(POLL_SECONDS)


def replay(kelson: Path, file: Path) -> str:
    exchanges = read(file)
    with tempfile.TemporaryDirectory(prefix="kelson-recording-") as folder:
        region = Region(kelson, Path(folder))
        try:
            Replay(region, exchanges).run()
        except (Diverged, Refused, OSError) as why:
            print(f"{FAILED}  {file.stem}: {why}", flush=True)
            return FAILED
        finally:
            region.end()
    print(f"{PASSED}  {file.stem}", flush=True)
    return PASSED


def main() -> None:
    parser = argparse.ArgumentParser(description=__doc__)
    parser.add_argument("kelson", type=Path)
    parser.add_argument("folder", type=Path, help="the recordings")
    parser.add_argument("--only", default="", metavar="REGEX", help="replay the recordings with such names")
    parser.add_argument("--jobs", type=int, default=2, help="recordings at a time")
    parser.add_argument("--kubectl", type=Path, help="for `az aks command invoke`; by default the one in PATH")
    options = parser.parse_args()
    if options.kubectl:
        os.environ["PATH"] = f"{options.kubectl.absolute().parent}{os.pathsep}{os.environ['PATH']}"

    files = [file for file in sorted(options.folder.glob("*.yaml")) if re.search(options.only, file.stem)]
    with ThreadPoolExecutor(options.jobs) as pool:
        results = pool.map(lambda file: replay(options.kelson.resolve(), file), files)
        outcomes = {file.stem: outcome for file, outcome in zip(files, results, strict=True)}
    if not KnownFailures(KNOWN).judge(outcomes, complete=not options.only):
        sys.exit(1)


if __name__ == "__main__":
    main()
