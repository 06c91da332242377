"""What a scenario works with: the host's API, the region and its clusters."""

import argparse
import base64
import contextlib
import json
import os
import ssl
import tempfile
import urllib.parse
from concurrent.futures import ThreadPoolExecutor
from pathlib import Path
from typing import Any

from clusters.fork_region import CLUSTERS, Refused
from hosted.api import COMMAND_SECONDS, WAIT_SECONDS, Api, client_of, is_ready, run, until
from hosted.hosts import NODES
from hosted.programs import RELEASE

NAMESPACE = "kelson"
CORE = f"/api/v1/namespaces/{NAMESPACE}"
APPS = f"/apis/apps/v1/namespaces/{NAMESPACE}"
DEFAULT = "/api/v1/namespaces/default"
COMPONENT = "app.kubernetes.io/component"


class Site:
    """The names of its clusters begin with `prefix`, so scenarios do not meet what others have left."""

    def __init__(self, options: argparse.Namespace, stack: contextlib.ExitStack) -> None:
        self.options, self.stack = options, stack
        self.prefix = f"t{os.urandom(3).hex()}-"
        self.scratch = Path(stack.enter_context(tempfile.TemporaryDirectory(dir=options.state)))
        self.data: Path = options.state / "cloud"
        self.host = client_of(options.state / "kubeconfig").impatient(15)
        self.region: Api | None = None
        self.has_az_login = False

    def kubectl(self, *arguments: str, text: str = "") -> str:
        flags = [f"--kubeconfig={self.options.state}/kubeconfig", f"--namespace={NAMESPACE}"]
        return run("kubectl", *flags, *arguments, text=text, seconds=WAIT_SECONDS)

    def pods(self, component: str) -> dict[str, Any]:
        return self.host.items(f"{CORE}/pods?labelSelector={COMPONENT}%3D{component}")

    def leader(self) -> Any:
        """Returns the pod that holds the region's Lease, or None."""
        lease = self.host.call("GET", f"/apis/coordination.k8s.io/v1/namespaces/{NAMESPACE}/leases/kelson-region")
        holder = lease["spec"].get("holderIdentity") or ""
        return next((pod for name, pod in self.pods("region").items() if holder.startswith(name)), None)

    def volume(self, claim: str, namespace: str = NAMESPACE) -> Path:
        """Returns the folder of a claim on the disk of its machine."""
        claims = f"/api/v1/namespaces/{namespace}/persistentvolumeclaims"
        name = self.host.call("GET", f"{claims}/{claim}")["spec"]["volumeName"]
        spec = self.host.call("GET", f"/api/v1/persistentvolumes/{name}")["spec"]
        path = Path((spec.get("local") or spec["hostPath"])["path"]).relative_to("/var")
        return next(filter(Path.exists, (self.options.state / "disks" / node / path for node in NODES)))

    def connection(self) -> Any:
        secret = self.host.call("GET", f"{CORE}/secrets/kelson-connection")
        return json.loads(base64.b64decode(secret["data"]["connection.json"]))

    def log_in(self) -> Api:
        login = self.connection()
        region = Api(login["url"], ssl.create_default_context(cadata=login["authority"]), seconds=15)
        form = {"grant_type": "client_credentials", "client_id": login["client_id"], "client_secret": login["secret"]}
        region.token = region.call("POST", "/adfs/oauth2/token", urllib.parse.urlencode(form))["access_token"]
        self.subscription = f"/subscriptions/{login['subscription']}"
        self.region = region
        return region

    def call(self, method: str, path: str, body: Any = None) -> Any:
        """Sends a request for a path below the subscription."""
        region = self.region or self.log_in()
        try:
            return region.call(method, self.subscription + path, body)
        except Refused as refused:
            if refused.status != 401:
                raise
        # A token lasts an hour.
        return self.log_in().call(method, self.subscription + path, body)

    def listed(self) -> list[Any]:
        """Returns the documents of this scenario's clusters."""
        found = []
        path = "/providers/Microsoft.ContainerService/managedClusters"
        while path:
            page = self.call("GET", path)
            found += [cluster for cluster in page["value"] if self.prefix in cluster["id"]]
            path = (page.get("nextLink") or "").partition(self.subscription)[2]
        return found

    def cluster_command(self, *arguments: str) -> list[str | Path]:
        return [self.options.kelson, "cluster", f"--data-dir={self.data}", *arguments]

    def kelson(self, *arguments: str) -> str:
        return run(*self.cluster_command(*arguments))

    def sourcing(self, script: str, *command: str | Path, seconds: float = COMMAND_SECONDS) -> str:
        """Runs a command after one of the region's scripts."""
        return run("bash", "-ec", 'source "$0"; exec "$@"', self.data / script, *command, seconds=seconds)

    def az(self, *arguments: str, seconds: float = COMMAND_SECONDS) -> Any:
        # The script logs in, which takes as long as a command.
        if not self.has_az_login:
            self.sourcing("az.sh", "true")
            self.has_az_login = True
        variables = [f"AZURE_CONFIG_DIR={self.data}/azure", f"REQUESTS_CA_BUNDLE={self.data}/pki/ca.crt"]
        variables += ["AZURE_CORE_COLLECT_TELEMETRY=false"]
        command = ["env", *variables, "az", *arguments, "--output=json", "--only-show-errors"]
        return json.loads(run(*command, seconds=seconds) or "null")

    def create(self, name: str, tier: str = "free", nodes: int = 1) -> Tenant:
        flags = [f"--tier={tier}", f"--nodes={nodes}", f"--kubernetes-version={RELEASE.minor}", "--no-context"]
        self.kelson("create", self.prefix + name, *flags)
        return Tenant(self, self.prefix + name)

    def delete_clusters(self) -> None:
        def delete(cluster: Any) -> None:
            group = cluster["id"].split("/")[4]
            # These end with their custom resources.
            if group != "hosted-clusters":
                self.kelson("delete", cluster["name"], f"--resource-group={group}", "--ignore-not-found")

        until(self.log_in, "the region")
        with ThreadPoolExecutor(self.options.jobs) as pool:
            list(pool.map(delete, self.listed()))


