"""The network `kind`, proxies and `docker` on nodes. Docker's real client talks to a stand-in for its engine."""

import base64
import contextlib
import http.client
import http.server
import json
import os
import signal
import socketserver
import subprocess
import sys
import threading
from collections.abc import Iterator
from ipaddress import ip_address, ip_network
from pathlib import Path
from typing import Any

from clusters.real_nodes_user import User, processes, say
from clusters.real_vms_region import IMAGE, fetch, output, until
from lib.control_plane import ADDRESS, poll, running
from lib.images import REGISTRY_SCRIPT

NODE = "one-control-plane"
OTHER_NODE = "two-control-plane"
PASSWORD = "password-of-the-proxy"
# A network of Docker. Its subnet is the first choice for the network `kind`.
EXTRA = {"Name": "extra", "Id": "e" * 64, "Driver": "bridge", "IPAM": {"Config": [{"Subnet": "172.18.0.0/16"}]}}
EXTRA_BRIDGE = "br-" + "e" * 12


class Pages(http.server.BaseHTTPRequestHandler):
    """A server on the machine."""

    def reply(self, status: int, body: bytes, headers: dict[str, str] | None = None) -> None:
        self.send_response(status)
        for name, value in (headers or {"Content-Length": str(len(body))}).items():
            self.send_header(name, value)
        self.end_headers()
        if self.command != "HEAD":
            self.wfile.write(body)

    def do_GET(self) -> None:
        self.reply(200, b"machine")

    def do_HEAD(self) -> None:
        self.do_GET()

    def log_message(self, *_: Any) -> None:
        pass


class Proxy(Pages):
    """An HTTP proxy with a password. Only it reaches the registry proxied.test."""

    def do_GET(self) -> None:
        if self.headers["Proxy-Authorization"] != "Basic " + base64.b64encode(f"me:{PASSWORD}".encode()).decode():
            return self.reply(407, b"")
        with contextlib.closing(http.client.HTTPConnection("127.0.0.1", 5002)) as registry:
            registry.request(self.command, self.path.removeprefix("http://proxied.test"))
            response = registry.getresponse()
            self.reply(response.status, response.read(), dict(response.getheaders()))


class Engine(Pages):
    """Docker's engine with the container `kind-registry` and the network `extra`."""

    registry_process = 0

    def do_GET(self) -> None:
        settings = {"SandboxKey": f"/proc/{self.registry_process}/ns/net", "Networks": {"bridge": {}}}
        documents = {
            "/_ping": "OK",
            "/containers/json": [{"Id": "c" * 64, "Names": ["/kind-registry"]}],
            "/containers/kind-registry/json": {"Id": "c" * 64, "Name": "/kind-registry", "NetworkSettings": settings},
            "/networks/extra": EXTRA,
        }
        found = [document for path, document in documents.items() if self.path.split("?")[0].endswith(path)]
        self.reply(200 if found else 404, json.dumps(found[0] if found else {"message": "absent"}).encode())


@contextlib.contextmanager
def serving(server: socketserver.BaseServer) -> Iterator[None]:
    with server:
        threading.Thread(target=server.serve_forever, daemon=True).start()
        try:
            yield
        finally:
            server.shutdown()


def shell(user: User, script: str) -> str:
    """Runs a user's script, which has the programs of `kelson tools`."""
    path = f"{user.home}/tools:{Path(user.options.kubectl).parent}:{user.environment['PATH']}"
    return output("bash", "-euo", "pipefail", "-c", script, env=user.environment | {"PATH": path})


def status(user: User, script: str) -> int:
    return int(shell(user, f"({script}) >/dev/null 2>&1 && echo 0 || echo $?"))


def address_of(user: User, node: str) -> str:
    return shell(user, "docker inspect -f '{{range .NetworkSettings.Networks}}{{.IPAddress}}{{end}}' " + node)


def from_pod(user: User, url: str) -> str:
    return user.kubectl("exec web -- sh -c", f"timeout 5 wget -qO- {url} || echo failed")


def pack(user: User, image: str) -> str:
    archive = image.split("/")[1].replace(":", "-") + ".tar"
    user.kelson(f"node image {image} --busybox=/bin/busybox --output={archive}")
    return archive


def pull(user: User, registry: str, host: str, image: str) -> None:
    """Configures a registry as kind's manual does, and runs its image."""
    folder = f"/etc/containerd/certs.d/{registry}"
    shell(user, f"docker exec {NODE} mkdir -p {folder}")
    shell(user, f"""echo '[host."{host}"]' | docker exec -i {NODE} cp /dev/stdin {folder}/hosts.toml""")
    assert not Path(folder).exists()
    user.kubectl(f"run {image} --image={registry}/{image}:1 --command -- sleep 1000")
    user.wait(f"pod/{image} --for=condition=Ready")


