"""The load balancers of a cloud, which Kubernetes' own programs do not have."""

import contextlib
from collections.abc import Iterator
from ipaddress import IPv4Network
from typing import Any

from hosted.api import UNAVAILABLE, Api
from lib.background import repeating
from lib.machines import ip

# kube-proxy takes the packets for these addresses on each node.
ADDRESSES = IPv4Network("198.18.0.0/24")
INTERVAL_SECONDS = 1


def serving_nodes(api: Api, service: Any) -> set[str]:
    """Returns the nodes with a ready endpoint. The others drop the traffic of a Service whose policy is `Local`."""
    namespace, name = service["metadata"]["namespace"], service["metadata"]["name"]
    slices = f"/apis/discovery.k8s.io/v1/namespaces/{namespace}/endpointslices"
    found = api.items(f"{slices}?labelSelector=kubernetes.io/service-name%3D{name}").values()
    return {one["nodeName"] for part in found for one in part.get("endpoints") or [] if one["conditions"]["ready"]}


def route_services(api: Api, nodes: dict[str, str], free: Iterator[str]) -> None:
    """Gives each Service of the type LoadBalancer an address, and routes that to a node which serves it."""
    for service in api.call("GET", "/api/v1/services?fieldSelector=spec.type%3DLoadBalancer")["items"]:
        if not (ingress := service["status"]["loadBalancer"].get("ingress")):
            ingress = [{"ip": next(free)}]
            path = "/api/v1/namespaces/{namespace}/services/{name}/status".format_map(service["metadata"])
            api.call("PATCH", path, {"status": {"loadBalancer": {"ingress": ingress}}})
        if serving := serving_nodes(api, service):
            ip(f"route replace {ingress[0]['ip']} via {nodes[min(serving)]}")


def load_balancers(api: Api, nodes: dict[str, str]) -> contextlib.AbstractContextManager[None]:
    """Serves a cluster meanwhile. `nodes` has the address of each of its nodes."""
    free = map(str, ADDRESSES.hosts())

    def serve() -> None:
        with contextlib.suppress(*UNAVAILABLE):
            route_services(api, nodes, free)

    return repeating(serve, INTERVAL_SECONDS)