class Tenant:
    """A cluster of the resource group `default`, with its administrator's credentials."""

    def __init__(self, site: Site, name: str) -> None:
        self.site, self.name = site, name
        self.path = f"{CLUSTERS}/{name}"
        self.uid: str = self.properties()["resourceUID"]
        credentials = site.call("POST", f"{self.path}/listClusterAdminCredential")
        self.kubeconfig = Path(tempfile.mkdtemp(dir=site.scratch), "kubeconfig")
        self.kubeconfig.write_bytes(base64.b64decode(credentials["kubeconfigs"][0]["value"]))
        self.api = client_of(self.kubeconfig)

    def properties(self) -> Any:
        return self.site.call("GET", self.path)["properties"]

    def kelson(self, verb: str, *arguments: str) -> str:
        return self.site.kelson(verb, self.name, *arguments)

    def az(self, verb: str, *arguments: str) -> Any:
        return self.site.az("aks", verb, "--resource-group=default", f"--name={self.name}", *arguments)

    def kubectl(self, *arguments: str) -> str:
        return run("kubectl", f"--kubeconfig={self.kubeconfig}", *arguments, seconds=WAIT_SECONDS)

    def on_host(self, collection: str) -> dict[str, Any]:
        return self.site.host.items(f"{collection}?labelSelector=kelson.dev/cluster%3D{self.uid}")

    def members(self) -> list[Any]:
        return list(self.on_host(f"{CORE}/pods").values())

    def wait_for_members(self, count: int, seconds: float = WAIT_SECONDS) -> None:
        what = f"{count} ready members of {self.name}"
        until(lambda: list(map(is_ready, self.members())) == [True] * count, what, seconds)

    def lose_volume(self, ordinal: int) -> None:
        """Deletes the claim and the pod of a member, and waits for a new claim."""
        host = self.site.host
        claim = f"{CORE}/persistentvolumeclaims/data-cluster-{self.uid}-{ordinal}"
        lost = host.call("GET", claim)["metadata"]["uid"]
        host.call("DELETE", claim)
        host.call("DELETE", f"{CORE}/pods/cluster-{self.uid}-{ordinal}")
        until(lambda: host.call("GET", claim)["metadata"]["uid"] != lost, "a new claim", 90)

    def write(self, word: str, seconds: float = 30) -> None:
        note = {"metadata": {"name": word, "labels": {"written": "yes"}}}
        self.api.impatient(seconds).call("POST", f"{DEFAULT}/configmaps", note)

    def words(self, seconds: float = 30) -> set[str]:
        return set(self.api.impatient(seconds).items(f"{DEFAULT}/configmaps?labelSelector=written"))

    def expect(self, *words: str) -> None:
        """Does not retry: a cluster must serve when its operation has ended."""
        found = self.words()
        assert found == set(words), f"{self.name} has {sorted(found)}, and not {words}"

    def version(self) -> str:
        return minor(self.api.call("GET", "/version")["gitVersion"])

    def ready_nodes(self) -> dict[str, str]:
        """Returns their minor versions by name."""
        nodes = self.api.items("/api/v1/nodes").items()
        return {name: minor(node["status"]["nodeInfo"]["kubeletVersion"]) for name, node in nodes if is_ready(node)}

    def deploy(self, name: str) -> None:
        """Waits for a simulated pod, which takes the controllers, the scheduler and the nodes."""
        self.kubectl("create", "deployment", name, "--image=kelson.test/simulated:1")
        pods = f"{DEFAULT}/pods?labelSelector=app%3D{name}"
        until(lambda: any(map(is_ready, self.api.items(pods).values())), f"the pod of {name}")


def minor(version: str) -> str:
    return ".".join(version.removeprefix("v").split(".")[:2])
