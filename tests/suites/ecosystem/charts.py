"""Installs and uninstalls the charts of tests/manifests/charts.txt with Helm, each on a new cluster of simulated nodes.

A chart passes if both succeed, each pod runs or has an Event with cause and remedy, and the cluster is usable with the
chart and after it.
"""

import contextlib
import re
import subprocess
import sys
import time
from pathlib import Path
from typing import NamedTuple

from ecosystem.manifests import Entry, add_clones_argument, check_out
from lib.arguments import path_parser
from lib.checkout import REPOSITORY
from lib.control_plane import is_isolated, restart_isolated
from lib.dev_cluster import DevCluster, Programs, StepError, expect, manifest
from lib.outcomes import report_totals

CALLERS = "validatingwebhookconfigurations,mutatingwebhookconfigurations,apiservices,customresourcedefinitions"
# The end of the Event of a pod whose Secret a simulated program was to write.
REMEDY = "create it, or run its writer on a real node or with `kelson run`"


class Chart(NamedTuple):
    name: str
    source: str
    path: str
    values: list[str]


def read_charts(only: str) -> list[Chart]:
    lines = (REPOSITORY / "tests/manifests/charts.txt").read_text().splitlines()
    rows = [line.split() for line in lines if not line.startswith("#")]
    return [Chart(name, source, path, values) for name, source, path, *values in rows if re.search(only, name)]


def download(chart: Chart, results: Path, clones: Path | None) -> None:
    """Makes RESULTS/NAME a link to the chart."""
    repository, commit = chart.source.split("@")
    sources = results / "sources" / chart.name
    check_out([Entry(repository, commit, [], [chart.path])], clones, str(sources))
    (results / chart.name).unlink(missing_ok=True)
    (results / chart.name).symlink_to(sources / repository / chart.path)


def waiting_pods(cluster: DevCluster) -> int:
    """Counts the pods that wait with cause and remedy. Any other pod that has not started is an error."""
    for deployment in cluster.get("deployments", "-A")["items"]:
        expect(deployment["status"].get("replicas", 0), deployment["spec"]["replicas"], deployment["metadata"]["name"])
    pods = cluster.get("pods", "-A", "--field-selector=status.phase!=Running,status.phase!=Succeeded")["items"]
    events = cluster.get("events", "-A", "--field-selector=type=Warning")["items"]
    for pod in pods:
        messages = [one["message"] for one in events if one["involvedObject"].get("uid") == pod["metadata"]["uid"]]
        if not any(REMEDY in message for message in messages):
            raise StepError(f"pod {pod['metadata']['name']}: {messages}")
    return len(pods)


def check_usable(cluster: DevCluster, namespace: str) -> None:
    """A Deployment, a Service and a Job work in a new namespace, which can be deleted; discovery has no error."""
    labels = {"app": "web"}
    web = {"metadata": {"labels": labels}, "spec": {"containers": [{"name": "web", "image": "nginx"}]}}
    work = {"restartPolicy": "Never", "containers": [{"name": "work", "image": "busybox", "command": ["true"]}]}
    cluster.apply(
        manifest("v1", "Namespace", namespace),
        manifest("apps/v1", "Deployment", "web", spec={"selector": {"matchLabels": labels}, "template": web}),
        manifest("v1", "Service", "web", spec={"selector": labels, "ports": [{"port": 80}]}),
        manifest("batch/v1", "Job", "work", spec={"template": {"spec": work}}),
        namespace=namespace,
    )
    cluster.kubectl("wait", "-n", namespace, "deployment/web", "--for=condition=Available", "--timeout=60s")
    cluster.kubectl("wait", "-n", namespace, "job/work", "--for=condition=Complete", "--timeout=60s")
    cluster.kubectl("delete", "namespace", namespace, "--timeout=60s")
    cluster.kubectl("api-resources")


def try_chart(chart: Chart, cluster: DevCluster) -> str:
    """Returns a note on a chart that passes."""
    namespace = f"{chart.name}-release"
    release = [f"--namespace={namespace}", "--timeout=60s", chart.name]
    values = [value if value.startswith("--") else f"--set={value}" for value in chart.values]
    cluster.run(cluster.programs.helm, "install", *release, cluster.built.resolve(), "--create-namespace", *values)
    columns = "custom-columns=A:.webhooks[*].name,B:.spec.service.name,C:.spec.conversion.webhook.clientConfig"
    if set(cluster.kubectl("get", CALLERS, "--no-headers", "-o", columns).split()) == {"<none>"}:
        raise StepError("the chart has registered neither a webhook nor an aggregated API")

    cluster.eventually("the chart's pods", lambda: waiting_pods(cluster))
    waiting = waiting_pods(cluster)
    check_usable(cluster, "with-chart")

    cluster.run(cluster.programs.helm, "uninstall", *release)
    cluster.kubectl("delete", "namespace", namespace, "--timeout=60s")
    check_usable(cluster, "after-chart")
    return f"pods that wait for a Secret, with the remedy in an Event: {waiting}" if waiting else ""


def main() -> bool:
    parser = path_parser(__doc__, "kelson", "kubectl", "peers", "results")
    add_clones_argument(parser)
    parser.add_argument("--only", default="", help="pattern of the charts to run")
    options = parser.parse_args()
    charts = read_charts(options.only)
    if not is_isolated():
        options.results.mkdir(parents=True, exist_ok=True)
        for chart in charts:
            download(chart, options.results, options.clones)
        restart_isolated()

    programs = Programs(options.kelson, options.kubectl, options.peers / "helm", options.peers / "etcdctl")
    passed = 0
    for chart in charts:
        began = time.monotonic()
        with contextlib.ExitStack() as stack:
            cluster = DevCluster(programs, options.results / chart.name, options.results / "logs" / chart.name, stack)
            try:
                outcome = f"passed  {try_chart(chart, cluster)}"
                passed += 1
            except (StepError, subprocess.SubprocessError) as error:
                outcome = f"FAILED  {error}"
        print(f"{chart.name:20}{time.monotonic() - began:4.0f} s  {outcome}", flush=True)
    print(f"{passed} of {len(charts)} charts passed; logs are in {options.results / 'logs'}")
    report_totals(passed=passed, failed=len(charts) - passed)
    return 0 < passed == len(charts)


if __name__ == "__main__":
    sys.exit(not main())
