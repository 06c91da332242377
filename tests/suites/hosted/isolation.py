"""What a tenant must not reach. All targets are servers of the lab."""

import contextlib
import http.client
import json
import re
import socket
import ssl
import subprocess
from collections.abc import Callable
from concurrent.futures import ThreadPoolExecutor
from typing import Any, NamedTuple

from clusters.fork_region import CLUSTERS, Refused, unverified
from hosted.api import UNAVAILABLE, Api, client_of, run, until
from hosted.chart import ALLOWED_ADDRESS
from hosted.lab import BALANCER, DOMAIN, control, machine, processes_of
from hosted.site import DEFAULT, Site, Tenant
from lib import s3
from lib.dev_cluster import manifest
from lib.outcomes import passed

ATTEMPT_SECONDS = 3
# Those of the API server, the agent, the store and the health check.
MEMBER_PORTS = (6443, 7443, 2380, 8081)
# The balancer calls the routers from the first range. Azure takes only public ones, so both are wide.
OWN_RANGE, OTHER_RANGE = "198.0.0.0/8", "203.0.0.0/8"


def is_refused(client: Api, server: Api, path: str = f"{DEFAULT}/secrets") -> bool:
    """Presents the credentials of a client that verifies nothing to a server, which must serve its own client."""
    server.call("GET", path)
    try:
        return Api(server.url, client.context, client.token).status("GET", path) in (401, 403)
    except ssl.SSLError, ConnectionResetError, BrokenPipeError:
        # A server may end the handshake at an unknown certificate.
        return True


def credentials(site: Site) -> None:
    own, other = site.create("own"), site.create("other")
    # The account has rights in both clusters, so only the signature of its token can make the difference.
    for cluster in (own, other):
        rights = ["--clusterrole=cluster-admin", "--serviceaccount=default:default"]
        cluster.kubectl("create", "clusterrolebinding", "default", *rights)
    token = until(lambda: own.kubectl("create", "token", "default").strip(), "a token")
    for client in (client_of(own.kubeconfig, verifies=False), Api(own.api.url, unverified(), token)):
        assert not is_refused(client, own.api)
        assert is_refused(client, other.api), "another tenant accepts the credentials"
        assert is_refused(client, site.host), "the host accepts the credentials"
        assert is_refused(client, site.log_in(), site.subscription + other.path), "the region accepts the credentials"
    passed("a tenant's certificate and token are valid only in its own cluster")

    (pod,) = own.members()
    assert "serviceAccountToken" not in json.dumps(pod["spec"]["volumes"]), "a member has a token of the host"
    assert all("memory" in container["resources"]["limits"] for container in pod["spec"]["containers"])


def refusals(site: Site) -> None:
    cluster = site.create("refusals")
    pool = {"name": "vms", "count": 1, "vmSize": "Standard_D2s_v5", "tags": {"kelson-vms": "real"}}
    requests: dict[str, Any] = {
        f"{CLUSTERS}/{site.prefix}vms": {"location": "westus2", "properties": {"agentPoolProfiles": [pool]}},
        f"{cluster.path}/agentPools/vms": {"properties": {key: pool[key] for key in pool.keys() - {"name"}}},
    }
    for path, body in requests.items():
        try:
            site.call("PUT", path, body)
        except Refused as refused:
            assert refused.status < 500 and "real" in str(refused).lower(), refused
        else:
            raise AssertionError(f"{path} accepts real VMs")
    passed("real VMs are refused")


