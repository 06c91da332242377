"""A pool whose nodes are pods of the host serves an application with a volume, while the pool changes."""

import contextlib
import json
import sys
from collections.abc import Iterator
from pathlib import Path
from typing import Any

from hosted import chart
from hosted.api import is_ready, run, until
from hosted.diagnosis import print_end, section
from hosted.hosts import NODES, STORAGE_CLASS
from hosted.lab import control
from hosted.programs import NEXT_VERSION, RELEASE
from hosted.site import DEFAULT, NAMESPACE, Site, Tenant
from kubernetes.kubeadm import pack_image
from lib.background import repeating
from lib.checkout import REPOSITORY, file_digest
from lib.dev_cluster import manifest
from lib.images import copy_build
from lib.outcomes import passed
from servers.web_application import request

IMAGE = "kelson.test/web:1"
POOL = "work"
PORT = 8080
NODE_NAMESPACE = f"{NAMESPACE}-nodes"
NODE_OBJECTS = f"/api/v1/namespaces/{NODE_NAMESPACE}"
OPERATION_SECONDS = 600
# Each new node takes a volume of the host, and a host without a provisioner does not use one twice.
VOLUMES = 12
# The last machine of the host has no pod of the region, and so gets the nodes.
*CONTROL_MACHINES, NODE_MACHINE = NODES


def node_images(site: Site) -> dict[str, str]:
    """Gives the host's machines an image for each version. It has the application, because there is no registry."""
    options, archive = site.options, site.scratch / "node.tar"
    pack_image(options.kelson, IMAGE, [], site.scratch / "web.tar")
    tag = file_digest(copy_build(options.kelson, site.scratch / "prefix"))[:12]
    images = {}
    for version, programs in {RELEASE.minor: options.programs, NEXT_VERSION: options.programs / NEXT_VERSION}.items():
        images[version] = f"localhost/kelson-node:{version}-{tag}"
        pack: list[str | Path] = [sys.executable, REPOSITORY / ".ci/image", site.scratch / "prefix", images[version]]
        run("env", "LEVEL=0", *pack, archive, programs, site.scratch / "web.tar")
        control().import_image(str(archive), [NODE_MACHINE])
    return images


def turn_on(site: Site) -> None:
    for name in CONTROL_MACHINES:
        site.host.call("PATCH", f"/api/v1/nodes/{name}", {"metadata": {"labels": {"role": "control"}}})
    placed = {"nodeSelector": {"role": "control"}}
    nodes = {"enabled": True, "trustTenants": True, "images": node_images(site), "requestPercent": 2}
    nodes |= {"storageClassName": STORAGE_CLASS, "volumes": {"storageClassName": STORAGE_CLASS}}
    values = {"region": placed, "router": placed, "controlPlanes": placed, "realNodes": nodes}
    (site.scratch / "nodes.json").write_text(json.dumps(values))
    if not site.options.keep:
        site.stack.callback(chart.install, site)
        site.stack.callback(site.delete_clusters)
    chart.install(site, values_file=site.scratch / "nodes.json")


def deploy(cluster: Tenant) -> None:
    """The replicas share a page that the first of them has written."""
    size = {"requests": {"storage": "1Gi"}}
    claim = {"accessModes": ["ReadWriteMany"], "storageClassName": "azurefile-csi", "resources": size}
    claims = f"{DEFAULT}/persistentvolumeclaims"
    cluster.api.call("POST", claims, manifest("v1", "PersistentVolumeClaim", "pages", spec=claim))

    script = "(set -C; hostname >/pages/index.html); trap exit TERM; httpd -f -h /pages & wait"
    container = {
        "name": "web",
        "image": IMAGE,
        "command": ["sh", "-c", script],
        "volumeMounts": [{"name": "pages", "mountPath": "/pages"}],
        "readinessProbe": {"httpGet": {"port": 80}, "periodSeconds": 1},
        "lifecycle": {"preStop": {"sleep": {"seconds": 3}}},
    }
    labels = {"app": "web"}
    pod = {"containers": [container], "volumes": [{"name": "pages", "persistentVolumeClaim": {"claimName": "pages"}}]}
    template = {"metadata": {"labels": labels}, "spec": pod}
    spec = {"replicas": 2, "selector": {"matchLabels": labels}, "template": template}
    deployments = "/apis/apps/v1/namespaces/default/deployments"
    cluster.api.call("POST", deployments, manifest("apps/v1", "Deployment", "web", spec=spec))
    cluster.kubectl("create", "poddisruptionbudget", "web", "--selector=app=web", "--min-available=1")
    cluster.kubectl("expose", "deployment", "web", "--type=LoadBalancer", f"--port={PORT}", "--target-port=80")


def public_address(cluster: Tenant) -> str | None:
    status = cluster.api.call("GET", f"{DEFAULT}/services/web")["status"]
    return next((f"{one['ip']}:{PORT}" for one in status["loadBalancer"].get("ingress", [])), None)


def node_pods(cluster: Tenant) -> dict[str, Any]:
    return cluster.on_host(f"{NODE_OBJECTS}/pods")


def wait_for_replicas(cluster: Tenant) -> None:
    pods = f"{DEFAULT}/pods?labelSelector=app%3Dweb"
    until(lambda: list(map(is_ready, cluster.api.items(pods).values())) == [True] * 2, "two replicas", 120)


