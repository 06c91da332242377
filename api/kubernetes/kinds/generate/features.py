"""Writes src/features/table.rs: the feature gates of Kubernetes, with their stages and dependencies."""

import re

import output
from upstream import MINORS, RELEASES, Release

HEAD = """\
//! The feature gates of Kubernetes. `make generate` writes this file.
//!
//! Each line has a gate's stages, as (first minor version, stage, default), the first version without the gate, and
//! the gates that it depends on, with the versions that check this.

use super::stage::DefaultValue::{LockedOff, LockedOn, Off, On};
use super::stage::Maturity::{Alpha, Beta, Deprecated, Stable};
use super::stage::{Stage, features};

features! {
"""

LIST = "k8s.io/kubernetes/test/compatibility_lifecycle/reference/versioned_feature_list.yaml"

# Minor version, maturity, default and lock.
Stage = tuple[str, str, bool, bool]


def stages(release: Release) -> dict[str, list[Stage]]:
    """The gates of the servers, and those of client-go, which every server has as well."""
    found: dict[str, list[Stage]] = {}
    listed = release.path(LIST).read_text()
    # A server stays compatible with the version before its own. So a stage that demands a version starts after it.
    demand = r'version: "1\.(\d+)"\s+minCompatibilityVersion: "1\.(\d+)"'
    listed = re.sub(demand, lambda both: f'version: "1.{max(int(both[1]), int(both[2]) + 1)}"', listed)
    spec = r'default: (\w+)\s+lockToDefault: (\w+)\s+preRelease: (\w+)\s+version: "1\.(\d+)"'
    for block in listed.split("- name: ")[1:]:
        specs = re.findall(spec, block)
        found[block.split()[0]] = [(minor, stage, on == "true", lock == "true") for on, lock, stage, minor in specs]
    spec = r'"1\.(\d+)"\), Default: (\w+), PreRelease: (\w+)(, LockToDefault: true)?'
    client = release.path("k8s.io/client-go/features/known_features.go").read_text()
    for name, block in re.findall(r"(?ms)^\t(\w+): \{$(.*?)^\t\},", client):
        found[name] = [(minor, stage, on == "true", lock != "") for minor, on, stage, lock in re.findall(spec, block)]
    # Before 1.35, client-go has only the present stage.
    for name, on, stage in re.findall(r"(?m)^\t(\w+): +\{Default: (\w+), PreRelease: (\w+)", client):
        found[name] = [(str(release.minor), stage, on == "true", False)]
    return found


def dependencies(release: Release) -> dict[str, list[str]]:
    source = release.path("k8s.io/kubernetes/pkg/features/kube_features.go").read_text()
    table = source.partition("var defaultKubernetesFeatureGateDependencies")[2].split("\n}\n")[0]
    rows = re.findall(r"(?m)^\t(?:\w+\.)?(\w+): +\{(.+?)\},", table)
    return {name: re.findall(r"(\w+)\)?(?:,|$)", needed) for name, needed in rows}


def history(lists: dict[int, list[Stage]]) -> str:
    """The stages of a gate, from its list in each release that has it.

    A release decides about itself. Before the first one, the gate has the stage which that one emulates.
    """
    changes: list[tuple[int, str]] = []
    for minor in range(MINORS[0], max(lists) + 1):
        own = lists[min(later for later in lists if later >= minor)]
        for _, stage, on, lock in [one for one in own if int(one[0]) <= minor][-1:]:
            state = f"{stage.replace('GA', 'Stable')}, {'Locked' if lock else ''}{'On' if on else 'Off'}"
            if not changes or changes[-1][1] != state:
                changes.append((minor, state))
    return ", ".join(f"({minor}, {state})" for minor, state in changes)


def write(path: str) -> None:
    gates: dict[str, dict[int, list[Stage]]] = {}
    needs: dict[str, dict[str, list[int]]] = {}
    for release in RELEASES:
        for name, listed in stages(release).items():
            gates.setdefault(name, {})[release.minor] = listed
        for name, others in dependencies(release).items():
            for other in others:
                needs.setdefault(name, {}).setdefault(other, []).append(release.minor)

    with output.replacing(path) as out:
        out.write(HEAD)
        for name, lists in sorted(gates.items()):
            out.write(f"    {name} [{history(lists)}]")
            if MINORS[-1] not in lists:
                out.write(f" removed {max(lists) + 1}")
            for other, minors in needs.get(name, {}).items():
                out.write(f"\n        needs({other}, {minors[0]}..={minors[-1]})")
            out.write(";\n")
        out.write("}\n")
