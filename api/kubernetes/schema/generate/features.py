"""Writes src/features/table.rs: the feature gates of Kubernetes, with their stages and dependencies."""

import os
import re

import output
import upstream

HEAD = """\
//! The feature gates of Kubernetes. `make generate` writes this file.
//!
//! Each line has a gate's stages, as (first minor version, stage, default), and the gates that it depends on.

use super::stage::DefaultValue::{LockedOff, LockedOn, Off, On};
use super::stage::Maturity::{Alpha, Beta, Deprecated, Stable};
use super::stage::{Stage, features};

features! {
"""

# Minor version, maturity, default and lock.
Stage = tuple[str, str, bool, bool]


def read(module: str, path: str) -> str:
    with open(os.path.join(upstream.module(module), path)) as source:
        return source.read()


def stages() -> dict[str, list[Stage]]:
    """The gates of the servers, and those of client-go, which every server has as well."""
    found: dict[str, list[Stage]] = {}
    listed = read("kubernetes", "test/compatibility_lifecycle/reference/versioned_feature_list.yaml")
    spec = r'default: (\w+)\s+lockToDefault: (\w+)\s+preRelease: (\w+)\s+version: "1\.(\d+)"'
    for block in listed.split("- name: ")[1:]:
        specs = re.findall(spec, block)
        found[block.split()[0]] = [(minor, stage, on == "true", lock == "true") for on, lock, stage, minor in specs]
    spec = r'"1\.(\d+)"\), Default: (\w+), PreRelease: (\w+)(, LockToDefault: true)?'
    for name, block in re.findall(r"(?ms)^\t(\w+): \{$(.*?)^\t\},", read("client-go", "features/known_features.go")):
        found[name] = [(minor, stage, on == "true", lock != "") for minor, on, stage, lock in re.findall(spec, block)]
    return found


def dependencies() -> dict[str, list[str]]:
    source = read("kubernetes", "pkg/features/kube_features.go")
    table = source.split("var defaultKubernetesFeatureGateDependencies")[1].split("\n}\n")[0]
    rows = re.findall(r"(?m)^\t(?:\w+\.)?(\w+): +\{(.+?)\},", table)
    return {name: re.findall(r"(\w+)\)?(?:,|$)", needed) for name, needed in rows}


def write(path: str) -> None:
    needed = dependencies()
    with output.replacing(path) as out:
        out.write(HEAD)
        for name, all_stages in sorted(stages().items()):
            shown = ", ".join(
                f"({minor}, {stage.replace('GA', 'Stable')}, {'Locked' if lock else ''}{'On' if on else 'Off'})"
                for minor, stage, on, lock in all_stages
            )
            needs = f"\n        needs [{', '.join(needed[name])}]" if name in needed else ""
            out.write(f"    {name} [{shown}]{needs};\n")
        out.write("}\n")