def change(cluster: Tenant, *arguments: str) -> None:
    """Runs `az aks` with the cluster's group."""
    cluster.site.az("aks", *arguments, "--resource-group=default", seconds=OPERATION_SECONDS)


@contextlib.contextmanager
def answering(address: str, page: str) -> Iterator[None]:
    """Fails if a request for the page fails meanwhile."""
    answers: list[bool] = []
    with repeating(lambda: answers.append(request(address, "/", 5) == page), 0.2):
        yield
    print(f"{sum(answers)} of {len(answers)} requests got the page", flush=True)
    assert answers and all(answers)


def exercise(cluster: Tenant) -> None:
    site, name = cluster.site, f"--name={cluster.name}"
    (node,) = cluster.api.items("/api/v1/nodes").values()
    capacity = node["status"]["capacity"]
    assert (capacity["cpu"], capacity["memory"]) == ("2", "8Gi"), capacity
    assert [pod["spec"]["nodeName"] for pod in node_pods(cluster).values()] == [NODE_MACHINE]
    deploy(cluster)
    wait_for_replicas(cluster)
    address = until(lambda: public_address(cluster), "the address of the Service")
    page = until(lambda: request(address, "/", 3), "the page")
    inside = ["exec", "deployment/web", "--", "wget", "-qO-", f"http://web.default.svc.cluster.local:{PORT}/"]
    until(lambda: cluster.kubectl(*inside) == page, "the page by the name of its Service")
    passed("a node of its size runs an application with a volume, whose page answers from outside")

    with answering(address, page):
        change(cluster, "scale", name, f"--nodepool-name={POOL}", "--node-count=2")
    assert len(cluster.ready_nodes()) == 2
    passed("the pool scales out")

    busy = next(iter(cluster.api.items(f"{DEFAULT}/pods").values()))["status"]["hostIP"]
    killed = next(pod for pod in node_pods(cluster).values() if pod["status"]["podIP"] == busy)["metadata"]
    site.host.call("DELETE", f"{NODE_OBJECTS}/pods/{killed['name']}?gracePeriodSeconds=1")

    def is_replaced() -> bool:
        pod = node_pods(cluster).get(killed["name"])
        places = {pod["status"].get("hostIP") for pod in cluster.api.items(f"{DEFAULT}/pods").values()}
        return bool(pod and pod["metadata"]["uid"] != killed["uid"] and is_ready(pod) and busy not in places)

    until(is_replaced, "a new pod for the killed node", 180)
    wait_for_replicas(cluster)
    until(lambda: all(request(address, "/", 1) == page for _ in range(20)), "the page, twenty times in a row")
    passed("a killed node is replaced, and the volume has its data")

    upgrade = ["upgrade", name, f"--kubernetes-version={NEXT_VERSION}", "--yes"]
    with answering(address, page):
        change(cluster, *upgrade, "--control-plane-only")
        assert cluster.version() == NEXT_VERSION and list(cluster.ready_nodes().values()) == [RELEASE.minor] * 2
        change(cluster, "nodepool", *upgrade[:1], f"--cluster-name={cluster.name}", f"--name={POOL}", *upgrade[2:])
    assert list(cluster.ready_nodes().values()) == [NEXT_VERSION] * 2
    passed("the pool is upgraded after the control plane, while the page answers")

    change(cluster, "stop", name)
    assert not node_pods(cluster)
    change(cluster, "start", name)
    until(lambda: request(address, "/", 3) == page, "the page after a start", 120)
    passed("a stopped cluster has no nodes, and keeps its address and its volume")

    (disk,) = site.volume(f"nodes-{cluster.uid}", NODE_NAMESPACE).glob("pvc-*")
    cluster.kubectl("delete", "deployment/web", "persistentvolumeclaim/pages")
    until(lambda: not disk.exists(), "the end of the volume's folder")
    passed("the data of a deleted claim is deleted")

    change(cluster, "delete", name, "--yes")
    kinds = ("pods", "services", "secrets", "persistentvolumeclaims")
    until(lambda: not any(cluster.on_host(f"{NODE_OBJECTS}/{kind}") for kind in kinds), "the end of the nodes' objects")
    passed("a deleted cluster leaves nothing in the namespace of the nodes")


def real_pool(site: Site) -> None:
    turn_on(site)
    control().provide_volumes(VOLUMES)
    name = site.prefix + "real"
    flags = [f"--name={name}", f"--kubernetes-version={RELEASE.minor}", "--location=westus2", "--no-ssh-key"]
    flags += [f"--nodepool-name={POOL}", "--node-count=1", "--node-vm-size=Standard_D2s_v5"]
    try:
        site.az("group", "create", "--name=default", "--location=westus2")
        create = ["aks", "create", "--resource-group=default", "--nodepool-tags", "kelson-vms=real"]
        site.az(*create, *flags, seconds=OPERATION_SECONDS)
        exercise(Tenant(site, name))
    except Exception:
        with section("the nodes' objects"):
            print(site.kubectl("get", "pods,services,events", f"--namespace={NODE_NAMESPACE}", "--output=wide"))
        for pod in site.host.items(f"{NODE_OBJECTS}/pods"):
            with section(f"the log of {pod}"):
                print_end(site.kubectl("logs", pod, f"--namespace={NODE_NAMESPACE}"))
        raise
