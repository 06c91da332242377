"""Operations that must keep the data of a cluster."""

from hosted import chart
from hosted.api import client_of, until
from hosted.clients import declare
from hosted.isolation import is_refused
from hosted.site import CORE, DEFAULT, Site, Tenant
from lib.outcomes import passed
from lib.s3 import read_file, stored_files

# Long enough not to occur by chance in an encrypted file.
MARK = "written-before-the-backup"


def backups(site: Site) -> None:
    def new_files() -> list[bytes]:
        return [read_file(path) for path in set(stored_files()) - earlier if f"/{cluster.uid}/backups" in path]

    cluster = site.create("backups")
    cluster.write(MARK)
    earlier = set(stored_files())
    cluster.kelson("backup", "saved")
    assert "saved" in cluster.kelson("backups")
    files = until(new_files, "a backup in S3")
    assert not any(MARK.encode() in content for content in files), "S3 has plain text"
    cluster.kelson("verify-backups", "--backup=saved")
    passed("a backup is in S3, and not in plain text")

    cluster.write("later")
    cluster.kelson("restore", "--backup=saved")
    cluster.expect(MARK)
    passed("a restore brings its state back")

    cluster.lose_volume(0)
    cluster.kelson("restore", "--backup=saved")
    cluster.expect(MARK)
    cluster.deploy("web")
    passed("so it does after the loss of the only volume")


def fork(site: Site) -> None:
    source = site.create("source")
    source.write("both")
    source.kelson("fork", site.prefix + "copy", "--no-context")
    copy = Tenant(site, site.prefix + "copy")
    source.write("source")
    copy.write("copy")
    source.expect("both", "source")
    assert is_refused(client_of(source.kubeconfig, verifies=False), copy.api)
    source.kelson("delete")
    copy.expect("both", "copy")
    copy.deploy("web")


def sleep(site: Site) -> None:
    for tier, members in {"free": 1, "standard": 3}.items():
        cluster = site.create(tier, tier)
        cluster.write("kept")
        cluster.kelson("sleep")
        cluster.wait_for_members(0)
        cluster.expect("kept")
        cluster.wait_for_members(members)
        cluster.deploy("web")
        cluster.kelson("sleep", "--after=5s")
        cluster.wait_for_members(0, 90)
        passed(f"a connection wakes a cluster of the tier {tier}, which sleeps again when it is idle")


def stop(site: Site) -> None:
    cluster = site.create("stop")
    cluster.write("kept")
    cluster.kelson("stop")
    cluster.wait_for_members(0)
    assert not cluster.api.answers() and not cluster.members(), "a connection has started a stopped cluster"
    cluster.kelson("start")
    cluster.expect("kept")
    cluster.deploy("web")


def tiers(site: Site) -> None:
    cluster = site.create("tiers")
    words = []
    # The second growth meets whatever the removed members have left.
    for tier, members in [("standard", 3), ("free", 1), ("premium", 3)]:
        words.append(f"before-{tier}")
        cluster.write(words[-1])
        cluster.kelson("tier", tier)
        cluster.wait_for_members(members)
        cluster.expect(*words)
        cluster.deploy(tier)
        passed(f"the tier changes to {tier}")


def rotation(site: Site) -> None:
    before = site.create("rotation", "standard")
    before.write("kept")
    before.az("rotate-certs", "--yes")
    after = Tenant(site, before.name)
    after.expect("kept")
    assert is_refused(client_of(before.kubeconfig, verifies=False), after.api)
    after.wait_for_members(3)
    after.deploy("web")


def reinstall(site: Site) -> None:
    def claims() -> set[str]:
        found = [claim for one in clusters for claim in one.on_host(f"{CORE}/persistentvolumeclaims").values()]
        return {claim["metadata"]["uid"] for claim in found if "deletionTimestamp" not in claim["metadata"]}

    clusters = [site.create("awake"), site.create("asleep")]
    for cluster in clusters:
        cluster.write("kept")
        cluster.kelson("backup", "saved")
    clusters[1].kelson("sleep")
    declared = declare(site, site.prefix + "declared", pools=[{"name": "work", "nodes": 1}])
    declared.call("POST", f"{DEFAULT}/configmaps", {"metadata": {"name": "note"}})
    before = claims()
    assert len(before) == len(clusters)

    chart.helm(site, "uninstall", "kelson")
    try:
        until(lambda: not site.pods("region") and not site.pods("router"), "the end of the chart's pods")
        assert claims() == before
    finally:
        chart.install(site)

    for cluster in clusters:
        cluster.expect("kept")
        cluster.kelson("verify-backups", "--backup=saved")
        cluster.kelson("scale", "--nodes=2")
    assert claims() == before
    assert "note" in declared.items(f"{DEFAULT}/configmaps")