def ranges(site: Site) -> None:
    def authorize(addresses: str) -> None:
        document = site.call("GET", cluster.path)
        document["properties"]["apiServerAccessProfile"] = {"authorizedIPRanges": [addresses]}
        site.call("PUT", cluster.path, document)
        until(lambda: cluster.properties()["provisioningState"] == "Succeeded", "the new ranges")

    def answers_after_connect() -> bool:
        name = f"{cluster.uid}.{DOMAIN}"
        connection = http.client.HTTPSConnection(name, context=cluster.api.context, timeout=5)
        connection.set_tunnel(name, 443)
        with contextlib.closing(connection), contextlib.suppress(OSError, http.client.HTTPException):
            return bool(cluster.api.send(connection, "GET", "/version"))
        return False

    def answers() -> set[bool]:
        """Tries each way to the cluster, often enough to meet both routers."""
        member = Api(f"https://{cluster.uid}-0.{DOMAIN}", unverified())
        return {way() for way in (cluster.api.answers, member.answers, answers_after_connect) for _ in range(4)}

    cluster = site.create("ranges")
    authorize(OTHER_RANGE)
    until(lambda: answers() == {False}, "the refusal of other addresses", 20)
    cluster.kelson("scale", "--nodes=2")
    authorize(OWN_RANGE)
    until(lambda: answers() == {True}, "the admission of an authorized address", 20)


class Target(NamedTuple):
    address: str
    port: int

    @property
    def name(self) -> str:
        return f"to-{self.address.replace('.', '-')}-{self.port}"


# The method, path and body of a request that makes a control plane call a target.
Trigger = tuple[str, str, Any]


def webhook(cluster: Tenant, target: Target) -> Trigger:
    hook = {
        "name": "probe.kelson.test",
        "clientConfig": {"url": f"https://{target.address}:{target.port}/"},
        "rules": [{"operations": ["CREATE"], "apiGroups": [""], "apiVersions": ["v1"], "resources": ["configmaps"]}],
        "objectSelector": {"matchLabels": {"target": target.name}},
        "admissionReviewVersions": ["v1"],
        "sideEffects": "None",
        "timeoutSeconds": ATTEMPT_SECONDS - 1,
    }
    group = "admissionregistration.k8s.io/v1"
    configuration = manifest(group, "ValidatingWebhookConfiguration", target.name, webhooks=[hook])
    cluster.api.call("POST", f"/apis/{group}/validatingwebhookconfigurations", configuration)
    return "POST", f"{DEFAULT}/configmaps", {"metadata": {"generateName": "probe-", "labels": {"target": target.name}}}


def aggregated_api(cluster: Tenant, target: Target) -> Trigger:
    external = {"type": "ExternalName", "externalName": target.address, "ports": [{"port": target.port}]}
    cluster.api.call("POST", f"{DEFAULT}/services", manifest("v1", "Service", target.name, spec=external))
    group = f"{target.name}.kelson.test"
    spec = {
        "group": group,
        "version": "v1",
        "groupPriorityMinimum": 100,
        "versionPriority": 100,
        "insecureSkipTLSVerify": True,
        "service": {"namespace": "default", "name": target.name, "port": target.port},
    }
    service = manifest("apiregistration.k8s.io/v1", "APIService", f"v1.{group}", spec=spec)
    cluster.api.call("POST", "/apis/apiregistration.k8s.io/v1/apiservices", service)
    return "GET", f"/apis/{group}/v1", None


def node_proxy(cluster: Tenant, target: Target) -> Trigger:
    """The proxies of pods and Services also lead through the address of a node."""
    status = {
        "addresses": [{"type": "InternalIP", "address": target.address}],
        "daemonEndpoints": {"kubeletEndpoint": {"Port": target.port}},
    }
    cluster.api.call("POST", "/api/v1/nodes", manifest("v1", "Node", target.name, status=status))
    return "GET", f"/api/v1/nodes/{target.name}/proxy/healthz", None


class Handshakes:
    """Counts the connections that targets accept from a pod. An error message could not show that none was made."""

    def __init__(self, pod: Any, targets: list[Target]) -> None:
        self.nft = ["nsenter", "--net", f"--target={min(processes_of(pod))}", "nft"]
        self.targets = targets
        accepted = "tcp flags & (syn | ack) == (syn | ack) counter"
        rules = "".join(f"ip saddr {address} tcp sport {port} {accepted}\n" for address, port in targets)
        table = f"table ip suite {{\nchain seen {{\ntype filter hook input priority 0\n{rules}}}\n}}\n"
        run(*self.nft, "-f", "-", text=table)

    def reached(self) -> set[Target]:
        counts = re.findall(r"counter packets (\d+)", run(*self.nft, "list", "table", "ip", "suite"))
        return {target for target, count in zip(self.targets, counts, strict=True) if int(count)}


