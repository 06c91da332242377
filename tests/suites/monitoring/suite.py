"""Watches Kubernetes, Kelson's separate programs and three servers with kube-prometheus and etcd's mixin.

Each control plane gets the same workload, and a Prometheus of its own. A query that has data on Kubernetes must have
data on Kelson, no alert may be pending while all is well, and each fault must raise its alert.

The rules are unchanged, and no metric is faked. To avoid waiting for up to an hour, each alert also has a copy whose
`for` is 60 times shorter. A fault passes when that copy fires while the original is pending.
"""

import argparse
import base64
import contextlib
import itertools
import json
import os
import shutil
import subprocess
import sys
import tempfile
import threading
import time
from collections.abc import Callable, Iterator
from pathlib import Path
from typing import Any

from lib.arguments import absolute, enter_lab, path_parser
from lib.control_plane import is_isolated, link_programs, poll, running
from lib.outcomes import checked
from monitoring import prometheus
from monitoring.clusters import ADDRESSES, PORTS, RECORDER, Cluster, Programs, Servers
from monitoring.upstream import Upstream, download_mixin, read_yaml

SUBJECTS = ("kubernetes", "programs", "servers")
# It always fires, to prove that alerts work.
WATCHDOG = "Watchdog"
# Rules that build on each other need several evaluations, and the API server's own loops run every 30 s.
HEALTHY_SECONDS = 75
FAULT_SECONDS = 240
SMALL_QUOTA = 8 << 20
FILLER_BYTES = 128 << 10
# Go's runtime, and a series that exists only after an API server has failed a request to itself, as upstream's does
# at its start.
EXEMPT = ("go_goroutines", 'rest_client_requests_total{job="apiserver",code=~"5.."}')
STORE_PORT = 10281
CONFIG_MAPS = "/api/v1/namespaces/default/configmaps"
DEPLOYMENTS = "/apis/apps/v1/namespaces/default/deployments"


def work(cluster: Cluster, stop: threading.Event) -> None:
    """Uses all verbs, scales a Deployment, and probes the components as a kubelet does."""
    for round_number in itertools.count():
        item = f"{CONFIG_MAPS}/work"
        cluster.status("POST", CONFIG_MAPS, {"metadata": {"name": "work"}})
        cluster.status("PUT", item, {"metadata": {"name": "work"}, "data": {"round": str(round_number)}})
        for path in (item, CONFIG_MAPS, "/api/v1/nodes", f"{item}-absent", "/readyz"):
            cluster.status("GET", path)
        cluster.status("DELETE", item)
        cluster.status("PATCH", f"{DEPLOYMENTS}/work", {"spec": {"replicas": 1 + round_number % 2}})
        for port in PORTS.values():
            cluster.status("GET", "/healthz", port=port, token="")
        if stop.wait(3):
            return


@contextlib.contextmanager
def workload(cluster: Cluster) -> Iterator[None]:
    """The node has no kubelet, so pods are scheduled and never start."""
    status = {"allocatable": {"cpu": "8", "memory": "8Gi", "pods": "100"}}
    cluster.create({"apiVersion": "v1", "kind": "Node", "metadata": {"name": "node"}, "status": status})
    pod = {
        "containers": [{"name": "work", "image": "example.invalid/work"}],
        "tolerations": [{"operator": "Exists"}],
        "terminationGracePeriodSeconds": 0,
    }
    labels = {"app": "work"}
    spec = {"selector": {"matchLabels": labels}, "template": {"metadata": {"labels": labels}, "spec": pod}}
    cluster.create({"apiVersion": "apps/v1", "kind": "Deployment", "metadata": {"name": "work"}, "spec": spec})

    # One failed read before the first scrape gives the queries for errors a series, and no alert a rate.
    cluster.status("GET", f"{CONFIG_MAPS}?resourceVersion={1 << 40}&resourceVersionMatch=NotOlderThan")

    stop = threading.Event()
    worker = threading.Thread(target=work, args=(cluster, stop))
    worker.start()
    try:
        yield
    finally:
        stop.set()
        worker.join()


def scrape_configs(cluster: Cluster, upstream: Upstream) -> list[Any]:
    """Gives Prometheus the rights that the manifests give it, and returns its targets."""
    cluster.kubectl("create", "namespace", "monitoring")
    cluster.kubectl("create", "--validate=false", *(f"--filename={file}" for file in upstream.rbac_files()))
    token = cluster.kubectl("create", "token", "prometheus-k8s", "--namespace=monitoring").strip()
    data = cluster.data
    (data / "token").write_text(token)
    files = {"caFile": data / "ca.crt", "certFile": data / "scraper.crt", "keyFile": data / "scraper.key"}
    files["bearerTokenFile"] = data / "token"
    kubeconfig = cluster.kubeconfig("prometheus", {"token": token})
    monitors = upstream.service_monitors()
    return [config for monitor in monitors for config in prometheus.scrape_configs(monitor, kubeconfig, files)]


