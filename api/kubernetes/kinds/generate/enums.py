"""Writes the values of the fields that Kubernetes' OpenAPI documents describe as enums, for kelson-kube."""

import re

import output
import versions
from facts import Facts
from upstream import RELEASES, Release


def read(facts: Facts, release: Release) -> list[str]:
    """A line has the OpenAPI name of a string type, and its constants with commas between them."""
    lines = []
    for package in facts.kinds:
        text = "".join(path.read_text() for path in sorted(release.path(package.import_path).glob("*types*.go")))
        constants = re.findall(r'^(?:\t|const )\w+ +(\w+) *= *"([^",]*)"', text, re.M)
        for name in re.findall(r"^// \+(?:k8s:)?enum\n(?://.*\n)*type (\w+) string", text, re.M):
            if values := {value for of, value in constants if of == name}:
                lines.append(f"{package.openapi_prefix}.{name} {','.join(sorted(values))}")
    return sorted(lines)


def write(facts: Facts, path: str) -> None:
    with output.replacing(path) as out:
        out.write(versions.join({release.minor: read(facts, release) for release in RELEASES}))
