"""Managed clusters with real VMs, through the unmodified Azure CLI. Needs root, and runs in namespaces of its own."""

import argparse
import contextlib
import functools
import http.server
import json
import os
import shutil
import signal
import subprocess
import tempfile
import threading
import time
from collections.abc import Iterator
from pathlib import Path
from typing import Any

from clusters.real_vms_region import IMAGE, URL, Region, continuous_requests, fetch, output, until
from lib.arguments import absolute, require_root
from lib.checkout import REPOSITORY
from lib.control_plane import ADDRESS, is_isolated, restart_isolated, until_ready
from lib.machines import MACHINE_SCRIPT, control_groups, ip
from lib.outcomes import passed

SHOP = REPOSITORY / "tests/suites/clusters/real_vms/shop.yaml"
SIZE = "Standard_D2s_v3"
# A size may have more processors than the machine.
SPOT_SIZE = "Standard_D8s_v3"
# The network between the region's machine and another one.
REGION_ADDRESS, MACHINE_ADDRESS = "198.51.100.1", "198.51.100.11"
STEPS = ["upgrade", "mixed", "policies", "private", "machine", "restart"]


def say(text: str) -> None:
    print(f"{time.strftime('%T')} {text}", flush=True)


def groups(region: Region) -> list[Path]:
    """The control groups of the clusters that the region has had, in all hierarchies."""
    region.uids |= {folder.name for folder in region.data.glob("clusters/*")}
    names = {f"kelson-{uid}" for uid in region.uids}
    return sorted(Path(path) for path, _, _ in os.walk("/sys/fs/cgroup") if Path(path).name in names)


def machine_state(region: Region) -> dict[str, Any]:
    """What a deleted cluster must not leave."""
    return {
        "processes": sorted(set(region.processes()) - {region.process.pid}),
        "mounts": Path("/proc/self/mountinfo").read_text(),
        "links": [link["ifname"] for link in json.loads(output("ip", "-json", "link"))],
        "routes": output("ip", "route"),
        "rules": [line for line in output("iptables-save").splitlines() if line.startswith("-A")],
        "groups": groups(region),
        "folders": list(region.data.glob("clusters/*")),
    }


def pages(address: str) -> set[str]:
    """The pages of both replicas."""
    seen: set[str] = set()

    def has_both() -> bool:
        seen.update(fetch(address) for _ in range(10))
        return len(seen) == 2

    until("the pages of both replicas", has_both)
    return seen


def without_root(region: Region) -> None:
    say("without root, the error says what is needed")
    with tempfile.TemporaryDirectory() as folder:
        command = ["unshare", "--user", "--map-user=1000", str(region.kelson), "cloud", f"--data-dir={folder}"]
        refused = subprocess.run([*command, "--vms=real"], capture_output=True, text=True, timeout=60)
    assert refused.returncode != 0 and "real VMs need root" in refused.stderr, refused.stderr


def deploy(region: Region) -> str:
    say("a cluster with real VMs serves a page from a volume at its public address")
    region.az(f"aks create -g rg -n c1 -k 1.35 --node-count 1 --node-vm-size {SIZE} --max-pods 30 --no-ssh-key")
    region.az("aks get-credentials -g rg -n c1")
    region.kubectl("c1", f"apply -f {SHOP}")
    address = region.public_address("c1", "shop")
    expected = pages(address)
    until("the Service by its name", lambda: region.fetch_from("c1", "shop-0", "shop.default") in expected)
    assert region.kubectl("c1", "logs shop-0").removeprefix("serving ") in expected

    say("a VM has the limits of its size, and none of the machine's files")
    ((name, node),) = region.objects("c1", "nodes").items()
    capacity, allocatable = node["status"]["capacity"], node["status"]["allocatable"]
    assert (capacity["cpu"], capacity["memory"]) == ("2", "8Gi"), capacity
    assert (allocatable["cpu"], allocatable["memory"], allocatable["pods"]) == ("1900m", "7442Mi", "30"), node
    files = [group / name / file for group in groups(region) for file in ("memory.max", "memory.limit_in_bytes")]
    assert [int(file.read_text()) for file in files if file.exists()] == [8 << 30]
    region.run_pod("c1", "host", volumes=[{"name": "host", "hostPath": {"path": "/"}}])
    seen = region.kubectl("c1", "exec host -- sh -c", f"ls -d /host/etc/hosts /host{region.data} 2>/dev/null; true")
    assert seen == "/host/etc/hosts", seen
    region.kubectl("c1", "delete pod host")

    say("source ranges and session affinity take effect")
    spec = {"loadBalancerSourceRanges": [f"{ADDRESS}/32"], "sessionAffinity": "ClientIP"}
    region.kubectl("c1", "patch service shop -p", json.dumps({"spec": spec}))

    def is_refused() -> bool:
        with contextlib.suppress(ConnectionRefusedError):
            return not fetch(address)
        return True

    until("a refused connection", is_refused)
    assert len({fetch(address, ADDRESS) for _ in range(30)}) == 1
    spec = {"loadBalancerSourceRanges": [], "sessionAffinity": "None"}
    region.kubectl("c1", "patch service shop -p", json.dumps({"spec": spec}))
    assert pages(address) == expected
    return address


