"""Sends the requests of one recording to a region, and keeps the responses."""

import contextlib
import json
import re
import time
import urllib.parse
from dataclasses import asdict, dataclass, field
from pathlib import Path
from typing import Any

from clusters.fork_region import Refused, Region

# The recorded polls and further pages follow Azure's links. The replay polls the operations of the region.
POLL = re.compile(r"/(operations|operationresults|\w*operationstatuses|commandresults)/|skiptoken=", re.IGNORECASE)
# Regions that only Microsoft's own subscriptions have.
REGIONS = {"centraluseuap": "centralus", "eastus2euap": "eastus2"}
# Fields whose values the service chooses, and that clients send back.
ID_FIELDS = {"id", "resourceId", "clientId", "objectId", "principalId", "eTag", "nodeResourceGroup"}
# The names of machines begin with that of their scale set, which has a random number.
SCALE_SET = re.compile(r"aks-(\w+)-\d{8}-vmss")
VERSION = re.compile(r'("(?i:(?:current)?(?:kubernetes|orchestrator))Version": ?")1\.(\d+)(\.\d+)?"')
# The first minor version whose default network is the overlay. A region has no earlier one.
OVERLAY_SINCE = 30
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
    # The command of the CLI that has sent it, and its flags without their values.
    command: str
    flags: str
    method: str
    # With its query, and without the host: all requests go to the region.
    path: str
    conditions: dict[str, str]
    body: str
    status: int
    response: str
    # The body of the region's response; None unless it has arrived with a fitting status.
    own_response: str | None = None

    def resource_type(self) -> str:
        """Such as `managedclusters/agentpools`, or `resourcegroups`."""
        scope, _, rest = self.path.partition("?")[0].lower().rpartition("/providers/")
        names = rest.split("/")
        return "/".join(names[1::2] or names) if scope else "/".join(names[3::2] or names[2:])


def read(file: Path) -> list[Exchange]:
    """Leaves out polls, and the errors that came from an outage or from the rights of the recording account."""
    import yaml  # Only a run needs it, and not the test that loads all drivers.

    exchanges = []
    for interaction in yaml.load(file.read_text(), yaml.CSafeLoader)["interactions"]:
        request, response = interaction["request"], interaction["response"]
        path = re.sub(r"^https://[^/]+", "", request["uri"])
        status, text = response["status"]["code"], response["body"]["string"]
        headers = {name: values[0] for name, values in request["headers"].items()}
        command, flags = headers.get("CommandName", ""), headers.get("ParameterSetName", "")
        conditions = {name: value for name, value in headers.items() if name.startswith("If-")}
        if not POLL.search(path) and (status < 400 or status == 404):
            body = request["body"] or ""
            exchanges.append(Exchange(command, flags, request["method"], path, conditions, body, status, text))
    return exchanges


@dataclass
class Mapping:
    """Translates the ids, regions and versions of one recording."""

    subscription: str
    tenant: str
    # The newest patch of each minor version on offer.
    patches: dict[str, str]
    # What is added to a recorded minor version.
    shift: int
    ids: dict[str, str] = field(default_factory=dict)
    scale_sets: dict[str, str] = field(default_factory=dict)

    @staticmethod
    def of(region: Region, exchanges: list[Exchange]) -> Mapping:
        path = f"{region.subscription}/providers/Microsoft.ContainerService/locations/eastus/kubernetesVersions"
        offered = region.api.call("GET", path)["values"]
        patches = {minor["version"]: max(minor["patchVersions"]) for minor in offered}
        default = next(minor["version"] for minor in offered if minor.get("isDefault"))
        # The first cluster gets the default version, and all others keep their distance to it.
        first = VERSION.search("".join(one.response for one in exchanges if one.method == "PUT"))
        shift = int(default.split(".")[1]) - int(first[2]) if first else 0
        return Mapping(region.subscription, region.api.call("GET", region.subscription)["tenantId"], patches, shift)

    def version(self, found: re.Match[str]) -> str:
        minor = f"1.{int(found[2]) + self.shift}"
        return f'{found[1]}{self.patches.get(minor, minor + found[3]) if found[3] else minor}"'

    def translate(self, text: str) -> str:
        """Maps what is known without the responses of the region."""
        for recorded, own in REGIONS.items():
            text = text.replace(recorded, own)
        text = re.sub(r"/subscriptions/[-0-9a-f]{36}", self.subscription, text)
        text = re.sub(r'("tenantI[dD]": ?")[-0-9a-f]{36}', rf"\g<1>{self.tenant}", text)
        return VERSION.sub(self.version, text)

    def apply(self, text: str) -> str:
        """Maps the ids that the region has chosen, too."""
        for recorded, own in self.ids.items():
            text = text.replace(f'"{recorded}"', f'"{own}"')
        return self.translate(SCALE_SET.sub(lambda found: self.scale_sets.get(found[1], found[0]), text))

    def learn(self, recorded: Any, own: Any) -> None:
        """Notes the ids that two responses have at the same place."""
        if isinstance(recorded, list) and isinstance(own, list) and len(recorded) == len(own) == 1:
            self.learn(recorded[0], own[0])
        elif isinstance(recorded, dict) and isinstance(own, dict):
            for key in [key for key in recorded if key in own]:
                if key in ID_FIELDS and recorded[key] and isinstance(own[key], str):
                    self.ids[recorded[key]] = own[key]
                self.learn(recorded[key], own[key])


