"""What comes back after the loss of objects, volumes and whole clusters, and after wrong values of the chart."""

import contextlib
import os
import shutil
import signal
from pathlib import Path
from typing import Any

from hosted import chart
from hosted.api import UNAVAILABLE, CommandFailed, is_ready, run, until
from hosted.clients import RESOURCES, declare
from hosted.lab import processes_of
from hosted.site import APPS, CORE, DEFAULT, Site, Tenant
from lib.dev_cluster import manifest
from lib.outcomes import passed

RECOVERY_SECONDS = 240


def refusal(cluster: Tenant, *arguments: str) -> str:
    """Returns the output of a command that fails, and nothing if it succeeds."""
    try:
        cluster.kelson(*arguments)
    except CommandFailed as error:
        return str(error)
    return ""


def copy_to_bucket(cluster: Tenant) -> str:
    """Returns the latest time that the bucket has."""
    policy = cluster.site.call("GET", f"{cluster.path}/backupPolicies/default")
    return str(policy["properties"]["latestRestoreTime"])


def command_line(process: int) -> bytes:
    return Path(f"/proc/{process}/cmdline").read_bytes()


def snapshot_volume(cluster: Tenant, snapshot: Path) -> Path:
    """Copies the folder of the only member at one moment, and returns that folder."""
    folder = cluster.site.volume(f"data-cluster-{cluster.uid}-0") / "cluster"
    with contextlib.ExitStack() as stack:
        for process in processes_of(cluster.members()[0]):
            os.kill(process, signal.SIGSTOP)
            stack.callback(os.kill, process, signal.SIGCONT)
        run("cp", "--archive", folder, snapshot)
    return folder


def older_volume(site: Site) -> None:
    cluster, snapshot = site.create("older"), site.scratch / "snapshot"
    cluster.write("night")
    folder = snapshot_volume(cluster, snapshot)

    cluster.write("morning")
    noon = copy_to_bucket(cluster)
    # The bucket has that time only with the next copy.
    copy_to_bucket(cluster)
    # The container starts again with the snapshot, while the region takes the cluster for a running one.
    agent = [process for process in processes_of(cluster.members()[0]) if b"kelson" in command_line(process)]
    for process in agent:
        os.kill(process, signal.SIGSTOP)
    shutil.rmtree(folder)
    run("cp", "--archive", snapshot, folder)
    for process in agent:
        with contextlib.suppress(ProcessLookupError):
            os.kill(process, signal.SIGKILL)

    def is_noticed() -> bool:
        with contextlib.suppress(*UNAVAILABLE):
            status = cluster.api.impatient(2).status("GET", f"{DEFAULT}/configmaps/night")
            assert status != 200, "the older data is served"
        return (folder / "outdated-member").exists()

    until(is_noticed, "the region to notice", RECOVERY_SECONDS)
    until(lambda: "older than its backups" in refusal(cluster, "health"), "the reason", RECOVERY_SECONDS)
    cluster.kelson("restore", f"--time={noon}")
    cluster.expect("night", "morning")
    cluster.write("evening")
    cluster.kelson("restore", f"--time={copy_to_bucket(cluster)}")
    cluster.expect("night", "morning", "evening")
    passed("a volume from a snapshot is not served and replaces no backup, and the backups go on after a restore")

    cluster.kelson("sleep")
    until(lambda: not cluster.members(), "the end of the pod")
    run("cp", "--archive", folder, site.scratch / "asleep")
    cluster.write("dawn")
    cluster.kelson("sleep")
    until(lambda: not cluster.members(), "the end of the pod")
    shutil.rmtree(folder)
    run("cp", "--archive", site.scratch / "asleep", folder)
    until(lambda: "older than its backups" in refusal(cluster, "wake"), "the refusal of a wake", RECOVERY_SECONDS)
    passed("a sleeping cluster does not wake on such a volume")


def deleted_cluster(site: Site) -> None:
    cluster = site.create("deleted")
    cluster.write("early")
    early = copy_to_bucket(cluster)
    cluster.write("last")
    cluster.kelson("delete")
    cluster.kelson("fork", cluster.name, "--no-context")
    Tenant(site, cluster.name).expect("early", "last")
    cluster.kelson("fork", f"{cluster.name}-early", f"--time={early}", "--no-context")
    Tenant(site, f"{cluster.name}-early").expect("early")
    passed("a deleted cluster can be forked, also after its name was used again")


def lose_namespace(site: Site) -> None:
    chart.helm(site, "uninstall", "kelson")
    site.host.call("DELETE", CORE)
    until(lambda: site.host.status("GET", CORE) == 404, "the end of the namespace", RECOVERY_SECONDS)


