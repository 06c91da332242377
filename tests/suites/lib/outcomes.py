"""Reports the totals of a suite to the runner, and compares outcomes with the lists of known failures.

A line of a file of outcomes is `passed`, `failed` or `skipped`, a tab, and the name of a test. A later line replaces an
earlier one. A line of a list is a name, a tab, and a reason; `*` in a name stands for any text.
"""

import json
import os
import re
import sys
import time
from collections import Counter
from collections.abc import Callable, Iterable, Sequence
from pathlib import Path
from typing import Any

from lib.checkout import build_id

PASSED, FAILED, SKIPPED = "passed", "failed", "skipped"
# Names the file from which the runner adds up the totals.
REPORT_VARIABLE = "KELSON_SUITE_REPORT"


def append_to_report(line: dict[str, Any]) -> None:
    if report := os.environ.get(REPORT_VARIABLE):
        with open(report, "a") as file:
            file.write(json.dumps(line) + "\n")


def report_totals(*, passed: int = 0, failed: int = 0, known: int = 0, skipped: int = 0) -> None:
    """Adds to the totals of this run. `known` counts the listed failures, and `failed` the others."""
    append_to_report({"passed": passed, "failed": failed, "known": known, "skipped": skipped})


def checked(what: str, holds: bool) -> bool:
    """Prints and reports one check, and returns `holds`."""
    print(f"{PASSED if holds else FAILED}  {what}", flush=True)
    report_totals(passed=int(holds), failed=int(not holds))
    return holds


def passed(what: str) -> None:
    checked(what, holds=True)


def report_checks(results: Sequence[bool]) -> bool:
    """Reports checks that the driver has printed. Returns whether there are some, and all hold."""
    print(f"{sum(results)} of {len(results)} passed", flush=True)
    report_totals(passed=sum(results), failed=len(results) - sum(results))
    return bool(results) and all(results)


def run_steps[Subject](steps: Iterable[Callable[[Subject], None]], subject: Subject) -> None:
    """Runs steps that build on each other, until one raises an error. Each is a check under its function's name."""
    for step in steps:
        began = time.monotonic()
        step(subject)
        passed(f"{step.__name__.replace('_', ' ')} ({time.monotonic() - began:.0f} s)")


def rows(path: Path) -> list[tuple[str, str]]:
    """Returns the two columns of each line that is neither empty nor a comment."""
    found = []
    for number, line in enumerate(path.read_text().splitlines(), 1):
        if line and not line.startswith("#"):
            first, _, second = line.partition("\t")
            if not second.strip():
                sys.exit(f"{path}:{number}: expected two columns with a tab between them")
            found.append((first, second))
    return found


class KnownFailures:
    """Committed lists of the tests that are expected to fail."""

    def __init__(self, *paths: Path) -> None:
        self.files = {name: path.name for path in paths for name, _ in rows(path)}
        self.patterns = {name: re.compile(".*".join(map(re.escape, name.split("*")))) for name in self.files}

    def entry(self, test: str) -> str | None:
        """Returns the entry that lists a test."""
        return next((name for name, pattern in self.patterns.items() if pattern.fullmatch(test)), None)

    def complaints(self, outcomes: dict[str, str], complete: bool) -> list[str]:
        """Describes the unexpected outcomes. In a `complete` run, each entry must match a failure."""
        complaints, used = [], set()
        for test, outcome in sorted(outcomes.items()):
            entry = self.entry(test)
            if outcome == FAILED and entry is None:
                complaints.append(f"new failure: {test}")
            elif outcome == PASSED and entry is not None:
                complaints.append(f"passes, but {self.files[entry]} lists it: {test}")
            if outcome != SKIPPED:
                used.add(entry)
        if complete:
            complaints += [
                f"did not occur, but {file} lists it: {e}" for e, file in self.files.items() if e not in used
            ]
        if not used:
            complaints.append("no test ran")
        return complaints

    def judge(self, outcomes: dict[str, str], complete: bool = False) -> bool:
        """Prints and reports the totals. Returns whether all outcomes are as expected."""
        complaints, totals = self.complaints(outcomes, complete), Counter(outcomes.values())
        for complaint in complaints:
            print(complaint)
        print(", ".join(f"{totals[outcome]} {outcome}" for outcome in (PASSED, FAILED, SKIPPED)), end="; ")
        print(f"{len(complaints)} unexpected")

        known = sum(outcome == FAILED and self.entry(test) is not None for test, outcome in outcomes.items())
        report_totals(passed=totals[PASSED], failed=totals[FAILED] - known, known=known, skipped=totals[SKIPPED])
        return not complaints


class Outcomes:
    """The outcomes of a run. Each is appended to a file at once, so that an interrupted run can be resumed."""

    def __init__(self, path: Path, resume: bool) -> None:
        self.path = path
        heading = f"# {build_id()}\n"
        if not resume or not path.exists():
            path.write_text(heading)
        elif not path.read_text().startswith(heading):
            print(f"the outcomes in {path} are those of another build, so all tests run", flush=True)
            path.write_text(heading)
        self.by_test = {test: outcome for outcome, test in rows(path)}

    def record(self, outcomes: dict[str, str]) -> None:
        self.by_test.update(outcomes)
        with self.path.open("a") as file:
            file.write("".join(f"{outcome}\t{test}\n" for test, outcome in outcomes.items()))