def with_default_of_version(exchange: Exchange) -> str:
    """Returns the body of a request. One that has got kubenet through its old version names it."""
    is_creation = (exchange.method, exchange.status, exchange.resource_type()) == ("PUT", 201, "managedclusters")
    version = VERSION.search(exchange.response)
    if not is_creation or not version or int(version[2]) >= OVERLAY_SINCE:
        return exchange.body
    body = json.loads(exchange.body)
    body["properties"].setdefault("networkProfile", {}).setdefault("networkPlugin", "kubenet")
    return json.dumps(body)


@dataclass
class Transcript:
    """A recording together with the responses of a region."""

    exchanges: list[Exchange]
    mapping: Mapping
    # Why the replay has not reached its end.
    divergence: str = ""

    def save(self, file: Path) -> None:
        file.write_text(json.dumps(asdict(self)))

    @staticmethod
    def load(file: Path) -> Transcript:
        saved = json.loads(file.read_text())
        exchanges = [Exchange(**one) for one in saved["exchanges"]]
        return Transcript(exchanges, Mapping(**saved["mapping"]), saved["divergence"])


class Replay:
    def __init__(self, region: Region, exchanges: list[Exchange]) -> None:
        self.api, self.exchanges = region.api, exchanges
        self.mapping = Mapping.of(region, exchanges)
        self.connection = region.api.connect()

    def run(self) -> Transcript:
        try:
            with contextlib.closing(self.connection):
                self.create_fixtures()
                self.send_all()
        except (Diverged, Refused, OSError) as why:
            return Transcript(self.exchanges, self.mapping, str(why) or repr(why))
        return Transcript(self.exchanges, self.mapping)

    def send_all(self) -> None:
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
        groups = [one for one in self.exchanges if one.resource_type() == "resourcegroups" and one.status == 200]
        tags = {group["name"]: group.get("tags") for group in (json.loads(one.response) for one in groups)}
        for path in dict.fromkeys(GROUP.findall(requests) + POOLED_IDENTITY.findall(requests)):
            tagged = {**body, "tags": tags.get(path.rpartition("/")[2])}
            self.api.send(self.connection, "PUT", self.mapping.subscription + path, tagged)
        for path in set(PREPARED_NETWORK.findall(requests)):
            self.api.send(self.connection, "PUT", self.mapping.subscription + path, {**body, "properties": NETWORK})

    def send(self, exchange: Exchange) -> str | None:
        """Returns the URL of the operation that the request has begun."""
        headers = {name: self.mapping.ids.get(tag, tag) for name, tag in exchange.conditions.items()}
        headers |= {"Authorization": f"Bearer {self.api.token}", "Content-Type": "application/json"}
        body = self.mapping.apply(with_default_of_version(exchange)).encode()
        self.connection.request(exchange.method, self.mapping.apply(exchange.path), body, headers)
        response = self.connection.getresponse()
        text = response.read().decode()

        both_succeed = response.status < 300 and exchange.status < 300
        if response.status != exchange.status and not both_succeed:
            raise Diverged(f"{response.status} and not {exchange.status}: {text[:400]}")
        exchange.own_response = text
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
