"""Writes src/resources.txt: names, scopes, verbs and subresources from the discovery documents of Kubernetes."""

import json
import re
from typing import Any

import output
import upstream
import versions
from facts import Facts

ALL_VERBS = ["create", "delete", "deletecollection", "get", "list", "patch", "update", "watch"]
# Resources of upstream whose kinds are in the schema only.
UNSERVED = {("v1", "bindings")}


def order(api_version: str) -> tuple[str, int, int, int]:
    """The core group comes first, and the preferred version of a group before its others."""
    group, _, version = api_version.rpartition("/")
    major, stage, minor = re.findall(r"v(\d+)([a-z]*)(\d*)", version)[0]
    return group, ["", "beta", "alpha"].index(stage), -int(major), -int(minor or 0)


def block(version: str, entry: dict[str, Any], names: list[str]) -> list[str]:
    """The lines of a resource. `names`: the resources and subresources of its version."""
    lines = [f"resource {version} {entry['name']} {entry['kind']}"]
    for key, field in (("short", "shortNames"), ("categories", "categories")):
        if entry.get(field):
            lines.append(f"{key} {' '.join(entry[field])}")
    if not entry["namespaced"]:
        lines.append("cluster")
    if sorted(entry["verbs"]) != ALL_VERBS:
        lines.append("verbs " + " ".join(sorted(entry["verbs"])))
    below = sorted(
        name.split("/")[1] for name in names if name.startswith(entry["name"] + "/") and name.count("/") == 1
    )
    if below:
        lines.append("subresources " + " ".join(below))
    if "storageVersionHash" in entry:
        lines.append(f"hash {entry['storageVersionHash']}")
    return [lines[0], *(f"  {line}" for line in lines[1:])]


def write(facts: Facts, path: str) -> list[str]:
    """Writes the resources whose kinds the facts name, and returns these kinds."""
    known = {(package.api_version, kind) for package, kinds in facts.kinds.items() for kind in kinds}
    # The lines of each resource in each release, by API version, plural name and kind.
    blocks: dict[tuple[str, str, str], dict[int, list[str]]] = {}
    for release in upstream.RELEASES:
        for file in release.path("k8s.io/kubernetes/api/discovery").glob("api*__v*.json"):
            document = json.loads(file.read_text())
            version = document["groupVersion"]
            entries = {one["name"]: one for one in document["resources"] if (version, one["name"]) not in UNSERVED}
            for name, entry in entries.items():
                if "/" not in name and (version, entry["kind"]) in known:
                    lines = block(version, entry, list(entries))
                    blocks.setdefault((version, name, entry["kind"]), {})[release.minor] = lines
    ordered = sorted(blocks, key=lambda key: (order(key[0]), key[1]))
    with output.replacing(path) as out:
        out.write("\n".join(versions.join(blocks[key]) for key in ordered))
    return [kind for _, _, kind in ordered]
