"""What the real nodes of `kind` have: DNS, standard paths, static pods, and room for the user's network plugin."""

import contextlib
import json
import socket
import socketserver
import threading
from collections.abc import Iterator
from pathlib import Path
from typing import Any

from clusters.real_nodes_user import User, say
from clusters.real_vms_region import IMAGE, until
from lib.dev_cluster import manifest

HEADER = {"kind": "Cluster", "apiVersion": "kind.x-k8s.io/v1alpha4"}
# The kubelet passes on a changed ConfigMap within a minute by default.
FAST_SYNC = json.dumps({"kind": "KubeletConfiguration", "syncFrequency": "2s"})
# The name server of Docker's networks, and its answer to each query here.
RESOLVER = "127.0.0.11"
OUTSIDE_ADDRESS = "192.0.2.77"
PATHS = {
    "/etc/cni/net.d": "Directory",
    "/etc/kubernetes/admin.conf": "File",
    "/etc/kubernetes/kubelet.conf": "File",
    "/etc/kubernetes/pki/ca.crt": "File",
    "/lib/modules": "Directory",
    "/opt/cni/bin/ptp": "File",
    "/run/containerd/containerd.sock": "Socket",
    "/run/containerd/io.containerd.runtime.v2.task": "Directory",
    "/var/lib/containerd/io.containerd.content.v1.content": "Directory",
    "/var/lib/kubelet/pods": "Directory",
    "/var/log/pods": "Directory",
    "/var/run/netns": "Directory",
}


class NameServer(socketserver.BaseRequestHandler):
    def handle(self) -> None:
        query, server = self.request
        question = query[12 : query.index(0, 12) + 5]
        record = bytes.fromhex("c00c 0001 0001 0000001e 0004") + socket.inet_aton(OUTSIDE_ADDRESS)
        server.sendto(query[:2] + bytes.fromhex("8180 0001 0001 0000 0000") + question + record, self.client_address)


@contextlib.contextmanager
def resolver_on_loopback() -> Iterator[None]:
    """The suite has mounted this file at /etc/resolv.conf."""
    file = Path("resolv.conf")
    before = file.read_text()
    file.write_text(f"nameserver {RESOLVER}\nsearch machine.test\n")
    with socketserver.UDPServer((RESOLVER, 53), NameServer) as server:
        threading.Thread(target=server.serve_forever).start()
        try:
            yield
        finally:
            server.shutdown()
            file.write_text(before)


@contextlib.contextmanager
def cluster(user: User, name: str, **fields: Any) -> Iterator[None]:
    user.kelson(f"kind create cluster --name {name} --config -", input=json.dumps(HEADER | fields))
    try:
        user.kelson(f"kind load image-archive --name {name} busybox.tar")
        yield
    finally:
        user.kelson(f"kind export logs --name {name} logs/{name}")
        user.kelson(f"kind delete cluster --name {name}")


def pod_spec(script: str, paths: dict[str, str] | None = None, **fields: Any) -> dict[str, Any]:
    """A pod that runs a script and stays. It has each path of the node below /node."""
    named = {f"path{at}": entry for at, entry in enumerate((paths or {}).items())}
    volumes = [{"name": name, "hostPath": {"path": path, "type": kind}} for name, (path, kind) in named.items()]
    mounts = [{"name": name, "mountPath": f"/node{path}"} for name, (path, _) in named.items()]
    command = ["sh", "-ec", f"{script}\nexec sleep 1000"]
    container = {"name": "main", "image": IMAGE, "command": command, "volumeMounts": mounts}
    return {"containers": [container], "volumes": volumes} | fields


def expect_address(user: User, pod: str, name: str, address: str) -> None:
    lookup = f"exec {pod} -- timeout 3 nslookup -type=a {name}"
    until(f"{address} for {name}", lambda: f"Address: {address}" in user.kubectl(lookup))


