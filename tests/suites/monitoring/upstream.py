"""Reads kube-prometheus and etcd's mixin: their rules, their dashboards' queries, and their ServiceMonitors."""

import json
import re
import subprocess
from collections.abc import Iterator
from pathlib import Path
from typing import Any

ETCD_MODULE = "go.etcd.io/etcd/v3@v3.7.3"
RULE_FILES = ("kubernetesControlPlane", "kubePrometheus")
MONITORS = ("Apiserver", "KubeControllerManager", "KubeScheduler")
DASHBOARDS = ("apiserver.json", "controller-manager.json", "scheduler.json")
RBAC = (
    "serviceAccount",
    "clusterRole",
    "clusterRoleBinding",
    "roleSpecificNamespaces",
    "roleBindingSpecificNamespaces",
)
# A metric with its matchers.
SELECTOR = re.compile(r'[a-zA-Z_:][\w:]*\{(?:[^}"]|"(?:[^"\\]|\\.)*")*\}')


def download_mixin() -> Path:
    listing = subprocess.run(["go", "mod", "download", "-json", ETCD_MODULE], cwd="/", check=True, capture_output=True)
    return Path(json.loads(listing.stdout)["Dir"]) / "contrib/mixin"


def read_yaml(kubectl: Path, file: Path) -> Any:
    """Returns the only object of a manifest. kubectl needs no cluster for this."""
    command = [str(kubectl), "patch", "--local", "--type=merge", "--patch={}", "--output=json", f"--filename={file}"]
    return json.loads(subprocess.run(command, check=True, stdout=subprocess.PIPE).stdout)


def panel_queries(value: Any) -> Iterator[str]:
    """Yields the queries of a dashboard's panels and variables."""
    if isinstance(value, list):
        for item in value:
            yield from panel_queries(item)
    elif isinstance(value, dict):
        for key, item in value.items():
            if key == "expr":
                yield item
            elif key == "query" and (values := re.fullmatch(r"label_values\((.*), *\w+\)", str(item))):
                yield values[1]
            else:
                yield from panel_queries(item)


class Upstream:
    """`scratch` gets the link under which kube-prometheus imports the mixin."""

    def __init__(self, checkout: Path, mixin: Path, kubectl: Path, scratch: Path) -> None:
        self.manifests = checkout / "manifests"
        self.addon = checkout / "jsonnet/kube-prometheus/addons/static-etcd.libsonnet"
        self.kubectl = kubectl
        self.libraries = scratch
        link = scratch / "github.com/etcd-io/etcd/contrib/mixin"
        link.parent.mkdir(parents=True)
        link.symlink_to(mixin)
        self.groups: list[Any] = self.evaluate("addon.prometheusAlerts.groups")
        for name in RULE_FILES:
            self.groups += self.manifest(f"{name}-prometheusRule")["spec"]["groups"]

    def manifest(self, name: str) -> Any:
        return read_yaml(self.kubectl, self.manifests / f"{name}.yaml")

    def evaluate(self, expression: str) -> Any:
        """Evaluates Jsonnet in which `addon` is kube-prometheus' add-on for etcd, which includes the mixin."""
        program = f"local addon = import {json.dumps(str(self.addon))}; {expression}"
        command = ["jsonnet", "--jpath", str(self.libraries), "--exec", program]
        return json.loads(subprocess.run(command, check=True, stdout=subprocess.PIPE).stdout)

    def rbac_files(self) -> list[Path]:
        return [self.manifests / f"prometheus-{name}.yaml" for name in RBAC]

    def service_monitors(self) -> list[Any]:
        monitors = [self.manifest(f"kubernetesControlPlane-serviceMonitor{name}") for name in MONITORS]
        return [*monitors, self.evaluate("addon.prometheus.serviceMonitorEtcd")]

    def etcd_targets(self, addresses: list[str]) -> list[Any]:
        """Returns the add-on's Service and Endpoints for members outside of the cluster."""
        configured = f"(addon + {{values+:: {{etcd+: {{ips: {json.dumps(addresses)}}}}}}}).prometheus"
        objects: list[Any] = self.evaluate(f"[{configured}.serviceEtcd, {configured}.endpointsEtcd]")
        return objects

    def queries(self) -> list[str]:
        """Returns the queries of all rules and panels. A healthy cluster gives an alert's query no data, so each
        selector in them counts as a query, too."""
        found = [rule["expr"] for group in self.groups for rule in group["rules"]]
        for line in (self.manifests / "grafana-dashboardDefinitions.yaml").read_text().split("\n- apiVersion")[1:]:
            name, _, rest = line.partition("  data:\n")[2].partition(": |-\n")
            if name.strip() in DASHBOARDS:
                dashboard, _ = json.JSONDecoder().raw_decode(rest.lstrip())
                found += [query.replace("$cluster", "") for query in panel_queries(dashboard)]
        # This form of the mixin's dashboard needs no further library.
        dashboards = self.evaluate("(addon + {_config+:: {grafana7x: true}}).grafanaDashboards")
        found += [query.replace("$cluster", "etcd") for query in panel_queries(dashboards)]

        found = [query.replace("$instance", ".*").replace("$__rate_interval", "5m") for query in found]
        found = [" ".join(re.sub(r"#.*", "", query).split()) for query in found]
        return sorted({*found, *(selector for query in found for selector in SELECTOR.findall(query))})
