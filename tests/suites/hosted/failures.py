"""The loss of the region's leader, of a machine, of the whole region and of volumes."""

import contextlib
import os
import signal
from collections.abc import Iterator
from typing import Any

from hosted.api import UNAVAILABLE, is_ready, until
from hosted.chart import install, wait_for_region
from hosted.lab import control, processes_of
from hosted.programs import NEXT_VERSION
from hosted.site import APPS, CORE, Site, Tenant
from lib.control_plane import running
from lib.outcomes import passed
from servers.ha_cluster import Writer

MOST_PAUSE_SECONDS = 10
WRITE_SECONDS = 3
RECOVERY_SECONDS = 240
BUDGET = "/apis/policy/v1/namespaces/default/poddisruptionbudgets/web"


@contextlib.contextmanager
def under_writes(cluster: Tenant) -> Iterator[None]:
    """One write follows the other, so a connection that is passed to a lost member counts as a pause."""

    def write(word: str) -> bool:
        try:
            cluster.write(word, WRITE_SECONDS)
        except UNAVAILABLE:
            return False
        return True

    def wait_for_writes() -> None:
        wanted = len(writer.acknowledged) + 10
        until(lambda: len(writer.acknowledged) >= wanted, "ten writes")

    writer = Writer("note", write, interval=0.2, most_open=1)
    with writer.running():
        wait_for_writes()
        yield
        wait_for_writes()

    acknowledged = writer.words()
    lost = acknowledged - cluster.words()
    assert not lost, f"acknowledged writes are lost: {sorted(lost)}"
    pause = writer.longest_outage(since=0)
    assert pause < MOST_PAUSE_SECONDS, f"no write is lost, but they paused for {pause:.1f} s"
    passed(f"none of {len(acknowledged)} acknowledged writes is lost, and the longest pause is {pause:.1f} s")


def kill_leader(site: Site) -> Any:
    """Returns the pod of the next leader."""
    pod = site.leader()
    name = pod["metadata"]["name"]
    for process in processes_of(pod):
        with contextlib.suppress(ProcessLookupError):
            os.kill(process, signal.SIGKILL)
    # Otherwise the same pod could go on with its Lease and its files.
    site.host.call("DELETE", f"{CORE}/pods/{name}?gracePeriodSeconds=0")
    return until(site.leader, "another leader")


def failures(site: Site) -> None:
    def state() -> str:
        return str(cluster.properties()["provisioningState"])

    cluster = site.create("failures", "standard", nodes=2)
    cluster.wait_for_members(3)
    assert len({pod["spec"]["nodeName"] for pod in cluster.members()}) == 3, "two members share a machine"
    # The budget holds the drain, so that the upgrade cannot end before both failures.
    cluster.deploy("web")
    cluster.kubectl("create", "poddisruptionbudget", "web", "--selector=app=web", "--min-available=1")

    with under_writes(cluster):
        upgrade = site.cluster_command("upgrade", cluster.name, f"--kubernetes-version={NEXT_VERSION}")
        site.stack.enter_context(running(upgrade, site.options.results / "upgrade.log"))
        until(lambda: state() == "Upgrading", "the upgrade to begin; see upgrade.log", 30)
        lost = kill_leader(site)["spec"]["nodeName"]
        assert until(state, "the next leader to answer") == "Upgrading"
        passed("another replica takes over from a killed leader")

        site.stack.callback(control().power_on, lost)
        control().power_off(lost)
        until(lambda: cluster.api.impatient(WRITE_SECONDS).status("DELETE", BUDGET) == 404, "the end of the budget")
        until(lambda: state() != "Upgrading", f"the end of the upgrade without {lost}", RECOVERY_SECONDS)
        assert until(state, "the region") == "Succeeded", cluster.properties()
        assert until(cluster.version, "the version") == NEXT_VERSION
        until(lambda: list(cluster.ready_nodes().values()) == [NEXT_VERSION] * 2, "two upgraded nodes")
        passed("the upgrade finishes without the machine of that replica and of a member")

        control().power_on(lost)
        cluster.wait_for_members(3, RECOVERY_SECONDS)
        until(lambda: {cluster.version() for _ in range(15)} == {NEXT_VERSION}, "the version of all members")
    wait_for_region(site)


def degraded(site: Site) -> None:
    """Without one member, the restart of each other one takes the quorum away."""
    cluster = site.create("degraded", "standard")
    cluster.wait_for_members(3)
    leading = site.leader()["spec"]["nodeName"]
    lost = next(pod["spec"]["nodeName"] for pod in cluster.members() if pod["spec"]["nodeName"] != leading)
    with under_writes(cluster):
        site.stack.callback(control().power_on, lost)
        control().power_off(lost)
        until(lambda: not is_ready(site.host.call("GET", f"/api/v1/nodes/{lost}")), "the loss of the Node", 120)
        until(site.log_in, "the region", 120)
        cluster.kelson("upgrade", f"--kubernetes-version={NEXT_VERSION}", "--control-plane-only")
        assert cluster.version() == NEXT_VERSION
        passed("two of three members are upgraded")

        control().power_on(lost)
        cluster.wait_for_members(3, RECOVERY_SECONDS)
        until(lambda: {cluster.version() for _ in range(15)} == {NEXT_VERSION}, "the version of all members")
    wait_for_region(site)


def rollout(site: Site) -> None:
    def is_replaced() -> bool:
        limits = [pod["spec"]["containers"][0]["resources"]["limits"]["memory"] for pod in cluster.members()]
        return limits == [limit] * 3

    cluster = site.create("rollout", "standard")
    cluster.wait_for_members(3)
    limit = "1900Mi"
    site.stack.callback(install, site)
    with under_writes(cluster):
        install(site, f"controlPlanes.resources.limits.memory={limit}")
        until(is_replaced, "the pods of the upgraded chart", RECOVERY_SECONDS)
        cluster.wait_for_members(3)


def outage(site: Site) -> None:
    cluster = site.create("outage")
    cluster.write("before")
    deployment = f"{APPS}/deployments/kelson-region"
    replicas = site.host.call("GET", deployment)["spec"]["replicas"]
    site.host.call("PATCH", deployment, {"spec": {"replicas": 0}})
    try:
        until(lambda: not site.pods("region"), "the end of the region")
        cluster.write("during")
        cluster.deploy("web")
        passed("a cluster serves without the region")

        names = {f"cluster-{cluster.uid}-0", *site.pods("router")}
        site.kubectl("delete", "pods", *names)
        cluster.wait_for_members(1)
        assert until(cluster.words, "the cluster") == {"before", "during"}
        cluster.deploy("second")
        passed("its member and the routers start again without the region")
    finally:
        site.host.call("PATCH", deployment, {"spec": {"replicas": replicas}})
    wait_for_region(site)
    cluster.kelson("scale", "--nodes=2")


def volumes(site: Site) -> None:
    cluster = site.create("volumes", "standard")
    cluster.wait_for_members(3)
    with under_writes(cluster):
        # The second loss leaves a quorum only if the first replacement votes.
        for ordinal in (0, 1):
            cluster.lose_volume(ordinal)
            cluster.wait_for_members(3, 120)
    cluster.deploy("web")
