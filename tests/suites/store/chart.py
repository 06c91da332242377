"""The store's Helm chart on two real nodes, with the commands of its manual. etcd's own etcdctl writes throughout."""

import itertools
import json
import os
import re
import subprocess

from hosted.programs import pack_kelson
from lib.arguments import absolute, machine_parser
from lib.checkout import REPOSITORY
from lib.control_plane import poll
from lib.images import libraries
from servers import two_nodes
from servers.two_nodes import TwoNodes
from servers.web_application import SETTLE_SECONDS

CHART = REPOSITORY / "api/store/cli/chart"
MEMBERS = "--selector=app.kubernetes.io/component=member"
CLIENT_IMAGE = "kelson.test/etcdctl:1"
BACKUP = {"location": "etcd", "existingClaim": "backup", "keySecret": "backup-key"}
# Prints the key and the time of each acknowledged write.
WRITER = """while sleep 0.5; do
  n=$((n + 1))
  etcdctl put --command-timeout=2s words/$n x >/dev/null 2>&1 && echo words/$n $(date +%s)
done"""
# A few writes can fail while the Service follows the pods, and during an election.
MAX_OUTAGE_SECONDS = 15


def helm(cluster: TwoNodes, *arguments: str) -> None:
    access = [f"--kubeconfig={cluster.scratch}/kubeconfig", f"--kube-apiserver={cluster.url}"]
    command = [str(cluster.options.programs / "helm"), *access, *arguments, "--wait", f"--timeout={SETTLE_SECONDS}s"]
    result = subprocess.run(command, capture_output=True, text=True, env={"HOME": str(cluster.scratch)}, check=False)
    if result.returncode != 0:
        raise RuntimeError(f"helm {' '.join(arguments)}: {result.stderr}")


def install(cluster: TwoNodes, *flags: str) -> None:
    helm(cluster, "install", "etcd", str(CHART), f"--values={cluster.scratch}/values.json", *flags)


def upgrade(cluster: TwoNodes, setting: str) -> None:
    helm(cluster, "upgrade", "etcd", str(CHART), "--reuse-values", f"--set={setting}")


def writes(cluster: TwoNodes) -> dict[str, int]:
    """Returns the time of each acknowledged key, in seconds."""
    return {key: int(time) for key, time in map(str.split, cluster.kubectl("logs", "client").splitlines())}


def wait_for_writes(cluster: TwoNodes) -> dict[str, int]:
    wanted = len(writes(cluster)) + 3
    poll(lambda: len(writes(cluster)) >= wanted, "further writes", SETTLE_SECONDS)
    return writes(cluster)


def etcdctl(cluster: TwoNodes, *arguments: str) -> str:
    return cluster.kubectl("exec", "client", "--", "etcdctl", *arguments)


def member_ids(cluster: TwoNodes) -> set[int]:
    return {member["ID"] for member in json.loads(etcdctl(cluster, "member", "list", "--write-out=json"))["members"]}


def pod_ids(cluster: TwoNodes) -> set[str]:
    return {pod["metadata"]["uid"] for pod in cluster.kubectl.get("pods", MEMBERS)["items"]}


def check_stored(cluster: TwoNodes, keys: set[str], members: int) -> None:
    """Reads from each member, because the Service could hide one that has other data."""
    for ordinal in range(members):
        endpoint = f"https://etcd-store-{ordinal}.etcd-store-members.default.svc.cluster.local:2379"
        command = ["env", f"ETCDCTL_ENDPOINTS={endpoint}", "etcdctl", "get", "--prefix", "--keys-only", "words/"]

        def is_read(command: list[str] = command) -> bool:
            # DNS may still have the previous address of the pod.
            result = cluster.kubectl.attempt("exec", "client", "--", *command)
            lost = keys - set(result.stdout.split())
            assert result.returncode != 0 or not lost, f"{command[1]} lacks {sorted(lost)}"
            return result.returncode == 0

        poll(is_read, f"the keys of {endpoint}", SETTLE_SECONDS)


def check_service(cluster: TwoNodes, members: int = 3) -> None:
    """Checks the members, and that no write so far was lost or has had to wait long."""
    acknowledged = wait_for_writes(cluster)
    check_stored(cluster, set(acknowledged), members)
    assert len(member_ids(cluster)) == members
    outage = max(later - earlier for earlier, later in itertools.pairwise(acknowledged.values()))
    print(f"{len(acknowledged)} writes, at most {outage} s apart", flush=True)
    assert outage <= MAX_OUTAGE_SECONDS
    pods = cluster.kubectl.get("pods", MEMBERS)["items"]
    assert not any(status["restartCount"] for pod in pods for status in pod["status"]["containerStatuses"])


def start_client(cluster: TwoNodes) -> None:
    variables = {"ENDPOINTS": "https://etcd-store.default.svc:2379", "CACERT": "/tls/ca.crt"}
    variables |= {"CERT": "/tls/tls.crt", "KEY": "/tls/tls.key"}
    container = {
        "name": "main",
        "image": CLIENT_IMAGE,
        "command": ["sh", "-c", WRITER],
        "env": [{"name": f"ETCDCTL_{name}", "value": value} for name, value in variables.items()],
        "volumeMounts": [{"name": "tls", "mountPath": "/tls"}],
        "securityContext": {"allowPrivilegeEscalation": False, "capabilities": {"drop": ["ALL"]}},
    }
    spec = {
        "securityContext": {"runAsNonRoot": True, "runAsUser": 1000, "seccompProfile": {"type": "RuntimeDefault"}},
        "containers": [container],
        "volumes": [{"name": "tls", "secret": {"secretName": "etcd-store-client"}}],
    }
    cluster.create("Pod", "client", spec)
    cluster.wait_for_pods()


