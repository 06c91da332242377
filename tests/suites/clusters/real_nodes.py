"""Test clusters with real nodes: images, ports, mounts, mirrors, placement, logs, and what a deletion leaves."""

import contextlib
import http.server
import json
import os
import random
import re
import shutil
import signal
import socket
import socketserver
import statistics
import subprocess
import sys
import threading
import time
from collections import Counter
from collections.abc import Iterator
from pathlib import Path
from typing import Any

from clusters.real_nodes_contents import check_contents
from clusters.real_nodes_kind import check_kind
from clusters.real_nodes_network import check_shared_network
from clusters.real_nodes_user import User, argument_parser, isolated_user, processes, say
from clusters.real_nodes_webhooks import webhooks
from clusters.real_vms_region import IMAGE, fetch, output, until
from lib.control_plane import ADDRESS, poll, running
from lib.dev_cluster import manifest
from lib.figures import report_figure
from lib.images import REGISTRY_SCRIPT
from lib.outcomes import passed, report_totals

REAL_POOL = {
    "name": "real",
    "real": True,
    "nodeName": "main",
    "labels": {"node-role.kubernetes.io/control-plane": ""},
    "mounts": [{"hostPath": "pages", "nodePath": "/pages", "readOnly": True}, {"hostPath": "out", "nodePath": "/out"}],
    "ports": [
        {"hostPort": 8080, "nodePort": 30080},
        {"hostPort": 8081, "nodePort": 80, "address": ADDRESS},
        {"hostPort": 5353, "nodePort": 30053, "protocol": "UDP"},
    ],
    "kubeletFlags": {"max-pods": 77},
    "kubeletConfig": {"containerLogMaxSize": "7Mi"},
}
CLUSTER = {
    "featureGates": {"ContainerCheckpoint": False},
    "apiServerPort": 6443,
    "images": ["busybox.tar"],
    "registryMirrors": {"registry.test": ["http://localhost:5001"]},
    "placement": {"real": [{"namespace": "default"}]},
    "pools": [REAL_POOL, {"name": "simulated", "nodes": 2}],
}
IDLE_SECONDS = 20


def pack(user: User, image: str, word: str) -> str:
    """Writes the archive of an image whose file /word has this word, and returns its name."""
    Path("word").write_text(word)
    user.kelson(f"node image {image} word=/word --busybox=/bin/busybox --output={word}.tar")
    return f"{word}.tar"


def word_of(user: User, image: str, node: str = "main", policy: str = "Never") -> str:
    """Runs an image of `pack`."""
    name = f"word-{time.monotonic_ns()}"
    container = {"name": "word", "image": image, "imagePullPolicy": policy, "command": ["cat", "/word"]}
    spec = {"restartPolicy": "Never", "nodeName": node, "containers": [container]}
    user.apply(manifest("v1", "Pod", name, spec=spec))
    return str(until(f"the log of {image}", lambda: user.kubectl(f"logs {name}")))


def serve_pages(user: User) -> None:
    folders = ("pages", "out")
    container = {
        "name": "web",
        "image": IMAGE,
        "command": ["sh", "-c", "echo serving; exec httpd -f -p 8080 -h /pages"],
        "ports": [{"containerPort": 8080, "hostPort": 80}],
        "volumeMounts": [{"name": name, "mountPath": f"/{name}"} for name in folders],
    }
    volumes = [{"name": name, "hostPath": {"path": f"/{name}"}} for name in folders]
    template = {"metadata": {"labels": {"app": "web"}}, "spec": {"containers": [container], "volumes": volumes}}
    spec = {"selector": {"matchLabels": {"app": "web"}}, "template": template}
    user.apply(manifest("apps/v1", "Deployment", "web", spec=spec))
    user.kubectl("create service nodeport web --tcp=80:8080 --node-port=30080")
    assert until("the node port", lambda: fetch("127.0.0.1:8080")) == "mounted"


def resolve(number: int) -> str:
    """Asks the cluster's DNS for the API server's Service, from a new port."""
    name = b"".join(bytes([len(label)]) + label for label in b"kubernetes.default.svc.cluster.local.".split(b"."))
    with socket.socket(type=socket.SOCK_DGRAM) as client:
        client.settimeout(10)
        client.sendto(number.to_bytes(2) + b"\1\0\0\1" + bytes(6) + name + b"\0\1\0\1", ("127.0.0.1", 5353))
        answer = client.recv(512)
    assert answer[:2] == number.to_bytes(2)
    return socket.inet_ntoa(answer[-4:])


