"""A Prometheus that is configured as the Prometheus Operator would configure it."""

import contextlib
import json
import re
import time
import urllib.parse
import urllib.request
from collections.abc import Iterator
from pathlib import Path
from typing import Any

from lib.control_plane import answers, poll, running

URL = "http://127.0.0.1:9090"
# Of scrapes and evaluations, in place of 30 s and more.
INTERVAL_SECONDS = 5
# Each alert has a copy with this label, whose `for` is divided by SPEED_UP.
COPY_LABEL = "shortened"
SPEED_UP = 60
SECONDS = {"s": 1, "m": 60, "h": 3600}
TLS_FILES = {"caFile": "ca_file", "certFile": "cert_file", "keyFile": "key_file"}


def label_name(name: str) -> str:
    return re.sub(r"\W", "_", name)


def scrape_configs(monitor: Any, kubeconfig: Path, files: dict[str, Path]) -> Iterator[dict[str, Any]]:
    """Translates a ServiceMonitor. `files` replaces the files of Prometheus' pod, by the field that names them."""
    spec = monitor["spec"]
    namespaces = spec.get("namespaceSelector", {}).get("matchNames", [monitor["metadata"]["namespace"]])
    service_label = "__meta_kubernetes_service_label_"
    for position, endpoint in enumerate(spec["endpoints"]):
        wanted = {service_label + label_name(name): value for name, value in spec["selector"]["matchLabels"].items()}
        wanted["__meta_kubernetes_endpointslice_port_name"] = endpoint["port"]
        copied = {
            "namespace": "__meta_kubernetes_namespace",
            "service": "__meta_kubernetes_service_name",
            "job": service_label + label_name(spec["jobLabel"]),
            "endpoint": "__meta_kubernetes_endpointslice_port_name",
        }
        relabelings: list[Any] = [{"action": "keep", "source_labels": [n], "regex": v} for n, v in wanted.items()]
        relabelings += [{"source_labels": [source], "target_label": target} for target, source in copied.items()]

        given = endpoint["tlsConfig"]
        tls: dict[str, Any] = {field: str(files[name]) for name, field in TLS_FILES.items() if name in given}
        tls |= {"server_name": given.get("serverName", ""), "insecure_skip_verify": "insecureSkipVerify" in given}
        discovery = {"role": "endpointslice", "kubeconfig_file": str(kubeconfig), "namespaces": {"names": namespaces}}
        config = {
            "job_name": f"serviceMonitor/{monitor['metadata']['name']}/{position}",
            "kubernetes_sd_configs": [discovery],
            "scheme": endpoint["scheme"],
            "metrics_path": endpoint.get("path", "/metrics"),
            "tls_config": tls,
            "relabel_configs": relabelings,
            "metric_relabel_configs": [
                {"action": rule["action"], "regex": rule["regex"], "source_labels": rule["sourceLabels"]}
                for rule in endpoint.get("metricRelabelings", [])
            ],
        }
        if "bearerTokenFile" in endpoint:
            config["authorization"] = {"credentials_file": str(files["bearerTokenFile"])}
        yield config


def shortened(rule: Any) -> Any:
    wait = rule.get("for", "0s")
    seconds = int(wait[:-1]) * SECONDS[wait[-1]] // SPEED_UP
    return rule | {"for": f"{seconds}s", "labels": rule["labels"] | {COPY_LABEL: "true"}}


def rule_file(groups: list[Any]) -> dict[str, Any]:
    """Returns the unchanged rules, and the copies of the alerts. All groups get the same interval."""
    originals = [{"name": group["name"], "rules": group["rules"]} for group in groups]
    copies = [shortened(rule) for group in groups for rule in group["rules"] if "alert" in rule]
    return {"groups": [*originals, {"name": COPY_LABEL, "rules": copies}]}


@contextlib.contextmanager
def prometheus(scrapes: list[Any], groups: list[Any], data: Path, logs: Path) -> Iterator[None]:
    (data / "rules.json").write_text(json.dumps(rule_file(groups)))
    interval = f"{INTERVAL_SECONDS}s"
    config = {
        "global": {"scrape_interval": interval, "scrape_timeout": interval, "evaluation_interval": interval},
        "rule_files": [str(data / "rules.json")],
        "scrape_configs": scrapes,
    }
    (logs / "prometheus.json").write_text(json.dumps(config, indent=1))
    command = ["prometheus", f"--config.file={logs}/prometheus.json", f"--storage.tsdb.path={data}/prometheus"]
    with running([*command, f"--web.listen-address={URL.removeprefix('http://')}"], logs / "prometheus.log"):
        poll(lambda: answers(f"{URL}/-/ready"), f"Prometheus; see {logs}/prometheus.log", 60)
        yield


def api(path: str, **parameters: str) -> Any:
    opener = urllib.request.build_opener(urllib.request.ProxyHandler({}))
    with opener.open(f"{URL}/api/v1/{path}?{urllib.parse.urlencode(parameters)}", timeout=60) as response:
        return json.load(response)["data"]


def query(expression: str) -> list[Any]:
    series: list[Any] = api("query", query=expression)["result"]
    return series


def has_data(expression: str) -> bool:
    """A quantile of no observations is NaN, which a panel does not show."""
    return any(series["value"][1] != "NaN" for series in query(expression))


def alert_names(selector: str) -> set[str]:
    return {series["metric"]["alertname"] for series in query(selector)}


def alerts_since(start: float) -> set[str]:
    """Returns the alerts that were pending or firing at any evaluation since then."""
    return alert_names(f"max_over_time(ALERTS[{int(time.time() - start)}s])")


def is_firing(alert: str) -> bool:
    """Whether the copy fires, and the original is at least waiting for the end of its `for`."""
    copy = query(f'ALERTS{{alertname="{alert}",alertstate="firing",{COPY_LABEL}="true"}}')
    return bool(copy and query(f'ALERTS{{alertname="{alert}",{COPY_LABEL}=""}}'))


def failed_rules() -> list[str]:
    rules = [rule for group in api("rules")["groups"] for rule in group["rules"]]
    return [f"{rule['name']}: {rule.get('lastError')}" for rule in rules if rule["health"] != "ok"]
