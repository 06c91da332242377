"""Writes src/resources.txt: names, scopes, verbs and subresources from the discovery documents of Kubernetes."""

import glob
import json
import re
from typing import Any

import output
import upstream
from facts import Facts

ALL_VERBS = ["create", "delete", "deletecollection", "get", "list", "patch", "update", "watch"]
# Resources of upstream whose kinds are in the schema only.
UNSERVED = {("v1", "bindings")}
# Beta versions of which discovery lacks resources, because only emulated releases serve them. `v1` describes these.
EMULATED = {"admissionregistration.k8s.io/v1beta1": "validatingadmissionpolic"}


def order(document: dict[str, Any]) -> tuple[str, int, int, int]:
    """The core group comes first, and the preferred version of a group before its others."""
    group, _, version = document["groupVersion"].rpartition("/")
    major, stage, minor = re.findall(r"v(\d+)([a-z]*)(\d*)", version)[0]
    return group, ["", "beta", "alpha"].index(stage), -int(major), -int(minor or 0)


def documents() -> list[dict[str, Any]]:
    found = []
    for path in glob.glob(f"{upstream.module('kubernetes')}/api/discovery/api*__v*.json"):
        with open(path) as text:
            found.append(json.load(text))
    by_version = {document["groupVersion"]: document["resources"] for document in found}
    for version, prefix in EMULATED.items():
        stable = by_version[version.removesuffix("beta1")]
        by_version[version] += [entry for entry in stable if entry["name"].startswith(prefix)]
    return sorted(found, key=order)


def block(version: str, entry: dict[str, Any], names: list[str]) -> str:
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
    return "\n  ".join(lines) + "\n"


def write(facts: Facts, path: str) -> list[str]:
    """Writes the resources whose kinds the facts name, and returns these kinds."""
    known = {(package.api_version, kind) for package, kinds in facts.kinds.items() for kind in kinds}
    blocks, served = [], []
    for document in documents():
        version, names = document["groupVersion"], [entry["name"] for entry in document["resources"]]
        for entry in document["resources"]:
            if (
                "/" not in entry["name"]
                and (version, entry["kind"]) in known
                and (version, entry["name"]) not in UNSERVED
            ):
                blocks.append(block(version, entry, names))
                served.append(entry["kind"])
    with output.replacing(path) as out:
        out.write("\n".join(blocks))
    return served