def check_node(user: User) -> None:
    say("the node has nothing of AKS, reserves nothing, and leaves metrics to an installation")
    node = user.get("node/plain-control-plane")
    assert node["spec"]["providerID"] == "kind://docker/plain/plain-control-plane"
    assert node["spec"]["podCIDR"] == "10.244.0.0/24"
    assert "azure" not in json.dumps(node["metadata"]["labels"])
    assert all(node["status"]["allocatable"][name] == node["status"]["capacity"][name] for name in ("cpu", "memory"))
    assert "metrics.k8s.io" not in user.kubectl("get apiservices")

    say("an agent mounts the standard paths, and a file in the folder of manifests becomes a pod")
    user.wait("-n kube-system deployment/coredns --for=condition=Available")
    user.apply(manifest("node.k8s.io/v1", "RuntimeClass", "test", handler="test-handler"))
    paths = PATHS | {"/etc/kubernetes/manifests": "Directory"}
    user.apply(manifest("v1", "Pod", "agent", spec=pod_spec("", paths, runtimeClassName="test")))
    user.wait("pod/agent --for=condition=Ready")
    assert "bridge" in user.kubectl("exec agent -- sh -c", "cat /node/etc/cni/net.d/*")
    assert "https://10.224.0.1:443" in user.kubectl("exec agent -- grep server: /node/etc/kubernetes/admin.conf")
    static = json.dumps(manifest("v1", "Pod", "static", spec=pod_spec("")))
    user.kubectl("exec -i agent -- sh -c", "cat >/node/etc/kubernetes/manifests/static.json", input=static)
    until("the static pod", lambda: user.get("pod/static-plain-control-plane")["status"]["phase"] == "Running")


def check_dns(user: User) -> None:
    say("pods resolve names through a name server on the machine's loopback interface, with the chosen domains")
    expect_address(user, "agent", "db.example.test", OUTSIDE_ADDRESS)
    search = user.kubectl("exec agent -- grep search /etc/resolv.conf")
    assert search.endswith("cluster.local chosen.test"), search

    say("CoreDNS serves a zone that is added to its Corefile, and has metrics")
    corefile = user.get("-n kube-system configmap/coredns")["data"]["Corefile"]
    patch = {"data": {"Corefile": corefile + "zone.test:53 {\n kubernetes zone.test\n}\n"}}
    user.kubectl("patch -n kube-system configmap coredns -p", json.dumps(patch))
    expect_address(user, "agent", "kubernetes.default.svc.zone.test", "10.96.0.1")
    assert "coredns_build_info" in user.kubectl("exec agent -- wget -qO- http://10.96.0.10:9153/metrics")


def install_plugin(user: User) -> None:
    """Installs a network as plugins do: a DaemonSet copies a program and then writes the configuration."""
    addresses = {"type": "host-local", "ranges": [[{"subnet": "10.244.200.0/24"}]], "routes": [{"dst": "0.0.0.0/0"}]}
    network = {"cniVersion": "1.0.0", "name": "own", "plugins": [{"type": "own-ptp", "ipam": addresses}]}
    script = f"""
        cp /node/opt/cni/bin/ptp /node/opt/cni/bin/own-ptp
        echo '{json.dumps(network)}' >/node/etc/cni/net.d/new
        mv /node/etc/cni/net.d/new /node/etc/cni/net.d/10-own.conflist"""
    paths = {"/opt/cni/bin": "Directory", "/etc/cni/net.d": "Directory"}
    spec = pod_spec(script, paths, hostNetwork=True, tolerations=[{"operator": "Exists"}])
    labels = {"app": "network"}
    template = {"metadata": {"labels": labels}, "spec": spec}
    daemon_set = {"selector": {"matchLabels": labels}, "template": template}
    user.apply(manifest("apps/v1", "DaemonSet", "network", spec=daemon_set))


def check_own_network(user: User) -> None:
    say("without the default network the node is not ready, until a DaemonSet installs one")
    assert "NetworkPluginNotReady" in json.dumps(user.get("node/own-control-plane")["status"]["conditions"])
    install_plugin(user)
    user.wait("node/own-control-plane --for=condition=Ready")
    user.apply(manifest("v1", "Pod", "client", spec=pod_spec("")))
    user.wait("pod/client --for=condition=Ready")
    assert user.get("pod/client")["status"]["podIP"].startswith("10.244.200.")
    expect_address(user, "client", "kubernetes.default.svc.cluster.local", "10.96.0.1")

    say("the API server reaches pods outside of the range of their Node")
    proxy = "get --raw /api/v1/namespaces/kube-system/services/kube-dns:metrics/proxy/metrics --request-timeout=5s"
    until("the metrics of CoreDNS", lambda: "coredns_build_info" in user.kubectl(proxy))


def check_contents(user: User) -> None:
    networking = {"dnsSearch": ["chosen.test"]}
    with resolver_on_loopback(), cluster(user, "plain", networking=networking, kubeadmConfigPatches=[FAST_SYNC]):
        check_node(user)
        check_dns(user)
    with cluster(user, "own", networking={"disableDefaultCNI": True}):
        check_own_network(user)
