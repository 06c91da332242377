"""Runs other projects' Go tests in network namespaces, and judges their outcomes."""

import argparse
import os
import re
import subprocess
import tempfile
import time
from collections.abc import Sequence
from concurrent.futures import ThreadPoolExecutor, as_completed
from dataclasses import dataclass
from pathlib import Path
from typing import NamedTuple

from lib.checkout import KNOWN
from lib.control_plane import isolated, link_programs
from lib.go_modules import Workspace
from lib.outcomes import FAILED, PASSED, SKIPPED, KnownFailures, Outcomes

VERDICTS = {"PASS": PASSED, "FAIL": FAILED, "SKIP": SKIPPED}
# Time for the start and the end of a test program, in addition to the limit of its tests.
GRACE_SECONDS = 120


@dataclass(frozen=True)
class Package:
    # The name in the lists and in the output.
    name: str
    workspace: Workspace
    module: str
    # The folder in the module; empty for its root.
    path: str
    tags: str = ""

    @property
    def program(self) -> Path:
        """The file has the name that `go test` gives it: clients derive the name of their field manager from it."""
        return self.workspace.folder / "programs" / self.name / f"{Path(self.module, self.path).name}.test"

    @property
    def source(self) -> Path:
        return self.workspace.source(self.module) / self.path

    def build(self) -> None:
        command = ["test", "-c", "-vet=off", f"-tags={self.tags}"]
        self.workspace.build(command, f"{self.module}/{self.path}".rstrip("/"), self.program)

    def tests(self) -> list[str]:
        """Returns the top-level tests. They are read from the source, because `-test.list` would run TestMain."""
        listing = "{{range .TestGoFiles}}{{.}} {{end}}{{range .XTestGoFiles}}{{.}} {{end}}"
        package = f"{self.module}/{self.path}".rstrip("/")
        files = self.workspace.go("list", "-mod=mod", "-find", f"-tags={self.tags}", "-f", listing, package).split()
        text = "".join((self.source / file).read_text() for file in files)
        return sorted(re.findall(r"^func (Test(?![a-z])\w*)\(\w+ \*testing\.T\)", text, re.MULTILINE))


class Batch(NamedTuple):
    """The top-level tests of one process."""

    package: Package
    tests: Sequence[str]
    # A command that gets the test program and its flags as arguments.
    prefix: Sequence[str | Path] = ()


def argument_parser(description: str | None, seconds: int, jobs: int = 1) -> argparse.ArgumentParser:
    parser = argparse.ArgumentParser(description=description)
    parser.add_argument("kelson", type=Path)
    parser.add_argument("results", type=lambda text: Path(text).resolve())
    parser.add_argument("--packages", default="", help="pattern of the packages to run")
    parser.add_argument("--only", default="", help="pattern of the top-level tests to run")
    parser.add_argument("--resume", action="store_true", help="keep the outcomes of tests that have run")
    parser.add_argument("--real", type=Path, help="folder with Kubernetes' programs, which run in place of Kelson's")
    parser.add_argument("--jobs", type=int, default=jobs, help="test programs that run at the same time")
    parser.add_argument("--seconds", type=int, default=seconds, help="time limit of one test program")
    return parser


class Runner:
    """One run of a suite on Kelson or on the real programs.

    known/SUITE-real.txt lists the tests that fail on the real programs. A run on Kelson leaves them out, and is judged
    by known/SUITE.txt.
    """

    def __init__(self, suite: str, options: argparse.Namespace) -> None:
        self.options = options
        self.folder = options.results / ("real" if options.real else "kelson")
        self.programs = link_programs(self.folder / "programs", options.kelson, options.real)
        self.outcomes = Outcomes(self.folder / "outcomes.txt", options.resume)
        self.unreachable = KnownFailures(KNOWN / f"{suite}-real.txt")
        self.known = self.unreachable if options.real else KnownFailures(KNOWN / f"{suite}.txt")

    def counts(self, name: str) -> bool:
        return bool(self.options.real) or self.unreachable.entry(name) is None

    def pending(self, package: Package) -> list[str]:
        """Returns the selected top-level tests that have no outcome yet."""
        names = {test: f"{package.name} {test}" for test in package.tests() if re.search(self.options.only, test)}
        return [test for test, name in names.items() if self.counts(name) and name not in self.outcomes.by_test]

    def execute(self, package: Package, tests: Sequence[str], prefix: Sequence[str | Path]) -> dict[str, str]:
        """Runs tests in one process. Returns the outcomes of tests and subtests; a test without one has failed."""
        log = self.folder / package.name / f"{tests[0] if len(tests) == 1 else 'all'}.log"
        log.parent.mkdir(parents=True, exist_ok=True)
        limit = ["timeout", "--foreground", "--signal=KILL", str(self.options.seconds + GRACE_SECONDS)]
        command = [*limit, *prefix, package.program, "-test.v", f"-test.timeout={self.options.seconds}s"]
        command.append(f"-test.run=^({'|'.join(tests)})$")
        with tempfile.TemporaryDirectory() as temporary, log.open("wb") as output:
            environment = {name: value for name, value in os.environ.items() if name != "KUBECONFIG"}
            environment |= {"PATH": f"{self.programs}:{os.environ['PATH']}", "TMPDIR": temporary}
            environment |= {"KUBEBUILDER_ASSETS": str(self.programs), "KUBEBUILDER_CONTROLPLANE_START_TIMEOUT": "100s"}
            subprocess.run(isolated(command), cwd=package.source, env=environment, stdout=output, stderr=output)
        found = dict.fromkeys(tests, FAILED)
        for verdict, test in re.findall(r"--- (PASS|FAIL|SKIP): (\S+) \(", log.read_text(errors="replace")):
            found[test] = VERDICTS[verdict]
        return found

    def run(self, batches: Sequence[Batch], jobs: int) -> None:
        """Runs up to `jobs` processes at the same time, after all their programs are built."""
        for package in dict.fromkeys(batch.package for batch in batches):
            package.build()

        began, done, total = time.monotonic(), 0, sum(len(batch.tests) for batch in batches)
        with ThreadPoolExecutor(jobs) as pool:
            futures = {pool.submit(self.execute, *batch): batch for batch in batches}
            try:
                for future in as_completed(futures):
                    batch, found = futures[future], future.result()
                    named = {f"{batch.package.name} {test}": outcome for test, outcome in found.items()}
                    self.outcomes.record({name: outcome for name, outcome in named.items() if self.counts(name)})
                    for test in batch.tests:
                        done += 1
                        progress = f"{done}/{total}, {time.monotonic() - began:.0f} s"
                        print(f"{found[test]:8}{batch.package.name} {test} ({progress})", flush=True)
            finally:
                pool.shutdown(cancel_futures=True)

    def judge(self) -> bool:
        print(f"logs and outcomes are in {self.folder}")
        return self.known.judge({name: outcome for name, outcome in self.outcomes.by_test.items() if self.counts(name)})