def bucket_alone(site: Site) -> None:
    awake, asleep = site.create("awake", "standard"), site.create("asleep")
    for cluster in (awake, asleep):
        cluster.write("kept")
        copy_to_bucket(cluster)
    asleep.kelson("sleep")
    name = site.prefix + "declared"
    declared = declare(site, name, pools=[{"name": "work", "nodes": 1}])
    declared.call("POST", f"{DEFAULT}/configmaps", {"metadata": {"name": "note"}})
    group = "/resourceGroups/hosted-clusters/providers/Microsoft.ContainerService/managedClusters"
    resource = site.host.call("GET", f"{RESOURCES}/{name}")
    site.call("GET", f"{group}/{resource['status']['clusterName']}/backups")

    key = site.host.call("GET", f"{CORE}/secrets/kelson-keys")["data"]["storage-key"]
    lose_namespace(site)
    site.host.call("PATCH", f"{RESOURCES}/{name}", {"metadata": {"finalizers": None}})
    site.host.call("DELETE", f"{RESOURCES}/{name}")

    chart.create_namespace(site)
    site.host.call("POST", f"{CORE}/secrets", manifest("v1", "Secret", "kelson-keys", data={"storage-key": key}))
    chart.install(site)
    for cluster in (awake, asleep):
        assert until(cluster.words, f"the data of {cluster.name}", RECOVERY_SECONDS) == {"kept"}
        cluster.deploy("web")
    awake.wait_for_members(3, RECOVERY_SECONDS)
    passed("the bucket and one key bring back a running and a sleeping cluster, with their credentials")

    assert "note" in declare(site, name, **resource["spec"]).items(f"{DEFAULT}/configmaps")
    passed("a HostedCluster with a new UID finds its cluster")


def bad_values(site: Site) -> None:
    def running() -> int:
        return sum(any(map(is_ready, cluster.members())) for cluster in clusters)

    def has_stopped() -> bool:
        assert running() >= 2, "the rollout goes on"
        return "has not come back" in site.kubectl("logs", "--tail=20", site.leader()["metadata"]["name"])

    clusters = [site.create(name) for name in ("one", "two", "three")]
    site.stack.callback(chart.install, site)
    chart.install(site, "controlPlanes.nodeSelector.pool=missing")
    until(lambda: has_stopped() or running() < 2, "the end of the rollout", RECOVERY_SECONDS)
    assert running() == 2
    chart.install(site)
    until(lambda: running() == 3, "the pod with the corrected values", RECOVERY_SECONDS)
    passed("wrong values of the chart stop one cluster of three")


def conditions(site: Site) -> None:
    def message() -> str:
        found: list[Any] = site.host.call("GET", path).get("status", {}).get("conditions", [])
        return "".join(condition["message"] for condition in found if condition["status"] == "False")

    name = site.prefix + "held"
    path = f"{RESOURCES}/{name}"
    # The pods of the clusters that an earlier scenario has deleted may still be there, and would make room later.
    members = sum(one["spec"]["replicas"] for one in site.host.call("GET", f"{APPS}/statefulsets")["items"])
    others = [pod for pod in site.host.items(f"{CORE}/pods") if not pod.startswith("cluster-")]
    pods = members + len(others)
    site.stack.callback(site.host.status, "DELETE", f"{CORE}/resourcequotas/pods")
    site.kubectl("create", "quota", "pods", f"--hard=pods={pods + 1}")
    spec = {"tier": "standard", "pools": [{"name": "work", "nodes": 1}]}
    site.host.call("POST", RESOURCES, manifest("kelson.dev/v1alpha1", "HostedCluster", name, spec=spec))
    site.stack.callback(site.host.status, "DELETE", path)
    until(lambda: "exceeded quota" in message(), "the host's reason", 90)
    site.host.call("PATCH", path, {"spec": {"tier": "free"}})
    until(lambda: is_ready(site.host.call("GET", path)), "the corrected spec", 150)
    passed("the condition names the host's quota, and a corrected spec ends the operation that waits for it")

    stateful_set = f"{APPS}/statefulsets/cluster-{site.host.call('GET', path)['status']['clusterUID']}"
    lost = site.host.call("GET", stateful_set)["metadata"]["uid"]
    site.host.call("DELETE", stateful_set)
    until(lambda: site.host.call("GET", stateful_set)["metadata"]["uid"] != lost, "a new StatefulSet")
    until(lambda: site.host.call("GET", stateful_set)["status"].get("readyReplicas") == 1, "its pod", 90)
    passed("a deleted StatefulSet comes back")
