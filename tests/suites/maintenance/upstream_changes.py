"""Lists the changes between two releases of Kubernetes or etcd in the packages that Kelson replaces.

Tests, generated plumbing and changes of comments or spacing are left out. Sources come from Go's module proxy.
"""

import argparse
import dataclasses
import difflib
import json
import os
import re
import subprocess
import sys
import tempfile
import tomllib
from collections.abc import Callable, Iterator
from pathlib import Path

TABLE = Path(__file__).with_name("packages.toml")
# By the major version of a release.
PROJECTS = {"1": "kubernetes", "3": "etcd"}
RELEASE = re.compile(r"v?([13]\.\d+\.\d+(-(alpha|beta|rc)\.\d+)?)")
WITHOUT_BEHAVIOR = re.compile(
    r"_test\.go$|\.pb(\.gw)?\.go$|zz_generated\.(deepcopy|model_name|openapi)|types_swagger_doc_generated"
    r"|(^|/)(\w*testing|testdata|testutil|tests?|fake|fuzzer|examples?)/"
)


class Unavailable(Exception):
    """The proxy does not deliver a module."""


# Returns the folder of a module, which is given as PATH@VERSION.
Download = Callable[[str], Path]


@dataclasses.dataclass(frozen=True)
class Project:
    """A section of the table, whose header explains the fields."""

    reviewed: str
    modules: list[str]
    requirer: str
    libraries: list[str]
    packages: dict[str, list[str]]

    def ours(self, package: str) -> list[str]:
        entries = [entry for entry in self.packages if f"{package}/".startswith(f"{entry}/")]
        return self.packages[max(entries, key=len)]

    def module_of(self, package: str) -> str:
        modules = [module for module in self.modules + self.libraries if f"{package}/".startswith(f"{module}/")]
        return max(modules, key=len)

    def locate(self, module: str, release: str, download: Download) -> str:
        """Returns PATH@VERSION of a module in a release."""
        if module in self.libraries:
            for requirer in (self.requirer, self.modules[0]):
                requirements = (download(self.locate(requirer, release, download)) / "go.mod").read_text()
                if found := re.search(rf"^\s*({re.escape(module)}(?:/v\d+)?) (v\S+)", requirements, re.MULTILINE):
                    return f"{found[1]}@{found[2]}"
            raise Unavailable(f"{release} does not require {module}")
        if release.startswith("3."):
            return f"{module}/v3@v{release}"
        return f"{module}@v{release if module == 'k8s.io/kubernetes' else '0' + release[1:]}"


@dataclasses.dataclass(frozen=True)
class Change:
    package: str
    file: str
    added: int
    removed: int
    diff: str


def read_table() -> dict[str, Project]:
    return {name: Project(**section) for name, section in tomllib.loads(TABLE.read_text()).items()}


def proxies_only(setting: str) -> str:
    """Removes `direct` from a value of GOPROXY, with which Go would clone a module's repository."""
    return ",".join(proxy for proxy in re.split("[,|]", setting.strip()) if proxy != "direct") or "off"


def from_proxy(module: str) -> Path:
    setting = subprocess.check_output(["go", "env", "GOPROXY"], text=True)
    environment = os.environ | {"GOPROXY": proxies_only(setting), "GONOPROXY": "none", "GOTOOLCHAIN": "local"}
    # Outside of any module, so that no go.mod is read or changed.
    with tempfile.TemporaryDirectory() as empty:
        command = ["go", "mod", "download", "-json", module]
        done = subprocess.run(command, cwd=empty, env=environment, capture_output=True, text=True)
    answer = json.loads(done.stdout or "{}")
    if done.returncode:
        raise Unavailable(answer.get("Error") or done.stderr.strip())
    return Path(answer["Dir"])


def code(lines: list[str]) -> list[str]:
    """Drops empty lines, spacing, and line comments that cannot be inside a string. Tags such as `+listType` stay."""
    plain = (" ".join(re.sub(r"""^([^"`]*?)//(?! ?\+).*""", r"\1", line).split()) for line in lines)
    return [line for line in plain if line]


def compare(project: Project, module: str, old: Path, new: Path) -> Iterator[Change]:
    names = {file.relative_to(folder) for folder in (old, new) for file in folder.rglob("*.go")}
    for name in sorted(names, key=lambda name: (name.parent, name.name)):
        package = (module / name.parent).as_posix()
        if WITHOUT_BEHAVIOR.search(name.as_posix()) or not project.ours(package):
            continue
        before, after = (
            file.read_text(errors="replace").splitlines() if file.is_file() else [] for file in (old / name, new / name)
        )
        if before == after:
            continue
        marks = [line[0] for line in difflib.unified_diff(code(before), code(after), n=0)][2:]
        if marks:
            path = f"{package}/{name.name}"
            diff = "\n".join(difflib.unified_diff(before, after, path, path, lineterm=""))
            yield Change(package, name.name, marks.count("+"), marks.count("-"), diff)


def stale_entries(project: Project, module: str, folder: Path) -> list[str]:
    """Returns the table's packages in a module that its folder lacks."""
    entries = [entry for entry in project.packages if project.module_of(entry) == module]
    return [entry for entry in entries if not (folder / Path(entry).relative_to(module)).is_dir()]


def report(project: Project, first: str, last: str, shows_diff: bool, download: Download) -> list[str]:
    """Prints the changes. Returns what makes the list incomplete."""
    gaps = []
    files = 0
    for module in project.modules + project.libraries:
        try:
            old, new = (download(project.locate(module, release, download)) for release in (first, last))
        except Unavailable as error:
            gaps.append(f"{module} was not compared: {error}")
            continue
        # An older release lacks packages that were added later.
        if numbers(last)[:2] >= numbers(project.reviewed)[:2]:
            gaps += [f"{last} lacks {entry}: correct {TABLE.name}" for entry in stale_entries(project, module, new)]
        package = ""
        for change in compare(project, module, old, new) if old != new else []:
            if change.package != package:
                package = change.package
                print(f"{package} -> {', '.join(project.ours(package))}")
            print(f"    {change.file} +{change.added} -{change.removed}")
            if shows_diff:
                print(change.diff)
            files += 1
    print(f"{files} files changed from {first} to {last}")
    return gaps


def numbers(release: str) -> list[int]:
    return [int(part) for part in release.partition("-")[0].split(".")]


def parse_release(text: str) -> str:
    if not (found := RELEASE.fullmatch(text)):
        raise argparse.ArgumentTypeError(f"{text!r} is not a release such as 1.37.3 (Kubernetes) or 3.7.3 (etcd)")
    return found[1]


def main() -> None:
    parser = argparse.ArgumentParser(description=__doc__)
    parser.add_argument("--from", dest="first", type=parse_release, help="by default the last reviewed release")
    parser.add_argument("--to", dest="last", type=parse_release, required=True)
    parser.add_argument("--diff", action="store_true", help="also print the changed lines")
    arguments = parser.parse_args()
    project = read_table()[PROJECTS[arguments.last[0]]]
    first = arguments.first or project.reviewed
    if first[0] != arguments.last[0]:
        parser.error("both releases must be of Kubernetes, or both of etcd")
    if numbers(arguments.last) < numbers(first):
        parser.error(f"{arguments.last} is older than {first}: name an earlier release with --from, or FROM for make")
    if gaps := report(project, first, arguments.last, arguments.diff, from_proxy):
        sys.exit("\n".join(["The list is incomplete.", *gaps]))


if __name__ == "__main__":
    main()
