"""`kelson replay --shadow` beside Kubernetes' own API server and scheduler, with the ClusterRole of the manual.

kube-scheduler spreads two small pods, so that a large one finds no node. The audit log shows what the shadow has sent.
"""

import json
import signal
import subprocess
import sys
import tempfile
from pathlib import Path
from typing import Any

from lib.arguments import path_parser
from lib.control_plane import (
    TOKEN,
    Connection,
    api_server_processes,
    is_isolated,
    link_programs,
    poll,
    restart_isolated,
    running,
    write_kubeconfig,
)
from lib.outcomes import checked

MANUAL = Path(__file__).resolve().parents[3] / "docs/reference/replay.md"
RBAC = "/apis/rbac.authorization.k8s.io/v1"
PODS = "/api/v1/namespaces/default/pods"
USER = "reader"


def prepare(admin: Connection) -> None:
    role = MANUAL.read_text().split("```yaml\n")[1].split("```")[0]
    admin.send("POST", f"{RBAC}/clusterroles", role, "application/yaml")
    reference = {"apiGroup": "rbac.authorization.k8s.io", "kind": "ClusterRole", "name": "kelson-shadow"}
    binding = {"metadata": {"name": USER}, "roleRef": reference, "subjects": [{"kind": "User", "name": USER}]}
    admin.send("POST", f"{RBAC}/clusterrolebindings", binding)
    capacity = {"cpu": "32", "memory": "256Gi", "pods": "110", "nvidia.com/gpu": "8"}
    for name in ("a", "b"):
        admin.send("POST", "/api/v1/nodes", {"metadata": {"name": name}, "status": {"capacity": capacity}})


def submit(admin: Connection, name: str, gpus: int) -> None:
    """Creates a pod, and waits for the scheduler's decision."""
    limits = {"nvidia.com/gpu": str(gpus), "cpu": str(4 * gpus), "memory": f"{32 * gpus}Gi"}
    container = {"name": "main", "image": "trainer", "resources": {"limits": limits}}
    admin.send("POST", PODS, {"metadata": {"name": name}, "spec": {"containers": [container]}})
    poll(lambda: json.loads(admin.send("GET", f"{PODS}/{name}"))["status"].get("conditions"), f"a decision on {name}")


def follow(command: list[str], admin: Connection, log: Path) -> Any:
    """Submits the pods while a shadow runs, interrupts it, and returns its report."""
    with log.open("w") as errors, subprocess.Popen(command, stdout=subprocess.PIPE, stderr=errors) as shadow:
        try:
            poll(lambda: "following the cluster" in log.read_text() or shadow.poll() is not None, "the shadow")
            for name, gpus in (("first", 1), ("second", 1), ("large", 8)):
                submit(admin, name, gpus)
        finally:
            shadow.send_signal(signal.SIGINT)
        report = shadow.communicate()[0]
    if shadow.returncode:
        sys.exit(log.read_text())
    return json.loads(report)


def check(kelson: Path, programs: Path, url: str) -> list[bool]:
    admin = Connection(url, TOKEN)
    prepare(admin)
    write_kubeconfig(programs / USER, url, USER, USER)
    poll(lambda: Connection(url, USER).succeeds("GET", PODS), "the role")
    command = [str(kelson), "replay", "--shadow", "--profile=packing,packing+queues", f"--kubeconfig={programs / USER}"]

    report = follow([*command, "--output=json"], admin, programs / "shadow.log")
    cluster, packing, _ = (profile["runs"][0]["shadow"] for profile in report["profiles"])
    real_nodes, own_nodes = ([pod["node"] for pod in run["placements"]] for run in (cluster, packing))
    tables = subprocess.check_output([*command, "--for=1s"], text=True)
    print(tables)
    return [
        checked("the role allows all that the shadow reads", report["notes"] == []),
        checked("the cluster has spread the small pods", real_nodes in (["a", "b", None], ["b", "a", None])),
        checked("packing would have started the large pod", own_nodes in (["a", "a", "b"], ["b", "b", "a"])),
        checked("it has more GPUs allocated", packing["allocatedGpusDifference"] > 0),
        checked("it has shorter waits", packing["meanWaitSecondsDifference"] < 0),
        checked("--for ends a shadow", "the cluster for 1" in tables and "default/large" in tables),
    ]


def main() -> None:
    parser = path_parser(__doc__, "kelson", "peers", "results")
    options = parser.parse_args()
    if not is_isolated():
        restart_isolated()

    programs = link_programs(options.results, options.kelson, options.peers)
    policy, audit = programs / "policy.json", programs / "audit.log"
    rules = [{"level": "Metadata", "users": [USER]}]
    policy.write_text(json.dumps({"apiVersion": "audit.k8s.io/v1", "kind": "Policy", "rules": rules}))
    audit.unlink(missing_ok=True)
    flags = [f"--audit-policy-file={policy}", f"--audit-log-path={audit}"]
    flags.append("--disable-admission-plugins=ServiceAccount,TaintNodesByCondition")
    scheduler = [f"{programs}/kube-scheduler", f"--kubeconfig={programs}/kubeconfig", "--leader-elect=false"]
    with (
        tempfile.TemporaryDirectory() as data,
        api_server_processes(programs, Path(data), flags, ["--unsafe-no-fsync=true"], [USER]) as server,
        running([*scheduler, "--secure-port=0"], programs / "kube-scheduler.log"),
    ):
        results = check(options.kelson, programs, server.url)

    verbs = {json.loads(line)["verb"] for line in audit.read_text().splitlines()}
    results.append(
        checked(f"the shadow has only read: {sorted(verbs)}", {"watch"} <= verbs <= {"get", "list", "watch"})
    )
    sys.exit(not all(results))


if __name__ == "__main__":
    main()
