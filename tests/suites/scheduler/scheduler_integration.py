"""Runs Kubernetes' integration tests of the scheduler, volumes and devices, with Kelson's programs or Kubernetes'."""

import argparse
import re
import shlex
import sys
from collections import Counter
from collections.abc import Sequence
from concurrent.futures import ThreadPoolExecutor, as_completed
from pathlib import Path

from kubernetes.integration import JOBS, WITH_STORE, CombinedPackage
from kubernetes.integration_sources import KUBERNETES
from lib.checkout import KNOWN
from lib.control_plane import link_programs
from lib.go_modules import Workspace
from lib.go_tests import Package, Runner, argument_parser
from lib.outcomes import FAILED, PASSED, SKIPPED, KnownFailures
from lib.releases import UPSTREAM
from scheduler.scheduler_sources import packages, prepare

# Kelson's API server starts much faster. Upstream's serves the alpha APIs that Kelson lacks.
API_SERVER = """#!/bin/sh
case "$*" in
  {alpha}) exec {upstream} "$@" ;;
esac
exec {kelson} "$@"
"""
ALPHA_GATES = ["TaintTolerationComparisonOperators"]
# The tests of these gates run only with kube-scheduler.
REFERENCE_GATES = [
    "CompositePodGroup",
    "DRADeviceCompatibilityGroups",
    "DRAResourcePoolStatus",
    "InPlacePodVerticalScalingSchedulerPreemption",
]
# The parallel cases of dra mostly wait. By default only one would run on each core.
DEVICE_TEST_THREADS = 16


def leaves(outcomes: dict[str, str]) -> dict[str, str]:
    """Leaves out each test that has subtests, unless it failed without a failure of theirs."""

    def follows_from_subtests(test: str) -> bool:
        below = {outcome for name, outcome in outcomes.items() if name.startswith(f"{test}/")}
        return FAILED in below if outcomes[test] == FAILED else bool(below)

    return {test: outcome for test, outcome in outcomes.items() if not follows_from_subtests(test)}


class SchedulerRunner(Runner):
    """Both schedulers run against the same API servers. A test that is left out counts as skipped."""

    def __init__(self, options: argparse.Namespace) -> None:
        super().__init__("scheduler", options)
        lists = ["scheduler-real.txt"] if options.real else ["scheduler-real.txt", "scheduler-alpha.txt"]
        self.left_out = KnownFailures(*(KNOWN / name for name in lists))
        server = link_programs(self.programs / "server", options.server or options.kelson)
        (self.programs / "etcd").unlink()
        (self.programs / "etcd").symlink_to(server / "etcd")
        script = self.programs / "kube-apiserver"
        upstream = shlex.quote(str(options.peers.resolve() / script.name))
        kelson = shlex.quote(str(server / script.name))
        alpha = " | ".join(f"*{gate}=true*" for gate in ALPHA_GATES + (REFERENCE_GATES if options.real else []))
        script.unlink()
        script.write_text(API_SERVER.format(alpha=alpha, upstream=upstream, kelson=kelson))
        script.chmod(0o755)

    def run_test(self, package: Package, test: str) -> dict[str, str]:
        """Returns the outcomes of a top-level test and of its subtests."""
        if self.left_out.entry(f"{package.name} {test}"):
            return {f"{package.name} {test}": SKIPPED}
        pattern = "|".join(one.pattern for one in self.left_out.patterns.values())
        variables = [f"KELSON_PACKAGE={package.name}", f"KELSON_KEYS={self.options.results}/keys"]
        if package.name.startswith("dra/"):
            variables.append(f"GOMAXPROCS={DEVICE_TEST_THREADS}")
        prefix = ["env", *variables, f"KELSON_LEFT_OUT={pattern}", "bash", "-c", WITH_STORE, "bash"]
        found = self.execute(package, [test], prefix)
        log = (self.folder / package.name / f"{test}.log").read_bytes()
        # Some tests of volumes and devices need no scheduler.
        program = b"kube-scheduler" if package.name.startswith("scheduler") else b"kube-apiserver"
        # After a panic the later subtests have not run, whatever the lists say of the earlier ones.
        if b"\npanic: " in log or (PASSED in leaves(found).values() and b"starting %s " % program not in log):
            found[f"{test}/(ran_to_its_end_with_the_program)"] = FAILED
        return {f"{package.name} {name}": outcome for name, outcome in found.items()}

    def counts(self, name: str) -> bool:
        return True

    def run_all(self, selected: Sequence[Package]) -> None:
        tests = [(package, test) for package in selected for test in self.pending(package)]
        for package in selected:
            package.build()
        with ThreadPoolExecutor(self.options.jobs) as pool:
            names = {pool.submit(self.run_test, package, test): f"{package.name} {test}" for package, test in tests}
            try:
                for done, future in enumerate(as_completed(names), 1):
                    self.outcomes.record(future.result())
                    totals = Counter(leaves(future.result()).values())
                    text = ", ".join(f"{count} {outcome}" for outcome, count in sorted(totals.items()))
                    print(f"{done:3}/{len(tests)} {names[future]}: {text}", flush=True)
            finally:
                pool.shutdown(cancel_futures=True)

    def judge(self) -> bool:
        print(f"logs and outcomes are in {self.folder}")
        outcomes = leaves(self.outcomes.by_test)
        entries = [self.left_out.entry(test) for test, outcome in outcomes.items() if outcome == SKIPPED]
        for source, count in Counter(self.left_out.files[one] if one else "the test" for one in entries).items():
            print(f"{count} skipped by {source}")
        return self.known.judge(outcomes)


def main() -> bool:
    parser = argument_parser(__doc__, seconds=1200, jobs=JOBS)
    parser.add_argument("--peers", type=Path, required=True, help="folder with Kubernetes' kube-apiserver")
    parser.add_argument("--server", type=Path, help="another build of Kelson for the API server and the store")
    options = parser.parse_args()
    if options.real and not (options.real / "kube-scheduler").exists():
        sys.exit(f"{options.real} has no kube-scheduler; build it with .ci/kubernetes")
    workspace = Workspace(options.results / "workspace", UPSTREAM)
    prepare(workspace)
    names = [name for name in packages(workspace.source(KUBERNETES)) if re.search(options.packages, name)]
    runner = SchedulerRunner(options)
    runner.run_all([CombinedPackage(name, workspace, KUBERNETES, f"test/integration/{name}") for name in names])
    return runner.judge()


if __name__ == "__main__":
    sys.exit(not main())
