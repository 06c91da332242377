"""Writes the default roles and bindings of each release with its default feature gates, for kelson-kube."""

from typing import Any

import output
import upstream
import versions
import yaml

Json = dict[str, Any]

DATA = "k8s.io/kubernetes/plugin/pkg/auth/authorizer/rbac/bootstrappolicy/testdata"
FILES = [
    "cluster-roles",
    "controller-roles",
    "cluster-role-bindings",
    "controller-role-bindings",
    "namespace-roles",
    "namespace-role-bindings",
]


def words(items: list[str]) -> str:
    assert all(" " not in item and "," not in item for item in items), items
    return ",".join(item or "core" for item in items)


def rule(rule: Json) -> str:
    if rule.get("nonResourceURLs"):
        return f"path {words(rule['verbs'])} {words(rule['nonResourceURLs'])}"
    parts = [rule["verbs"], rule["apiGroups"], rule["resources"], rule.get("resourceNames")]
    return " ".join(["allow", *(words(part) for part in parts if part)])


def subject(subject: Json) -> str:
    if subject["kind"] == "ServiceAccount":
        return f"account {subject['namespace']}/{subject['name']}"
    return f"{subject['kind'].lower()} {subject['name']}"


def block(item: Json) -> list[str]:
    metadata, kind = item["metadata"], item["kind"]
    head = (
        f"{kind} {metadata['namespace']}/{metadata['name']}"
        if "namespace" in metadata
        else f"{kind} {metadata['name']}"
    )
    if "roleRef" in item:
        head += f" {item['roleRef']['kind']} {item['roleRef']['name']}"
    lines = [f"label {key}" for key in metadata["labels"] if key != "kubernetes.io/bootstrapping"]
    for selector in (item.get("aggregationRule") or {}).get("clusterRoleSelectors", []):
        lines += [f"aggregate {key}" for key in selector["matchLabels"]]
    lines += [rule(one) for one in item.get("rules") or []] + [subject(one) for one in item.get("subjects") or []]
    return [head, *(f"  {line}" for line in lines)]


def write(path: str) -> None:
    loader = getattr(yaml, "CSafeLoader", yaml.SafeLoader)
    # The lines of each object in each version, by its first line.
    objects: dict[str, dict[int, list[str]]] = {}
    for name in FILES:
        for release in upstream.RELEASES:
            for lines in map(block, yaml.load(release.path(f"{DATA}/{name}.yaml").read_text(), loader)["items"]):
                objects.setdefault(lines[0], {})[release.minor] = lines
    with output.replacing(path) as out:
        out.write("\n".join(map(versions.join, objects.values())))
