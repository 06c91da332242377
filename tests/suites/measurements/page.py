"""Fills template.md with results.

`{{NAME...}}` stands for the figures of these entries, `{{build}}` for the build and the machine, and `{{gate}}` and
`{{periodic}}` for the totals of these checks. A line with a plot stays only if the figures before it were measured,
and its file exists.
"""

import re
import sys
import textwrap
import tomllib
from collections import Counter, defaultdict
from collections.abc import Iterable, Iterator
from pathlib import Path

from lib.checkout import REPOSITORY
from lib.figures import markdown_table
from measurements.benchmarks import COMMANDS, Table
from runner.record import RECORD, write_record
from runner.release import GATE, PERIODIC, Entry, Release
from runner.results import Result, Status

TEMPLATE = Path(__file__).with_name("template.md")
NOTES = Path(__file__).with_name("notes.toml")
PAGE = REPOSITORY / "docs/reference/measurements.md"
IMAGES = REPOSITORY / "docs/images"
PLACEHOLDER = re.compile(r"\{\{(?P<names>[^}]+)\}\}(?P<plot>\n\n!\[.*/(?P<file>[\w.-]+)\))?")


def paragraph(text: str) -> str:
    return textwrap.fill(text, 120, break_on_hyphens=False)


def listed(names: Iterable[str]) -> str:
    return ", ".join(f"`{name}`" for name in names)


def tables_of(result: Result) -> Iterator[Table]:
    for figure in result.figures:
        if "rows" in figure:
            yield Table(**figure)
        else:
            ((command, report),) = figure.items()
            yield from COMMANDS[command](report)


class Page:
    def __init__(self, entries: dict[str, Entry], results: dict[str, Result]) -> None:
        self.entries = entries
        self.results = results
        by_time = sorted(results.values(), key=lambda result: result.began)
        # The page is about the last program that the gate has measured, because periodic suites run before it. The
        # first result has the earliest commit with those sources.
        of_gate = {one.suite for one in by_time if one.figures and entries[one.suite].check == GATE}
        product = max(by_time, key=lambda one: (one.profile == "dist", one.suite in of_gate, one.began)).product
        self.current = {result.suite: result for result in by_time if result.product == product}
        self.first = next(iter(self.current.values()))

    def build(self) -> str:
        machines = " or ".join(sorted({result.machine for result in self.results.values() if result.figures}))
        return paragraph(
            f"The figures come from release builds of Kelson {self.first.version} on {machines or self.first.machine}. "
            "Their sources are those that the gate last measured, unless a note below the table says otherwise."
        )

    def figures(self, names: list[str], plot: str) -> str:
        """Tables with the same heading become one."""
        measured = [self.results[name] for name in names if name in self.results and self.results[name].figures]
        merged: dict[tuple[str, ...], list[list[str]]] = defaultdict(list)
        for result in measured:
            for table in tables_of(result):
                merged[tuple(table.heading)] += table.rows

        parts = [markdown_table(heading, rows) for heading, rows in merged.items() if rows]
        if failed := [result.suite for result in measured if result.status != Status.PASSED]:
            parts.append(f"A check of {listed(failed)} has failed.")
        if others := [result.suite for result in measured if result.suite not in self.current]:
            parts.append(paragraph(f"The figures of {listed(others)} come from another build of this version."))
        if missing := [name for name in names if name not in {result.suite for result in measured}]:
            parts.append(paragraph(f"This version has no figures from {listed(missing)}."))
        return "\n\n".join(parts) + (plot if measured else "")

    def suites(self, check: str) -> str:
        names = [name for name, entry in self.entries.items() if entry.check == check]
        notes = tomllib.loads(NOTES.read_text())
        rows = []
        for name in filter(self.results.__contains__, names):
            result = self.results[name]
            status = result.status if result.status == Status.PASSED else f"**{result.status}**"
            if name not in self.current:
                status += " (other build)"
            totals = result.totals + (f", and {result.skipped} skipped" if result.skipped else "")
            rows.append([f"`{name}`", status, totals, notes["scope"].get(name, "")])

        passes = Counter(row[1].startswith(Status.PASSED) for row in rows)
        absent = [name for name in names if name not in self.results]
        summary = (
            f"Of {len(names)} entries, {passes[True]} passed, {passes[False]} failed, "
            f"and {len(absent)} have no recorded result."
        )
        if others := sum(row[1] == f"{Status.PASSED} (other build)" for row in rows):
            summary += f" Another build accounts for {others} of the passes."
        parts = [summary, markdown_table(["entry", "result", "checks", "scope"], rows)]
        if absent:
            parts.append(paragraph(f"These have no recorded result for this version: {listed(absent)}."))
        return "\n\n".join(parts)

    def render(self) -> str:
        def replacement(found: re.Match[str]) -> str:
            match found["names"].split():
                case ["build"]:
                    return self.build()
                case ["gate"]:
                    return self.suites(GATE)
                case ["periodic"]:
                    return self.suites(PERIODIC)
                case names:
                    has_plot = found["plot"] and (IMAGES / found["file"]).exists()
                    return self.figures(names, found["plot"] if has_plot else "")

        return PLACEHOLDER.sub(replacement, TEMPLATE.read_text())


def publish(release: Release) -> None:
    """Adds this machine's results to the record, and writes the page and its plots."""
    if release.profile != "dist":
        sys.exit("the manual has the results of the packages' build; leave out PROFILE and PROGRAM")
    last = (job.result_for_manual() for job in release.jobs)
    results = {result.suite: result for result in last if result}
    if not results:
        sys.exit("this version has no results; run `make release-check`")

    for result in results.values():
        for name, plot in result.plots.items():
            (IMAGES / name).write_text(plot)
    page = Page(release.entries, results)
    text = page.render()
    write_record(results.values())
    PAGE.write_text(text)
    print(f"{len(results)} of {len(release.entries)} entries have results; commit {RECORD}, {PAGE} and the plots")
    if page.first.product != release.product:
        print(f"the program has changed since {page.first.commit[:8]}; run `make release-check` before a release")