def holds_soon(condition: Callable[[], Any], seconds: float = FAULT_SECONDS) -> bool:
    deadline = time.monotonic() + seconds
    while not condition():
        if time.monotonic() > deadline:
            return False
        time.sleep(2)
    return True


class Watch:
    """The checks of one control plane. Those of Kubernetes show that the suite itself is right."""

    def __init__(self, subject: str, cluster: Cluster) -> None:
        self.subject = subject
        self.cluster = cluster
        self.results: list[bool] = []

    def check(self, what: str, holds: bool) -> None:
        self.results.append(checked(f"{self.subject}: {what}", holds))

    def check_targets(self) -> None:
        """Each component but etcd is scraped at /metrics and at /metrics/slis."""
        wanted = 3 * 2 * self.cluster.api_servers + len(ADDRESSES)

        def targets() -> list[Any]:
            found = prometheus.api("targets", state="active")["activeTargets"]
            return [target for target in found if target["scrapePool"].startswith("serviceMonitor/")]

        are_up = holds_soon(lambda: [target["health"] for target in targets()] == ["up"] * wanted, 120)
        for target in targets():
            if target["health"] != "up":
                print(f"  {target['scrapeUrl']}: {target['lastError']}")
        self.check(f"the ServiceMonitors find {len(targets())} of {wanted} targets, and all are up", are_up)

    def check_health(self) -> None:
        # The alerts for absent targets end with the next evaluation.
        time.sleep(2 * prometheus.INTERVAL_SECONDS)
        start = time.time()
        time.sleep(HEALTHY_SECONDS)
        alerts = prometheus.alerts_since(start)
        self.check(f"of all alerts only the watchdog is pending or firing {sorted(alerts)}", alerts == {WATCHDOG})
        failed = prometheus.failed_rules()
        self.check(f"all rules can be evaluated {failed or ''}", not failed)

    def check_queries(self, on_kubernetes: list[str]) -> None:
        wanted = [query for query in on_kubernetes if not any(part in query for part in EXEMPT)]
        missing = [query for query in wanted if not prometheus.has_data(query)]
        for query in missing:
            print(f"  no data: {query}")
        what = f"{len(wanted) - len(missing)} of {len(wanted)} queries with data on Kubernetes have data"
        self.check(what, bool(wanted) and not missing)

    @contextlib.contextmanager
    def fault(self, what: str, *alerts: str) -> Iterator[None]:
        """The alerts must be absent before the block, and fire after it."""
        before = prometheus.alert_names("ALERTS")
        yield
        have_fired = holds_soon(lambda: all(map(prometheus.is_firing, alerts)))
        others = sorted(prometheus.alert_names("ALERTS") - before - set(alerts))
        print(f"  other new alerts: {', '.join(others) or 'none'}")
        self.check(f"{what} raises {', '.join(alerts)}", have_fired and before.isdisjoint(alerts))

    def slow_down_disk(self) -> None:
        """strace delays the system calls with which the last member syncs its log."""
        calls = "fsync,fdatasync,pwritev2"
        command = ["strace", "-f", "-o", os.devnull, f"--trace={calls}", f"--inject={calls}:delay_exit=700ms"]
        with contextlib.ExitStack() as stack, self.fault("a slow disk", "etcdHighFsyncDurations"):
            traced = [*command, f"--attach={self.cluster.members[-1].pid}"]
            stack.enter_context(running(traced, self.cluster.logs / "strace.log"))

    def lose_member(self, *alerts: str) -> None:
        with self.fault("a lost member", "etcdMembersDown", *alerts):
            self.cluster.members[-1].kill()

    def fill_quota(self, cluster: Programs) -> None:
        """The members get a small quota only now, because the workload's growth would be an alert of its own."""
        cluster.start_members(f"--quota-backend-bytes={SMALL_QUOTA}")
        poll(lambda: cluster.status("GET", "/readyz") == 200, "the store")
        with self.fault("a full quota", "etcdDatabaseQuotaLowSpace"):
            for _ in range(2 * SMALL_QUOTA // FILLER_BYTES):
                content = {"random": base64.b64encode(os.urandom(FILLER_BYTES)).decode()}
                filler = {"metadata": {"generateName": "filler-"}, "binaryData": content}
                # Other failures are temporary.
                if cluster.status("POST", CONFIG_MAPS, filler) == 500:
                    break

    def check_access(self) -> None:
        """Upstream's programs answer in the same way."""
        cluster = self.cluster
        unprivileged = cluster.kubectl("create", "token", "default").strip()
        tokens = ["", "wrong", unprivileged, (cluster.data / "token").read_text()]
        ports = [*PORTS.values(), *([STORE_PORT] if isinstance(cluster, Servers) else [])]
        found = [[cluster.status("GET", "/metrics", port=port, token=token) for token in tokens] for port in ports]
        self.check(f"only Prometheus' token reads metrics {found}", found == [[403, 401, 403, 200]] * len(ports))


def watch_programs(watch: Watch, cluster: Programs, has_recorder: bool) -> None:
    with contextlib.ExitStack() as stack:
        if has_recorder:
            # The backup becomes stale during the other faults.
            stack.enter_context(watch.fault("a stale backup", "KelsonContinuousBackupStale", "KelsonRecorderUnhealthy"))
            cluster.break_backups()
        watch.slow_down_disk()
        watch.lose_member()
    watch.fill_quota(cluster)


def watch_servers(watch: Watch, cluster: Servers) -> None:
    with watch.fault("a stale backup", "KelsonBackupStale", "KelsonServerTaskFailing"):
        cluster.break_backups()
        watch.slow_down_disk()
        watch.lose_member("KubeControllerManagerInstanceUnreachable", "KubeSchedulerInstanceUnreachable")
    cluster.remove_last()
    watch.check("a removed server is no target", holds_soon(lambda: not prometheus.query("up == 0")))


def own_rules(arguments: argparse.Namespace) -> tuple[list[Any], bool]:
    """Returns the groups of `kelson alerts`, and whether they pass their unit tests."""
    for form in ("prometheus", "operator"):
        rules = subprocess.run([arguments.kelson, "alerts", f"--format={form}"], check=True, stdout=subprocess.PIPE)
        (arguments.results / f"{form}-rules.yaml").write_bytes(rules.stdout)
    tests = shutil.copy(Path(__file__).with_name("alerts_test.yaml"), arguments.results)
    passes = checked("promtool test rules", subprocess.run(["promtool", "test", "rules", tests]).returncode == 0)
    return read_yaml(arguments.kubectl, arguments.results / "operator-rules.yaml")["spec"]["groups"], passes


def run(subject: str, arguments: argparse.Namespace, upstream: Upstream, own_groups: list[Any]) -> list[bool]:
    logs = arguments.results / subject
    shutil.rmtree(logs, ignore_errors=True)
    logs.mkdir(parents=True)
    baseline = arguments.results / "queries-with-data.json"
    # The data is in memory, because a slow disk of this machine would be a fault.
    with tempfile.TemporaryDirectory(dir="/dev/shm") as data, contextlib.ExitStack() as stack:
        cluster: Programs | Servers
        extra_scrapes = []
        if subject == "servers":
            cluster = Servers(arguments.kubectl, Path(data), logs, stack)
            cluster.run(arguments.kelson)
        else:
            cluster = Programs(arguments.kubectl, Path(data), logs, stack)
            real = arguments.programs if subject == "kubernetes" else None
            cluster.run(link_programs(Path(data) / "bin", arguments.kelson, real), upstream)
            if subject == "programs":
                cluster.record(arguments.kelson)
                extra_scrapes.append({"job_name": "recorder", "static_configs": [{"targets": [RECORDER]}]})
        scrapes = scrape_configs(cluster, upstream) + extra_scrapes
        stack.enter_context(workload(cluster))
        stack.enter_context(prometheus.prometheus(scrapes, upstream.groups + own_groups, Path(data), logs))

        watch = Watch(subject, cluster)
        watch.check_targets()
        watch.check_health()
        if subject == "kubernetes":
            queries = upstream.queries()
            with_data = [query for query in queries if prometheus.has_data(query)]
            baseline.write_text(json.dumps(with_data, indent=1))
            print(f"  {len(with_data)} of {len(queries)} queries have data")
        else:
            watch.check_queries(json.loads(baseline.read_text()))
        watch.check_access()
        if isinstance(cluster, Servers):
            watch_servers(watch, cluster)
        else:
            watch_programs(watch, cluster, has_recorder=subject == "programs")
        return watch.results


def main() -> None:
    parser = path_parser(__doc__, "kelson")
    parser.add_argument("checkout", type=absolute, help="of prometheus-operator/kube-prometheus")
    parser.add_argument("programs", type=absolute, help="the folder with etcd and Kubernetes' programs")
    parser.add_argument("results", type=absolute, help="the folder for logs, and for the queries that have data")
    parser.add_argument("--kubectl", type=absolute, default=shutil.which("kubectl"))
    parser.add_argument("--only", choices=SUBJECTS, action="append", help="compares with an earlier run of Kubernetes")
    arguments = parser.parse_args()
    if not (arguments.programs / "etcd").exists():
        sys.exit(f"{arguments.programs} has no etcd")
    if not is_isolated():
        os.environ["ETCD_MIXIN"] = str(download_mixin())
    arguments.results.mkdir(parents=True, exist_ok=True)
    enter_lab(arguments.results)
    for address in ADDRESSES[1:]:
        subprocess.run(["ip", "address", "add", f"{address}/32", "dev", "lo"], check=True)

    own_groups, passes = own_rules(arguments)
    results = [passes]
    with tempfile.TemporaryDirectory() as scratch:
        upstream = Upstream(arguments.checkout, Path(os.environ["ETCD_MIXIN"]), arguments.kubectl, Path(scratch))
        for subject in arguments.only or SUBJECTS:
            results += run(subject, arguments, upstream, own_groups)
    print(f"{sum(results)} of {len(results)} checks passed")
    sys.exit(0 if all(results) else 1)


if __name__ == "__main__":
    main()
