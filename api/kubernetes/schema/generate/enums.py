"""Writes the values of the fields that Kubernetes' OpenAPI documents describe as enums, for kelson-kube."""

import glob
import os
import re

import output
import upstream
from facts import Facts


def write(facts: Facts, path: str) -> None:
    """A line has the OpenAPI name of a string type, and its constants with commas between them."""
    lines = []
    for package in facts.kinds:
        text = ""
        for name in sorted(glob.glob(os.path.join(upstream.directory(package.import_path), "*types*.go"))):
            with open(name) as source:
                text += source.read()
        for name in re.findall(r"^// \+(?:k8s:)?enum\n(?://.*\n)*type (\w+) string", text, re.M):
            values = set(re.findall(rf'^\s*(?:const )?\w+\s+{name}\s*=\s*"([^",]*)"', text, re.M))
            if values:
                lines.append(f"{package.openapi_prefix}.{name} {','.join(sorted(values))}")
    with output.replacing(path) as out:
        out.writelines(line + "\n" for line in sorted(lines))