def upgrade(region: Region, address: str) -> None:
    expected = pages(address)
    before = {node["metadata"]["uid"] for node in region.objects("c1", "nodes").values()}
    with continuous_requests(address, expected):
        say("scaling out and in fails no request")
        region.az("aks scale -g rg -n c1 --node-count 2")
        (first, _) = sorted(region.objects("c1", "nodes"))
        region.kubectl("c1", f"cordon {first}")
        region.kubectl("c1", "delete pod shop-1")
        until("the new pod", lambda: region.kubectl("c1", "wait pod shop-1 --for=condition=Ready"))
        region.kubectl("c1", f"uncordon {first}")
        assert len({pod["spec"]["nodeName"] for pod in region.objects("c1", "pods").values()}) == 2
        region.az("aks scale -g rg -n c1 --node-count 1")
        say("an upgrade fails no request, though the region is killed during a drain")
        region.az("aks upgrade -g rg -n c1 -k 1.36 --yes --no-wait")
        until("a drain", lambda: region.objects("c1", "nodes")[first]["spec"].get("unschedulable"))
        region.kill()
        until("the end of the control plane", lambda: not region.processes("cloud-control-plane"))
        region.start()
        until("the end of the upgrade", lambda: not region.state("c1").endswith("ing"))
        assert region.state("c1") == "Succeeded"
        region.kubectl("c1", "rollout status statefulset shop")
    after = {node["metadata"]["uid"] for node in region.objects("c1", "nodes").values()}
    assert len(after) == 1 and not before & after
    assert pages(address) == expected, "the volumes have followed their pods"

    say("KQL finds what the containers have printed on each VM")
    query = 'ContainerLogV2 | where PodName startswith "shop-" | summarize by Text=tostring(LogMessage), Computer'
    request = f"rest --method post --url {URL}/v1/workspaces/c1/query --resource {URL} --body"
    rows = region.az(request, json.dumps({"query": query}))["tables"][0]["rows"]
    assert {text.removeprefix("serving ") for text, _ in rows} == set(expected), rows
    # The first VM, that of the scaling, and the surge VM. The pod that moves last may leave that before it starts.
    assert len({computer for _, computer in rows}) == 3, rows


@contextlib.contextmanager
def private_port() -> Iterator[str]:
    """A server on all addresses of the region's machine."""
    with tempfile.TemporaryDirectory() as folder:
        (Path(folder) / "index.html").write_text("private")
        handler = functools.partial(http.server.SimpleHTTPRequestHandler, directory=folder)
        with http.server.ThreadingHTTPServer(("", 0), handler) as server:
            threading.Thread(target=server.serve_forever, daemon=True).start()
            yield f"{ADDRESS}:{server.server_port}"
            server.shutdown()


def mixed(region: Region, address: str) -> None:
    say("the autoscaler adds a real spot VM beside a simulated pool")
    options = "--nodepool-tags kelson-vms=simulated --pod-cidr 10.244.0.0/16 --network-plugin kubenet"
    region.az(f"aks create -g rg -n c2 --node-count 1 --no-ssh-key {options}")
    region.az("aks get-credentials -g rg -n c2")
    options = "--priority Spot --enable-cluster-autoscaler --min-count 0 --max-count 1 --node-count 0"
    region.az(f"aks nodepool add -g rg --cluster-name c2 -n spot --node-vm-size {SPOT_SIZE} {options}")
    on_spot = {"nodeSelector": {"kelson.dev/containers": "real"}, "tolerations": [{"operator": "Exists"}]}
    own = region.run_pod("c2", "client", **on_spot)
    simulated = next(iter(region.objects("c2", "pods -n kube-system -l k8s-app=metrics-server")))
    region.kubectl("c2", f"logs -n kube-system {simulated}")

    say("a pod reaches public addresses, but neither another cluster nor a port of the machine")
    other = region.objects("c1", "pods")["shop-0"]["status"]["podIP"]
    assert region.fetch_from("c2", "client", f"{own}:8080") == "client"
    assert region.fetch_from("c2", "client", address) in pages(address)
    assert region.fetch_from("c1", "shop-1", f"{other}:8080") and not region.fetch_from("c2", "client", f"{other}:8080")
    with private_port() as private:
        assert fetch(private) == "private" and not region.fetch_from("c2", "client", private)

    say("an evicted spot VM ends, and is billed")
    ((name, node),) = region.objects("c2", "nodes -l agentpool=spot").items()
    assert node["status"]["capacity"]["cpu"] == "8", node["status"]["capacity"]
    region.az(f"vm simulate-eviction -g MC_rg_c2_eastus -n {name}")
    until("the end of the VM", lambda: not any((group / name).exists() for group in groups(region)))
    until("the end of its Node", lambda: name not in region.objects("c2", "nodes"))
    assert f"{SPOT_SIZE} Spot" in output(region.kelson, "cluster", f"--data-dir={region.data}", "cost")
    until("the end of the eviction", lambda: region.state("c2") == "Succeeded")
    region.az("aks delete -g rg -n c2 --yes")


