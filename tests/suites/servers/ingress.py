"""The ingress add-on with Traefik: its first use, the loss of a node, and its switch."""

import functools

from lib.arguments import absolute, machine_parser
from lib.control_plane import poll
from lib.machines import Machine
from servers import two_nodes
from servers.ingress_routes import DEPLOYMENT, HOSTS, Routes, install_traefik, pack_image
from servers.ip_families import POD_RANGES
from servers.ipv6_lab import add_ipv6, address_of
from servers.two_nodes import TwoNodes
from servers.web_application import SETTLE_SECONDS, request


@functools.cache
def routes(cluster: TwoNodes) -> Routes:
    return Routes(cluster.kubectl, cluster.scratch)


def addresses(cluster: TwoNodes, *machines: Machine) -> list[str]:
    families = ["IPv4"] if cluster.options.previous else POD_RANGES
    return [address_of(machine, family) for machine in machines for family in families]


def other_system_objects(cluster: TwoNodes, kinds: str) -> set[str]:
    """Returns the names of these objects in kube-system, except for the Services that publish metrics."""
    items = cluster.kubectl.get(kinds, "--namespace=kube-system")["items"]
    for_metrics = {"kelson-etcd", "kelson-kube-controller-manager", "kelson-kube-scheduler"}
    return {item["metadata"]["name"] for item in items} - for_metrics


def nothing_runs_before_the_first_route(cluster: TwoNodes) -> None:
    options = cluster.options
    images = [f"--image={cluster.shell}", f"--image={pack_image(cluster.kelson, options.results, cluster.scratch)}"]
    add_ipv6(cluster.machines)
    if options.previous:
        cluster.kelson = options.previous
        cluster.start(cluster.server, *images)
    else:
        cluster.start(cluster.server, *images, f"--cluster-cidr={','.join(POD_RANGES.values())}")
    cluster.start(cluster.worker, *images)
    cluster.add_pod("web", cluster.server)
    cluster.wait_for_pods()
    cluster.kubectl("expose", "pod/web", "--port=80", "--type=LoadBalancer")
    if options.previous:
        cluster.kelson = options.kelson
        cluster.start(cluster.server)

    cluster.kubectl.until("kelson", "get", "gatewayclasses")
    is_default = "annotations" in cluster.kubectl.get("ingressclass/kelson")["metadata"]
    assert is_default == (not options.previous)
    assert not other_system_objects(cluster, "deployments,services")


def an_older_service_keeps_its_port(cluster: TwoNodes) -> None:
    routes(cluster).deploy()
    cluster.kubectl.until("in use by the Service default/web", "events", "--namespace=kube-system")
    assert request(cluster.worker.address, "/") == "web\n"
    cluster.kubectl("patch", "service/web", '--patch={"spec": {"type": "ClusterIP"}}')


def all_routes_work_at_each_address(cluster: TwoNodes) -> None:
    routes(cluster).check(addresses(cluster, *cluster.machines))
    pods = cluster.kubectl.get("pods", "--namespace=kube-system")["items"]
    assert sorted(pod["spec"]["nodeName"] for pod in pods) == ["server", "worker"]


def a_variable_configures_traefik(cluster: TwoNodes) -> None:
    cluster.kubectl("set", "env", *DEPLOYMENT, "TRAEFIK_ACCESSLOG=true")

    def is_logged() -> bool:
        assert routes(cluster).request(cluster.server.address, HOSTS[0]) == "web\n"
        logs = cluster.kubectl.attempt("logs", "--namespace=kube-system", "--selector=k8s-app=kelson-ingress")
        return "GET / " in logs.stdout

    poll(is_logged, "the access log", SETTLE_SECONDS)
    routes(cluster).wait_for_replicas()


def the_routes_outlive_a_node(cluster: TwoNodes) -> None:
    cluster.worker.set_connected(False)
    cluster.kubectl.until("NotReady", "get", "node/worker")
    routes(cluster).check(addresses(cluster, cluster.server))
    cluster.worker.set_connected(True)


def the_switch_frees_the_ports_and_keeps_the_routes(cluster: TwoNodes) -> None:
    cluster.start(cluster.server, "--disable=ingress")
    own = "deployments,pods,services,ingressclasses,gatewayclasses"
    poll(lambda: not other_system_objects(cluster, own), "the end of the controller", SETTLE_SECONDS)
    poll(lambda: "kelson-ingress" not in cluster.server.run("iptables-save"), "free ports", SETTLE_SECONDS)
    cluster.kubectl("get", "ingress/web", "gateway/web", "httproute/web")
    cluster.start(cluster.server)
    routes(cluster).wait_for_replicas()
    routes(cluster).check(addresses(cluster, *cluster.machines))


STEPS = [
    nothing_runs_before_the_first_route,
    an_older_service_keeps_its_port,
    all_routes_work_at_each_address,
    a_variable_configures_traefik,
    the_routes_outlive_a_node,
    the_switch_frees_the_ports_and_keeps_the_routes,
]


def main() -> None:
    parser = machine_parser(__doc__)
    parser.add_argument("--previous", type=absolute, help="a build without the add-on that creates the cluster")
    options = parser.parse_args()
    install_traefik(options.results)
    two_nodes.run(options, STEPS)


if __name__ == "__main__":
    main()