def three_restricted_pods_serve_a_client_with_tls(cluster: TwoNodes) -> None:
    options, archive = cluster.options, cluster.scratch / "store.tar"
    tag = pack_kelson(options.store, archive, "kelson-store")
    program = options.programs / "etcdctl"
    client = cluster.pack(CLIENT_IMAGE, program, *(f"{library}={library}" for library in libraries(str(program))))
    cluster.server_flags = [f"--kubernetes-version={options.kubernetes}"] if options.kubernetes else []
    for machine in cluster.machines:
        cluster.start(machine, f"--image={archive}", f"--image={client}")

    cluster.kubectl("label", "namespace", "default", "pod-security.kubernetes.io/enforce=restricted")
    cluster.kubectl("create", "secret", "generic", "backup-key", f"--from-literal=key={os.urandom(32).hex()}")
    claim = {"accessModes": ["ReadWriteOnce"], "resources": {"requests": {"storage": "1Gi"}}}
    cluster.create("PersistentVolumeClaim", "backup", claim)
    backup = BACKUP | {"interval": "1s", "retention": "12h"}
    values = {"image": {"tag": tag, "pullPolicy": "Never"}, "backup": backup}
    (cluster.scratch / "values.json").write_text(json.dumps(values))
    install(cluster)
    start_client(cluster)
    check_service(cluster)
    cluster.kubectl.until("is healthy", "exec", "etcd-store-0", "--", "etcdctl", "endpoint", "health", "--cluster")


def a_rolling_upgrade_loses_no_write(cluster: TwoNodes) -> None:
    members, pods = member_ids(cluster), pod_ids(cluster)
    upgrade(cluster, "podAnnotations.version=next")
    check_service(cluster)
    assert member_ids(cluster) == members and not pod_ids(cluster) & pods


def the_first_member_is_replaced_after_the_loss_of_its_volume(cluster: TwoNodes) -> None:
    members = member_ids(cluster)
    cluster.kubectl("delete", "pvc", "data-etcd-store-0", "--wait=false")
    cluster.kubectl("delete", "pod", "etcd-store-0")
    cluster.kubectl.until(
        "true", "get", "pod", "etcd-store-0", "--output=jsonpath={.status.containerStatuses[0].ready}"
    )
    check_service(cluster)
    assert len(member_ids(cluster) & members) == 2


def the_cluster_shrinks_and_grows_again_on_its_old_volumes(cluster: TwoNodes) -> None:
    upgrade(cluster, "replicas=1")
    poll(lambda: len(pod_ids(cluster)) == 1, "the end of the removed members", SETTLE_SECONDS)
    check_service(cluster, members=1)
    remaining = pod_ids(cluster)
    upgrade(cluster, "replicas=3")
    check_service(cluster)
    assert remaining < pod_ids(cluster)


def a_release_without_volumes_founds_no_empty_cluster_and_a_new_one_begins_with_the_backup(cluster: TwoNodes) -> None:
    keys = set(writes(cluster))
    revision = json.loads(etcdctl(cluster, "get", "words/", "--write-out=json"))["header"]["revision"]

    def is_recorded() -> bool:
        listing = ["kelson-store", "snapshot", "list", f"/backup/{BACKUP['location']}"]
        series = cluster.kubectl("exec", "deployment/etcd-store-backup", "--", *listing)
        return any(int(last) >= revision for last in re.findall(r"^ *\d+ +\d+-(\d+) ", series, re.MULTILINE))

    poll(is_recorded, f"the backup of revision {revision}", SETTLE_SECONDS)
    cluster.kubectl("delete", "pvc", MEMBERS, "--wait=false")
    cluster.kubectl("delete", "pods", MEMBERS)
    cluster.kubectl.until("no member has data", "logs", "etcd-store-0")

    helm(cluster, "uninstall", "etcd")
    cluster.kubectl("delete", "pvc", MEMBERS)
    install(cluster, *(f"--set=restore.{name}={value}" for name, value in BACKUP.items()))
    wait_for_writes(cluster)
    check_stored(cluster, keys, members=3)


STEPS = [
    three_restricted_pods_serve_a_client_with_tls,
    a_rolling_upgrade_loses_no_write,
    the_first_member_is_replaced_after_the_loss_of_its_volume,
    the_cluster_shrinks_and_grows_again_on_its_old_volumes,
    a_release_without_volumes_founds_no_empty_cluster_and_a_new_one_begins_with_the_backup,
]


def main() -> None:
    parser = machine_parser(f"{__doc__} The folder of programs also needs coredns, etcdctl and helm.")
    parser.add_argument("--store", type=absolute, required=True, help="the binary kelson-store")
    parser.add_argument("--kubernetes", help="the minor version of the kubelet, if it is not the newest")
    two_nodes.run(parser.parse_args(), STEPS)


if __name__ == "__main__":
    main()