@contextlib.contextmanager
def policy(region: Region, spec: dict[str, Any]) -> Iterator[None]:
    file = region.folder / "policy.json"
    head = {"apiVersion": "networking.k8s.io/v1", "kind": "NetworkPolicy", "metadata": {"name": "test"}}
    file.write_text(json.dumps(head | {"spec": spec}))
    region.kubectl("c1", f"apply -f {file}")
    yield
    region.kubectl("c1", f"delete -f {file}")


def policies(region: Region, address: str) -> None:
    say("switching network policies on fails no request")
    expected = pages(address)
    with continuous_requests(address, expected):
        region.az("aks update -g rg -n c1 --network-policy azure")
        region.kubectl("c1", "rollout status statefulset shop")
    say("a policy decides which pods reach a pod, and where a pod can connect")
    server = region.run_pod("c1", "server") + ":8080"
    region.run_pod("c1", "client")

    def is_reached(pod: str) -> bool:
        return region.fetch_from("c1", pod, server) == "server"

    assert is_reached("client") and is_reached("shop-0")
    rule = {"from": [{"podSelector": {"matchLabels": {"role": "client"}}}], "ports": [{"port": 8080}]}
    with policy(region, {"podSelector": {"matchLabels": {"run": "server"}}, "ingress": [rule]}):
        until("dropped packets", lambda: not is_reached("client"))
        region.kubectl("c1", "label pod client role=client")
        until("the labelled client", lambda: is_reached("client"))
        assert not is_reached("shop-0")
    with policy(region, {"podSelector": {"matchLabels": {"run": "client"}}, "policyTypes": ["Egress"]}):
        until("the other pod", lambda: is_reached("shop-0"))
        until("an isolated client", lambda: not is_reached("client"))
    assert pages(address) == expected
    region.kubectl("c1", "delete pod client server")


def private(region: Region, address: str) -> None:
    say("a private cluster refuses the machine, and serves its VMs, its pods and commands")
    expected = pages(address)
    region.az("network vnet create -g rg -n net --address-prefixes 172.19.0.0/16")
    options = "--address-prefixes 172.19.0.0/28 --delegations Microsoft.ContainerService/managedClusters"
    subnet = region.az(f"network vnet subnet create -g rg --vnet-name net -n api {options}")["id"]
    options = f"--enable-private-cluster --enable-apiserver-vnet-integration --apiserver-subnet-id {subnet}"
    assert region.az(f"aks update -g rg -n c1 {options}")["privateFqdn"]
    try:
        answer = region.kubectl("c1", "get --raw /version")
    except RuntimeError as error:
        answer = str(error)
    assert "EOF" in answer or "connection reset" in answer, answer
    # The API server answers a request without TLS, and the pod has no client for TLS.
    command = "kubectl exec shop-0 -- sh -c 'echo GET / HTTP/1.0 | nc kubernetes.default 443 | wc -c'"
    result = region.az("aks command invoke -g rg -n c1 -o json --command", command)
    assert result["exitCode"] == 0 and int(result["logs"]) > 0, result
    assert pages(address) == expected
    region.az("aks update -g rg -n c1 --disable-private-cluster")
    assert region.objects("c1", "nodes")