def check_settings(user: User) -> None:
    say("ports lead to node ports and host ports, only from their address")
    dns = {"type": "NodePort", "selector": {"k8s-app": "kube-dns"}}
    ports = [{"port": 53, "nodePort": 30053, "protocol": "UDP"}]
    user.kubectl(
        "create -n kube-system -f -", input=json.dumps(manifest("v1", "Service", "dns", spec=dns | {"ports": ports}))
    )
    serve_pages(user)
    assert fetch(f"{ADDRESS}:8081") == "mounted"
    with socket.socket() as client:
        assert client.connect_ex((ADDRESS, 8080)) != 0
    user.wait("-n kube-system deployment/coredns --for=condition=Available")
    until("the DNS", lambda: resolve(0) == "10.0.0.1")
    assert {resolve(number) for number in range(300)} == {"10.0.0.1"}, "more clients than the port keeps"

    say("mounts are read-only or writable, and the programs have their settings")
    user.kubectl("exec deployment/web -- sh -c", "echo kept >/out/result; ! touch /pages/new")
    assert Path("out/result").read_text() == "kept\n"
    config = json.loads(user.kubectl("get --raw /api/v1/nodes/main/proxy/configz"))["kubeletconfig"]
    assert (config["maxPods"], config["containerLogMaxSize"]) == (77, "7Mi")
    assert config["featureGates"] == CLUSTER["featureGates"]
    assert "https://127.0.0.1:6443" in user.kubectl("config view")
    assert "unlabeled" in user.kubectl("label node main node-role.kubernetes.io/control-plane-")


def check_placement(user: User) -> None:
    say("pods outside of the placement are simulated, and the API server reaches real ones")
    user.kubectl("create namespace work")
    user.kubectl("create deployment work -n work --image=kelson.test/absent --replicas=12")
    user.wait("-n work deployment/work --for=jsonpath={.status.readyReplicas}=12")
    assert all("simulated" in pod["spec"]["nodeName"] for pod in user.get("pods -n work")["items"])
    assert user.kubectl("get --raw /api/v1/namespaces/default/services/web:80/proxy/") == "mounted"

    say("a fork simulates all pods, and opens no port")
    user.kelson("cluster fork mixed fork-1.0 --kubeconfig fork.kubeconfig")
    user.kubectl(f"--kubeconfig fork.kubeconfig run forked --image={IMAGE} -- sleep 1000")
    user.wait("--kubeconfig fork.kubeconfig pod/forked --for=condition=Ready")
    user.kelson("cluster delete fork-1.0")


class DockerEngine(http.server.BaseHTTPRequestHandler):
    """The two requests of `docker save`, for one image."""

    def do_HEAD(self) -> None:
        self.send_response(200 if self.path.endswith(("/_ping", "/images/get?names=built%3Alatest")) else 404)
        self.end_headers()

    def do_GET(self) -> None:
        self.do_HEAD()
        self.wfile.write(Path("docker.tar").read_bytes() if "built" in self.path else b"No such image")

    def log_message(self, *_: Any) -> None:
        pass


def check_sources(user: User) -> None:
    say("images load from standard input, and a later load replaces an earlier one")
    user.kelson(f"cluster load mixed {pack(user, 'app:dev', 'first')}")
    assert word_of(user, "app:dev") == "first"
    output("gzip", pack(user, "app:dev", "second"))
    with open("second.tar.gz") as archive:
        loaded = json.loads(user.kelson("cluster load mixed - -o json", stdin=archive))
    assert loaded == [{"image": "docker.io/library/app:dev", "nodes": ["main"]}], loaded
    assert word_of(user, "app:dev") == "second"
    Path("cut.tar").write_bytes(Path("first.tar").read_bytes()[:100_000])
    user.refusal("cluster load mixed cut.tar", "takes archives of `docker save`")
    user.refusal("cluster load mixed first.tar --node other", "none of the real nodes: main")
    assert len(list(user.data.glob("clusters/*/vms/images/*"))) == 3, "the index, busybox and the second archive"

    say("images load from a containerd: that of a second cluster, with kube-proxy in the mode nftables")
    other = {"images": [pack(user, "team/app:1", "exported")], "kubeProxyMode": "nftables", "pools": [{"real": True}]}
    user.create("other", other)
    (root,) = user.data.glob("clusters/*/vms/roots/aks-*")
    node = Path(f"/proc/{json.loads((root / 'boot.json').read_text())['process']}/root/var/lib/kelson/node")
    source = f"--from containerd --containerd-address {node}/run/containerd.sock --containerd-namespace k8s.io"
    user.kelson(f"cluster load mixed team/app:1 --node main {source}")
    user.refusal(f"cluster load mixed team/app:2 {source}", "not found")
    poll(lambda: "Using nftables Proxier" in (node / "log/kube-proxy.log").read_text(), "kube-proxy")
    user.kelson("cluster delete other")
    assert word_of(user, "team/app:1") == "exported"

    say("images load through Docker's client, from a stand-in for its engine")
    assert shutil.which("docker", path=user.environment["PATH"]), "install Docker's client"
    pack(user, "built:latest", "docker")
    with socketserver.UnixStreamServer("docker.sock", DockerEngine) as engine:
        threading.Thread(target=engine.serve_forever, daemon=True).start()
        user.kelson("cluster load mixed --from docker built")
        user.refusal("cluster load mixed --from docker absent", "No such image")
        engine.shutdown()
    assert word_of(user, "built") == "docker"

    say("images are pulled from a mirror on the machine")
    archive_name = pack(user, "registry.test/app:1", "mirrored")
    registry = [sys.executable, str(REGISTRY_SCRIPT), "127.0.0.1", "5001", archive_name]
    with running(registry, Path("registry.log")):
        assert word_of(user, "registry.test/app:1", policy="Always") == "mirrored"