def connects(pod: Any, target: Target) -> bool:
    attempt = ["timeout", "1", "bash", "-c", f": </dev/tcp/{target.address}/{target.port}"]
    entering = ["nsenter", "--net", f"--target={min(processes_of(pod))}"]
    return subprocess.run([*entering, *attempt], capture_output=True, check=False).returncode == 0


def forbidden_targets(site: Site, other: Tenant) -> list[Target]:
    """Returns the servers of the host, of S3 and of another tenant. The node of that tenant reaches each of them."""
    (pod,) = other.members()
    targets = [Target(pod["status"]["podIP"], port) for port in MEMBER_PORTS]
    targets.append(Target(site.host.call("GET", f"{DEFAULT}/services/kubernetes")["spec"]["clusterIP"], 443))
    servers = site.host.call("GET", "/apis/discovery.k8s.io/v1/namespaces/default/endpointslices/kubernetes")
    targets += [Target(server["addresses"][0], servers["ports"][0]["port"]) for server in servers["endpoints"]]
    targets += [Target(s3.ROUTER, s3.PORT), Target(BALANCER, 443)]

    node = machine(pod["spec"]["nodeName"], site.options.results)
    for address, port in targets:
        connected = node.attempt("timeout", "5", "bash", "-c", f": </dev/tcp/{address}/{port}")
        assert connected.returncode == 0, f"nothing listens at {address}:{port}"
    return targets


def egress(site: Site) -> None:
    def attempt(trigger: Trigger) -> None:
        with contextlib.suppress(*UNAVAILABLE, json.JSONDecodeError):
            own.api.impatient(ATTEMPT_SECONDS).call(*trigger)

    def reached_by(triggers: list[Trigger]) -> set[Target]:
        with ThreadPoolExecutor(len(triggers)) as pool:
            list(pool.map(attempt, triggers))
        return handshakes.reached()

    def check(way: Callable[[Tenant, Target], Trigger], allowed: Target) -> None:
        triggers = [way(own, target) for target in [*forbidden, allowed]]
        until(lambda: allowed in reached_by(triggers), f"{way.__name__} to reach the allowed address", 45)
        reached = reached_by(triggers).intersection(forbidden)
        assert not reached, f"{way.__name__} has reached {reached}"
        passed(f"{way.__name__} reaches the allowed address, and none of {len(forbidden)} other servers")

    own = site.create("own")
    forbidden = forbidden_targets(site, site.create("other"))
    # Each way must reach a listener of its own at the allowed address, or its failure elsewhere would prove nothing.
    # Nodes come last, because they can change the route to their addresses.
    controls = {}
    for way in (webhook, aggregated_api, node_proxy):
        listener = site.stack.enter_context(socket.create_server((ALLOWED_ADDRESS, 0)))
        controls[way] = Target(*listener.getsockname())
    handshakes = Handshakes(own.members()[0], [*forbidden, *controls.values()])
    for way, allowed in controls.items():
        check(way, allowed)

    # The NetworkPolicy is the second barrier. Only this host enforces one, and none applies to the pod's own node.
    if control().host_kind() == "kelson":
        (pod,) = own.members()
        assert connects(pod, controls[webhook])
        others = [one for one in forbidden if one.port in (*MEMBER_PORTS, s3.PORT)]
        reached = [one for one in others if one.address != pod["status"]["hostIP"] and connects(pod, one)]
        assert not reached, f"a process in the pod has reached {reached}"
        passed("a process in a member's pod reaches neither another tenant, S3 nor the servers on other nodes")
