"""Runs the integration tests of Kubernetes and of apiextensions-apiserver on Kelson."""

import argparse
import os
import re
import sys
from collections.abc import Sequence
from pathlib import Path

from kubernetes.integration_sources import COMBINED, EXTENSIONS, KUBERNETES, folders, prepare, tests_in
from lib.checkout import KNOWN
from lib.go_modules import Workspace
from lib.go_tests import Batch, Package, Runner, argument_parser
from lib.outcomes import PASSED, SKIPPED, KnownFailures, rows
from lib.releases import UPSTREAM

# Most tests wait for polls and timers, so several share a core.
JOBS = 3 * len(os.sched_getaffinity(0))

# The tests look for a store at this port. All servers of a test share it, each with a prefix of its own.
# The last two lines of a log are the CPU times of the shell and of all other processes.
WITH_STORE = """
etcd --data-dir="$TMPDIR/store" --unsafe-no-fsync=true --listen-peer-urls=http://127.0.0.1:0 --log-level=error \\
  --listen-client-urls=http://127.0.0.1:2379 --advertise-client-urls=http://127.0.0.1:2379 &
until (: <>/dev/tcp/127.0.0.1/2379) 2>/dev/null; do kill -0 $! || exit; sleep 0.05; done
"$@" -test.skip="$KELSON_SKIP"
kill $! && wait
times
"""

# Tests start stores with flags of etcd 3.6, which have lost their prefix since.
CUSTOM_STORE = """#!/bin/bash
exec "$(dirname "$0")/store/etcd" "${@/#--experimental-/--}"
"""


class CombinedPackage(Package):
    """A package of Kubernetes. Its program is a link to the one that has all of them."""

    def build(self) -> None:
        combined = self.workspace.folder / "programs/combined"
        # Without optimization, the tests compile faster.
        command = ["test", "-c", "-vet=off", f"-gcflags={KUBERNETES}/test/integration/...=-N -l -dwarf=false"]
        self.workspace.build(command, f"{KUBERNETES}/{COMBINED}", combined)
        self.program.parent.mkdir(parents=True, exist_ok=True)
        if not self.program.exists():
            self.program.symlink_to(combined)

    def tests(self) -> list[str]:
        return tests_in(self.source)


class IntegrationRunner(Runner):
    def __init__(self, options: argparse.Namespace) -> None:
        super().__init__("integration", options)
        self.alpha = KnownFailures(KNOWN / "integration-alpha.txt")

    def counts(self, name: str) -> bool:
        return super().counts(name) and self.alpha.entry(name) is None

    def execute(self, package: Package, tests: Sequence[str], prefix: Sequence[str | Path]) -> dict[str, str]:
        """A test that passes without an API server has not tested Kelson, and counts as skipped. No subtest counts."""
        (test,) = tests
        outcome = super().execute(package, tests, prefix)[test]
        log = (self.folder / package.name / f"{test}.log").read_bytes()
        return {test: SKIPPED if outcome == PASSED and b"starting kube-apiserver " not in log else outcome}


def packages(workspace: Workspace) -> list[Package]:
    names = folders(workspace.source(KUBERNETES))
    found: list[Package] = [CombinedPackage(name, workspace, KUBERNETES, f"test/integration/{name}") for name in names]
    root = workspace.source(EXTENSIONS) / "test/integration"
    for folder in sorted({file.parent.relative_to(root) for file in root.rglob("*_test.go")}):
        found.append(Package(str("apiextensions" / folder), workspace, EXTENSIONS, str("test/integration" / folder)))
    return found


def left_out_cases(package: Package) -> str:
    """Returns the pattern for `-test.skip`, in which each level of a name has an expression of its own."""
    patterns = []
    for entry, _ in rows(KNOWN / "integration-cases.txt"):
        name, _, case = entry.partition(" ")
        if name == package.name:
            levels = [".*".join(map(re.escape, level.split("*"))) for level in case.split("/")]
            patterns.append("/".join(f"^{level}$" for level in levels))
    return "|".join(patterns)


def main() -> bool:
    options = argument_parser(__doc__, seconds=600, jobs=JOBS).parse_args()
    runner = IntegrationRunner(options)
    workspace = Workspace(options.results / "workspace", UPSTREAM)
    if options.real and not (options.real / "kube-controller-manager").exists():
        print(f"{options.real} has no kube-controller-manager: controllers run inside the tests")
        (runner.programs / "kube-controller-manager").unlink()
    (runner.programs / "store").mkdir(exist_ok=True)
    (runner.programs / "etcd").replace(runner.programs / "store/etcd")
    (runner.programs / "etcd").write_text(CUSTOM_STORE)
    (runner.programs / "etcd").chmod(0o755)
    prepare(workspace)

    needs_idle_machine = KnownFailures(KNOWN / "integration-serial.txt").entry
    parallel: list[Batch] = []
    serial: list[Batch] = []
    for package in packages(workspace):
        if re.search(options.packages, package.name):
            variables = [f"KELSON_PACKAGE={package.name}", f"KELSON_KEYS={options.results}/keys"]
            variables.append(f"KELSON_SKIP={left_out_cases(package)}")
            prefix = ["env", *variables, "bash", "-c", WITH_STORE, "bash"]
            for test in runner.pending(package):
                batches = serial if needs_idle_machine(f"{package.name} {test}") else parallel
                batches.append(Batch(package, [test], prefix))

    runner.run(parallel, options.jobs)
    runner.run(serial, jobs=1)
    return runner.judge()


if __name__ == "__main__":
    sys.exit(not main())