def machine(region: Region, address: str) -> None:
    say("another machine joins a pool")
    ip("link add machines up type bridge")
    ip(f"address add {REGION_ADDRESS}/24 dev machines")
    update = "aks nodepool update -g rg --cluster-name c1 -n nodepool1 --tags"
    region.az(f"{update} kelson-machine-m1={MACHINE_ADDRESS}")
    ticket = region.folder / "ticket.json"
    template = "--template={{.data.ticket | base64decode}}"
    ticket.write_text(region.kubectl("c1", "get secret -n kube-system machine-m1", template))
    (region.folder / "etc").mkdir(exist_ok=True)
    shutil.copy("/etc/resolv.conf", region.folder / "etc")
    command = [str(MACHINE_SCRIPT), "m1", MACHINE_ADDRESS, "machines", REGION_ADDRESS, str(region.folder)]
    command += [str(region.kelson), "vm", "join", str(ticket), *region.image[:2]]
    with control_groups("m1") as own:
        environment = os.environ | {"GROUP_FOLDERS": "\n".join(map(str, own))}
        with until_ready(command, region.folder / "m1.log", env=environment):
            assert "m1" in region.objects("c1", "nodes -l agentpool=nodepool1")
            region.run_pod("c1", "guest", nodeName="m1")
            region.kubectl("c1", "expose pod guest --type=LoadBalancer --port=80 --target-port=8080")
            public, expected = region.public_address("c1", "guest"), pages(address)
            until("its pod at the public address", lambda: fetch(public) == "guest")
            until("a Service from its pod", lambda: region.fetch_from("c1", "guest", "shop.default") in expected)
            until("its pod from a VM", lambda: region.fetch_from("c1", "shop-0", "guest.default") == "guest")
            if "kubernetes.azure.com/network-policy" in region.objects("c1", "nodes")["m1"]["metadata"]["labels"]:
                with policy(region, {"podSelector": {"matchLabels": {"run": "guest"}}}):
                    until("a policy on the machine", lambda: not region.fetch_from("c1", "shop-0", "guest.default"))
            region.kubectl("c1", "delete service guest")
            until("the end of its route", lambda: not output("ip", "route", "show", public))
            region.az(update)
            assert "m1" not in region.objects("c1", "nodes") and "guest" not in region.objects("c1", "pods")
    # Connections to the region, which cannot be closed without the tunnel, keep the machine's namespace for minutes.
    subprocess.run(["ip", "link", "delete", "m1"], check=False)
    ip("link delete machines")


def restart(region: Region, address: str) -> None:
    expected = pages(address)
    say("a stopped cluster has no VM, and starts with its volumes")
    region.az("aks stop -g rg -n c1")
    assert not region.processes("vm") and not region.processes("cloud-control-plane")
    region.az("aks start -g rg -n c1")
    assert region.processes("--config=/var/lib/kelson/node/config/kubelet.json"), "the start has waited for the node"
    assert pages(address) == expected
    say("the VMs of a killed supervisor come back")
    (supervisor,), (vm,) = region.processes("vm", "supervise"), region.processes("vm", "boot")
    os.kill(supervisor, signal.SIGKILL)
    until("another VM", lambda: region.processes("vm", "boot") not in ([], [vm]))
    assert pages(address) == expected
    say("the disk of a deleted claim is deleted")
    region.kubectl("c1", "scale statefulset shop --replicas=1")
    region.kubectl("c1", "delete pvc data-shop-1")
    until("one disk", lambda: len(list(region.data.glob("clusters/*/vms/disks/*"))) == 1)


def run(region: Region, steps: list[str]) -> None:
    without_root(region)
    region.login()
    region.az("group create -n rg -l eastus")
    before = machine_state(region)
    address = deploy(region)
    passed("creation")
    for step in (upgrade, mixed, policies, private, machine, restart):
        if step.__name__ in steps:
            step(region, address)
            passed(step.__name__)
    say("deletion leaves no process, mount, link, control group or rule, also after a kill of the region")
    region.kill()
    region.start()
    region.az("aks delete -g rg -n c1 --yes")
    after = machine_state(region)
    assert after == before, {key: (before[key], value) for key, value in after.items() if value != before[key]}


def main() -> None:
    parser = argparse.ArgumentParser(description=__doc__, epilog=f"Pods run the image {IMAGE}, made of /bin/busybox.")
    for name in ("kelson", "programs", "kubectl", "az", "folder"):
        parser.add_argument(name, type=absolute)
    parser.add_argument("--only", nargs="*", choices=STEPS, default=STEPS, help="steps between creation and deletion")
    options = parser.parse_args()
    require_root()
    if not is_isolated():
        restart_isolated()
    folder = options.folder / "last"
    shutil.rmtree(folder, ignore_errors=True)
    folder.mkdir(parents=True)
    region = Region(options.kelson, options.programs, options.kubectl, options.az, folder)
    try:
        run(region, options.only)
    except BaseException:
        # The files of a VM go with it.
        for logs in region.data.glob("clusters/*/vms/roots/*/var/lib/kelson/node/log"):
            shutil.copytree(logs, folder / logs.parents[4].name, ignore_dangling_symlinks=True)
        print(f"the logs are in {folder}")
        raise
    finally:
        region.stop()
    passed("deletion")


if __name__ == "__main__":
    main()
