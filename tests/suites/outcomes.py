#!/usr/bin/env python3
"""Records the outcomes of a suite and compares them with its list of known failures: outcomes.py OUTCOMES KNOWN

A line of OUTCOMES is `passed`, `failed` or `skipped`, a tab, and the name of a test. A later line replaces an earlier
one. A line of KNOWN is a name, a tab, and a reason; `*` in a name stands for any text.
The exit status is 1 if a test failed that is not listed, if a listed test passed, or if no test ran.
"""

import re
import sys
from collections import Counter
from pathlib import Path

PASSED, FAILED, SKIPPED = "passed", "failed", "skipped"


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

    def judge(self, outcomes: dict[str, str], complete: bool = False) -> bool:
        """Prints the totals and the unexpected outcomes. In a `complete` run, each entry must match a failure."""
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
        totals = Counter(outcomes.values())
        if not totals[PASSED] + totals[FAILED]:
            complaints.append("no test ran")
        for complaint in complaints:
            print(complaint)
        print(", ".join(f"{totals[outcome]} {outcome}" for outcome in (PASSED, FAILED, SKIPPED)), end="; ")
        print(f"{len(complaints)} unexpected")
        return not complaints


class Outcomes:
    """The outcomes of a run. Each is appended to a file at once, so that an interrupted run can be resumed."""

    def __init__(self, path: Path, resume: bool) -> None:
        self.path = path
        if not resume or not path.exists():
            path.write_text("")
        self.by_test = {test: outcome for outcome, test in rows(path)}

    def record(self, outcomes: dict[str, str]) -> None:
        self.by_test.update(outcomes)
        with self.path.open("a") as file:
            file.write("".join(f"{outcome}\t{test}\n" for test, outcome in outcomes.items()))


if __name__ == "__main__":
    if len(sys.argv) != 3:
        sys.exit(__doc__)
    sys.exit(not KnownFailures(Path(sys.argv[2])).judge(Outcomes(Path(sys.argv[1]), resume=True).by_test))