def check_reach(user: User) -> None:
    say("nodes have distinct addresses outside of the machine's routes, and the machine reaches a node port")
    subnet = shell(user, "docker network inspect kind -f '{{(index .IPAM.Config 0).Subnet}}'")
    addresses = [address_of(user, node) for node in (NODE, OTHER_NODE)]
    assert subnet == "172.19.0.0/16" and len(set(addresses)) == 2, (subnet, addresses)
    assert all(ip_address(address) in ip_network(subnet) for address in addresses)
    user.kubectl(f"run web --image={IMAGE} -l app=web --command -- sh -c", "echo pod >index.html; exec httpd -f")
    user.kubectl("create service nodeport web --tcp=80:80 --node-port=30080")
    user.wait("pod/web --for=condition=Ready")
    assert user.get("pod/web")["status"]["hostIP"] == addresses[0]
    assert until("the node port", lambda: fetch(f"{addresses[0]}:30080")) == "pod"
    assert user.kubectl("get --raw /api/v1/namespaces/default/services/web:80/proxy/") == "pod"

    say("a pod reaches the machine, and clusters reach each other by the names of their nodes")
    assert from_pod(user, f"{ADDRESS}:8099") == from_pod(user, "172.19.0.1:8099") == "machine"
    assert shell(user, f"docker exec {OTHER_NODE} busybox wget -qO- {NODE}:30080") == "pod"
    until("the name", lambda: addresses[1] in user.kubectl(f"exec web -- nslookup -type=a {OTHER_NODE}."))
    internal = user.kelson("kind get kubeconfig --internal --name two")
    assert f"https://{OTHER_NODE}:6443" in internal
    Path("internal").write_text(internal)
    shell(user, f"docker cp internal {NODE}:/tmp; docker cp -L {user.options.kubectl} {NODE}:/usr/local/bin/client")
    assert OTHER_NODE in shell(user, f"docker exec {NODE} client --kubeconfig /tmp/internal get nodes")

    say("the VMs of other clusters reach neither the network nor the machine")
    user.kelson("cluster create apart --real --kubeconfig apart.kubeconfig")
    for target in (f"{addresses[0]}:30080", f"{ADDRESS}:8099"):
        script = f"timeout 3 busybox wget -qO- {target} || echo failed"
        command = [user.options.kelson, "cluster", "exec", "apart", "--", "sh", "-c", script]
        assert output(*command, env=user.environment) == "failed"
    user.kelson("cluster delete apart")

    say("a node leaves the network, and joins it and one of Docker")
    shell(user, f"docker network disconnect kind {OTHER_NODE}")
    assert status(user, f"docker exec {OTHER_NODE} timeout 2 busybox wget -qO- {ADDRESS}:8099")
    shell(user, f"docker network connect kind {OTHER_NODE}; docker network connect extra {OTHER_NODE}")
    assert "172.18.0.0/16 dev eth1" in shell(user, f"docker exec {OTHER_NODE} ip route")
    for target in (ADDRESS, "172.18.0.1"):
        assert shell(user, f"docker exec {OTHER_NODE} busybox wget -qO- {target}:8099") == "machine"


def check_commands(user: User) -> None:
    say("commands have their input, variables, user and status; lists have nodes and containers")
    script = "echo $(hostname) $A $PWD $(id -u) $(cat)"
    ran = shell(user, f"echo in | docker exec -i -e A=b -w /tmp -u 7 {NODE} sh -c '{script}'")
    assert ran == f"{NODE} b /tmp 7 in", ran
    assert [status(user, f"docker exec {NODE} {words}") for words in ("sh -c 'exit 9'", "absent")] == [9, 127]
    assert shell(user, "docker ps --format '{{.Names}}'").split() == [NODE, OTHER_NODE, "kind-registry"]
    assert user.kelson("cluster exec two -g kind -- hostname") == OTHER_NODE
    shell(user, f"docker exec -i {OTHER_NODE} ctr --namespace=k8s.io images import --digests - <busybox.tar")
    assert IMAGE in shell(user, f"docker exec {OTHER_NODE} ctr --namespace=k8s.io images ls -q")

    say("copies work in both directions, and no write in a node changes the machine")
    shell(user, "mkdir -p tree/inner; echo word >tree/inner/file; ln -s inner tree/link; echo kept >input")
    shell(user, f"docker cp tree {NODE}:/usr/local/share; docker cp {NODE}:/usr/local/share/tree/. back")
    shell(user, f"docker cp {NODE}:usr/local/share/tree/inner/file single; diff -r tree back")
    assert Path("single").read_text() == "word\n" and Path("back/link").is_symlink()
    shell(user, f"docker exec {NODE} sh -c 'mkdir -p {user.home}/tree; ln -s {user.home}/tree /absolute'")
    shell(user, f"docker cp single {NODE}:/absolute; docker exec {NODE} test -f {user.home}/tree/single")
    shell(user, f"docker exec -i {NODE} sh -c 'echo changed >/dev/stdin' <input")
    assert Path("input").read_text() == "kept\n"
    assert not any(Path(path).exists() for path in ("tree/single", "/usr/local/share/tree", "/usr/local/bin/client"))

    say("systemctl stops and starts the programs of a node")
    assert status(user, f"docker exec {OTHER_NODE} systemctl stop kubelet") == 0
    assert status(user, f"docker exec {OTHER_NODE} systemctl is-active kubelet") == 3
    health = f"docker exec {OTHER_NODE} busybox wget -qO- 127.0.0.1:10248/healthz"
    assert status(user, health)
    shell(user, f"docker exec {OTHER_NODE} sh -c 'systemctl restart containerd && systemctl start kubelet'")
    until("the kubelet", lambda: shell(user, health) == "ok")