def check_restart(user: User) -> None:
    say("the export has the logs of programs and containers, and no key")
    user.kelson("cluster export-logs mixed export")
    for name in ("kubelet", "containerd", "kube-proxy", "images"):
        assert Path(f"export/main/{name}.log").stat().st_size, name
    assert "serving" in next(Path("export/main/pods").glob("default_web-*/web/0.log")).read_text()
    assert not any(b"PRIVATE KEY" in file.read_bytes() for file in Path("export").rglob("*") if file.is_file())

    say("pods are placed again after a kill of the region")
    kill("cloud")
    user.kelson("cluster list")
    until("a new pod", lambda: user.kubectl("run late -n work --image=kelson.test/absent"))
    assert user.get("pod late -n work")["spec"]["nodeSelector"] == {"kelson.dev/placement": "simulated"}

    say("restarted and new nodes have the loaded images, and the ports work again")
    user.kelson("cluster exec mixed --node main -- mkdir -p /data/kept")
    user.kelson("cluster stop mixed")
    user.kelson("cluster export-logs mixed stopped")
    assert "serving" in Path("stopped/containers.log").read_text()
    user.kelson("cluster start mixed")
    user.kelson("cluster exec mixed --node main -- test -d /data/kept")
    user.kelson("cluster scale mixed --nodepool real --nodes 2")
    assert [word_of(user, "app:dev", node) for node in ("main", "main-2")] == ["second"] * 2
    assert until("the node port", lambda: fetch("127.0.0.1:8080")) == "mounted"
    user.kelson("cluster export-logs mixed export")
    assert ["team/app" in Path(f"export/{node}/images.log").read_text() for node in ("main", "main-2")] == [True, False]


def machine_state(user: User) -> dict[str, Any]:
    return {
        "processes": processes(),
        "mounts": Path("/proc/self/mountinfo").read_text(),
        "links": [link["ifname"] for link in json.loads(output("ip", "-json", "link"))],
        "routes": output("ip", "route"),
        "rules": [line for line in output("iptables-save").splitlines() if line.startswith("-A")],
        "listeners": output("ss", "-Hltun"),
        "has data": user.data.exists(),
    }


@contextlib.contextmanager
def leaving_nothing(user: User) -> Iterator[None]:
    """Deletes all clusters at the end, and compares the machine with its state at the beginning."""
    before = machine_state(user)
    yield
    groups = {f"kelson-{cluster.name}" for cluster in user.data.glob("clusters/*")}
    user.kelson("cluster delete --all")
    after = machine_state(user)
    assert after == before, {key: value for key, value in after.items() if value != before[key]}
    assert not [folder for folder, _, _ in os.walk("/sys/fs/cgroup") if Path(folder).name in groups]


def features(user: User) -> None:
    with leaving_nothing(user):
        user.create("mixed", CLUSTER)
        for check in (check_settings, check_placement, check_sources, check_restart):
            check(user)
    assert Path("out/result").exists(), "a mounted folder outlasts the cluster"


def kind(user: User) -> None:
    with leaving_nothing(user):
        check_kind(user)


def contents(user: User) -> None:
    with leaving_nothing(user):
        check_contents(user)


def network(user: User) -> None:
    with leaving_nothing(user):
        check_shared_network(user)


