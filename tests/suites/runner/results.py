"""The file of results: one line of JSON when a driver starts, and one when a run ends."""

import json
import re
import sys
from dataclasses import asdict, dataclass, field
from enum import StrEnum
from pathlib import Path
from typing import Any


class Status(StrEnum):
    # As the last line of a suite: it still runs, or the runner was killed.
    STARTED = "started"
    PASSED = "passed"
    FAILED = "failed"
    EMPTY = "checked nothing"
    TIMED_OUT = "timed out"
    INTERRUPTED = "interrupted"
    # A need is missing, or the build has not succeeded.
    NOT_RUN = "not run"


UNFINISHED = (Status.STARTED, Status.TIMED_OUT, Status.INTERRUPTED)


@dataclass
class Result:
    suite: str
    commit: str
    # Digests of the uncommitted changes and of a prebuilt program, or empty.
    changes: str
    program: str
    profile: str
    command: str
    arguments: dict[str, str]
    began: str
    status: str = Status.STARTED
    reason: str = ""
    # Without the build, and with the runs that this one continues.
    seconds: float = 0
    passed: int = 0
    failed: int = 0
    known: int = 0
    skipped: int = 0
    log: str = ""
    # In the check of a release, a digest of the files that count. The result holds for each commit that has them.
    content: str = ""
    # In that check also digests of the entry and of the program's sources, the version, and the processor.
    entry: str = ""
    product: str = ""
    version: str = ""
    machine: str = ""
    figures: list[dict[str, Any]] = field(default_factory=list)
    # How many times Kelson is better than the peer, by name.
    ratios: dict[str, float] = field(default_factory=dict)
    # SVG documents by file name.
    plots: dict[str, str] = field(default_factory=dict)

    @property
    def build(self) -> str:
        # Two machines compile different bytes from the same sources.
        program = self.program if self.profile == "prebuilt" else ""
        return " ".join([self.content or self.commit, self.changes, self.profile, program])

    @property
    def totals(self) -> str:
        return f"{self.passed} of {self.passed + self.failed + self.known}"

    def repeats(self, other: Result) -> bool:
        # `content` covers the command, without the paths of one machine.
        return self.build == other.build and (bool(self.content) or self.command == other.command)

    def add_report(self, report: str) -> None:
        """Adds the lines that `append_to_report` has written."""
        for line in map(json.loads, report.splitlines()):
            if "figure" in line:
                self.figures.append(line["figure"])
            elif "ratios" in line:
                self.ratios |= line["ratios"]
            elif "plot" in line:
                self.plots |= line["plot"]
            else:
                self.passed += line["passed"]
                self.failed += line["failed"]
                self.known += line["known"]
                self.skipped += line["skipped"]

    def add_output(self, output: str, patterns: dict[str, str]) -> None:
        """Adds the totals that another project's test runner has printed."""
        plain = re.sub(r"\x1b\[[0-9;]*m", "", output)

        def count(kind: str) -> int:
            matches = re.finditer(patterns[kind], plain, re.MULTILINE) if kind in patterns else []
            return sum(sum(map(int, match.groups("0"))) if match.lastindex else 1 for match in matches)

        self.passed += count("checked") - count("failed")
        self.failed += count("failed")

    def check_floors(self, floors: dict[str, float]) -> list[str]:
        """Adds a check for each floor, and describes those that fail. A ratio that was not measured fails."""
        misses = [
            f"{name}: {self.ratios[name]:.2f} is below the floor of {floor:g}"
            if name in self.ratios
            else f"{name}: not measured"
            for name, floor in floors.items()
            if not self.ratios.get(name, 0) >= floor
        ]
        self.passed += len(floors) - len(misses)
        self.failed += len(misses)
        return misses

    def conclude(self, has_succeeded: bool) -> None:
        if not has_succeeded:
            # A driver that ends with an error has not reported the check that raised it.
            self.failed = max(self.failed, 1)
        if self.failed:
            self.status = Status.FAILED
        else:
            self.status = Status.PASSED if self.passed + self.known else Status.EMPTY

    def row(self) -> str:
        commit = self.commit[:8] + ("-dirty" if self.changes else "")
        minutes, seconds = divmod(round(self.seconds), 60)
        row = f"{self.suite:22}{self.status:16}{self.totals:11} {commit:15}{self.profile:9}{minutes:3}:{seconds:02}"
        notes = [" ".join(f"{name}={value!r}" for name, value in self.arguments.items()), self.reason]
        return "\n    ".join([row, *filter(None, notes)])


HEADING = f"{'SUITE':22}{'RESULT':16}{'CHECKS':12}{'COMMIT':15}{'PROFILE':8}{'TIME':>7}"


class ResultFile:
    def __init__(self, path: Path) -> None:
        self.path = path

    def text(self) -> str:
        return self.path.read_text() if self.path.exists() else ""

    def read(self) -> list[Result]:
        results = []
        for number, line in enumerate(self.text().splitlines(), 1):
            try:
                fields = json.loads(line)
                del fields["totals"], fields["dirty"]
                results.append(Result(**fields))
            except ValueError, TypeError, KeyError:
                print(f"{self.path}:{number} is damaged and does not count; delete that line", file=sys.stderr)
        return results

    def append(self, result: Result) -> None:
        fields = asdict(result) | {"totals": result.totals, "dirty": bool(result.changes)}
        # A crash can leave a part of a line.
        separator = "" if self.text()[-1:] in ("", "\n") else "\n"
        self.path.parent.mkdir(parents=True, exist_ok=True)
        with self.path.open("a") as file:
            file.write(f"{separator}{json.dumps(fields)}\n")