def check_registries(user: User) -> None:
    say("an image comes from a container in the network")
    joined = "docker inspect -f='{{json .NetworkSettings.Networks.kind}}' kind-registry"
    assert shell(user, joined) == "null"
    shell(user, "docker network connect kind kind-registry")
    assert json.loads(shell(user, joined))["IPAddress"].startswith("172.19.")
    pull(user, "localhost:5001", "http://kind-registry:5000", "local")

    say("an image comes through a proxy, whose password is in no output and no log")
    pull(user, "proxied.test", "http://proxied.test", "far")
    direct = shell(user, f"docker exec {NODE} printenv no_proxy").split(",")
    assert {"172.19.0.0/16", "mine.test", "10.96.0.0/16", "10.244.0.0/16", NODE, ".svc"} <= set(direct), direct
    shell(user, "kind export logs --name one logs/one")
    shown = user.kelson("cluster show one -g kind") + shell(user, f"docker inspect {NODE}; cat created.log")
    logs = [file for file in [*Path("logs/one").rglob("*"), *user.data.glob("*.log")] if file.is_file()]
    assert PASSWORD not in shown and not [file for file in logs if PASSWORD.encode() in file.read_bytes()]


def kill_supervisors() -> None:
    for process, line in processes().items():
        if line[1:3] == ["vm", "supervise"]:
            os.kill(process, signal.SIGKILL)


def check_ends(user: User) -> None:
    say("the network stays for the remaining cluster, and comes back after a crash")
    user.kelson("kind delete cluster --name two")
    assert from_pod(user, f"{ADDRESS}:8099") == "machine"
    process = "docker inspect -f '{{.State.Pid}}' " + NODE
    before = shell(user, process)
    kill_supervisors()
    until("a new boot", lambda: shell(user, process) not in (before, "0"))
    assert until("the node port", lambda: fetch(f"{address_of(user, NODE)}:30080")) == "pod"
    kill_supervisors()


def check_shared_network(user: User) -> None:
    user.kelson("tools tools")
    registry = [sys.executable, str(REGISTRY_SCRIPT)]
    with contextlib.ExitStack() as stack:
        output("ip", "link", "add", EXTRA_BRIDGE, "up", "type", "bridge")
        stack.callback(subprocess.run, ["ip", "link", "delete", EXTRA_BRIDGE])
        output("ip", "address", "add", "172.18.0.1/16", "dev", EXTRA_BRIDGE)
        container = ["unshare", "--net", *registry, "0.0.0.0", "5000", pack(user, "registry.test/local:1")]
        Engine.registry_process = stack.enter_context(running(container, Path("container.log"))).pid
        far = [*registry, "127.0.0.1", "5002", pack(user, "proxied.test/far:1")]
        stack.enter_context(running(far, Path("far.log")))
        poll(lambda: ":5002" in output("ss", "-Hltn"), "the registry")
        Path("docker.sock").unlink(missing_ok=True)
        stack.callback(Path("docker.sock").unlink)
        stack.enter_context(serving(socketserver.UnixStreamServer("docker.sock", Engine)))
        stack.enter_context(serving(http.server.ThreadingHTTPServer(("0.0.0.0", 8099), Pages)))
        stack.enter_context(serving(http.server.ThreadingHTTPServer(("127.0.0.1", 3128), Proxy)))

        proxy = f"http_proxy=http://me:{PASSWORD}@127.0.0.1:3128 NO_PROXY=mine.test,kind-registry"
        stack.callback(user.kelson, "kind delete clusters --all")
        shell(user, f"{proxy} kind create cluster --name one -v5 2>&1 | tee created.log")
        shell(user, "kind create cluster --name two --kubeconfig two.kubeconfig")
        user.kelson("kind load image-archive busybox.tar --name one")
        for check in (check_reach, check_commands, check_registries, check_ends):
            check(user)