def failures(user: User) -> None:
    say("a creation that fails says why, and leaves nothing")
    command = ["unshare", "--map-user=1000", user.options.kelson, "cluster", "create", "a", "--real"]
    assert "with sudo" in subprocess.run(command, env=user.environment, capture_output=True, text=True).stderr
    with socket.create_server(("127.0.0.1", 8080)):
        for pool, flags, expected in [
            ({"ports": [{"hostPort": 8080, "nodePort": 80}]}, "", "choose another hostPort"),
            ({"kubeletFlags": {"nonsense": 1}}, "", "unknown flag: --nonsense"),
            ({}, "--image resolv.conf", "takes archives of `docker save`"),
        ]:
            with leaving_nothing(user):
                user.refusal(
                    f"cluster create a --real --config - {flags}", expected, input=json.dumps({"pools": [pool]})
                )
                assert not user.data.exists()


def kill(*commands: str) -> None:
    """Kills the suite's processes of these subcommands of Kelson; without any, all of its processes."""
    for process, line in processes().items():
        if not commands or line[1] in commands or line[1:2] == ["vm"] and line[2] in commands:
            with contextlib.suppress(ProcessLookupError):
                os.kill(process, signal.SIGKILL)


def kills(user: User) -> None:
    Path("cluster.json").write_text(json.dumps(CLUSTER))
    create = "cluster create mixed --config cluster.json"
    for victims in (["cloud"], ["supervise"], []):
        say(f"a deletion leaves nothing after a kill of {victims or 'all processes'}")
        with leaving_nothing(user):
            user.kelson(create)
            serve_pages(user)
            assert "kelson-" in output("iptables-save")
            kill(*victims)

    for seed in range(user.options.seeds):
        chance = random.Random(seed)
        victims = chance.choice([["cluster"], ["cluster", "cloud"], ["cluster", "supervise"], []])
        seconds = 4 * chance.random() ** 2
        say(f"the same for a kill of {victims or 'all processes'} {seconds:.2f} s into the boot of a node")
        with leaving_nothing(user):
            command = [user.options.kelson, *create.split()]
            with running(command, Path("create.log"), env=user.environment) as creation:
                poll(lambda: list(user.data.glob("clusters/*/vms/lock")), "the supervisor")
                with contextlib.suppress(subprocess.TimeoutExpired):
                    creation.wait(seconds)
                kill(*victims)


def memory() -> Counter[str]:
    """The proportional set size of the suite's processes in KiB, by program."""
    sizes: Counter[str] = Counter()
    for process, line in processes().items():
        with contextlib.suppress(OSError):
            found = re.findall(r"^Pss: +(\d+)", Path(f"/proc/{process}/smaps_rollup").read_text(), re.MULTILINE)
            sizes["kelson" if line[1] == "vm" else Path(line[0]).name] += sum(map(int, found))
    return sizes


def measure(user: User, runs: int) -> None:
    """Each run begins without a region. The memory is that of the last run, when its DNS has been idle for 20 s."""
    times: dict[str, list[float]] = {"ready node": [], "ready DNS": [], "deletion": []}
    for run in range(runs):
        began = time.monotonic()
        say(user.kelson("cluster create idle --real"))
        times["ready node"].append(time.monotonic() - began)
        user.wait("-n kube-system deployment/coredns --for=jsonpath={.status.readyReplicas}=2")
        times["ready DNS"].append(time.monotonic() - began)
        if run == runs - 1:
            time.sleep(IDLE_SECONDS)
            sizes = memory()
        began = time.monotonic()
        user.kelson("cluster delete idle")
        times["deletion"].append(time.monotonic() - began)

    for name, values in times.items():
        report_figure(name, f"median {statistics.median(values):.1f} s, from {min(values):.1f} to {max(values):.1f} s")
    for name, size in [*sizes.most_common(), ("all", sizes.total())]:
        report_figure(f"idle memory (PSS) of {name}", f"{size / 1024:.0f} MiB")


def main() -> None:
    steps = {step.__name__: step for step in (features, webhooks, kind, contents, network, failures, kills)}
    parser = argument_parser(__doc__)
    parser.add_argument("--only", nargs="+", choices=steps, default=steps, help="the steps to run")
    parser.add_argument("--seeds", type=int, default=8, help="kills at random times of a creation")
    parser.add_argument("--measure", type=int, metavar="RUNS", help="measure start and idle memory instead")
    options = parser.parse_args()
    with isolated_user(options) as user:
        if options.measure:
            measure(user, options.measure)
            report_totals(passed=options.measure)
            return
        for folder in ("pages", "out"):
            Path(folder).mkdir()
        Path("pages/index.html").write_text("mounted")
        pack(user, IMAGE, "busybox")
        for name in options.only:
            steps[name](user)
            passed(name)


if __name__ == "__main__":
    main()
