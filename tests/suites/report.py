#!/usr/bin/env python3
"""Reports checks of a shell script to the runner: `report.py passed "the plan is empty"`, `report.py totals 40 2`."""

import json
import sys
from pathlib import Path
from typing import Any

from lib.figures import report_figure, report_plot, report_ratios
from lib.outcomes import PASSED, append_to_report, checked, report_totals
from measurements.benchmarks import ratios_of

# The long lists in the output of `kelson bench`.
SERIES = {"runs", "samples", "rounds"}


def without_series(fields: dict[str, Any]) -> dict[str, Any]:
    return {name: value for name, value in fields.items() if name not in SERIES}


def report_benchmark(output: Path) -> None:
    """Reports the JSON of `kelson bench`, and the plot with the same stem."""
    report = json.loads(output.read_text(), object_hook=without_series)
    append_to_report({"figure": {output.stem: report}})
    report_ratios(ratios_of(output.stem, report))
    if (plot := output.with_suffix(".svg")).exists():
        report_plot(plot, plot.name)


if __name__ == "__main__":
    match sys.argv[1:]:
        case ["passed" | "failed" as outcome, what]:
            checked(what, outcome == PASSED)
        case ["totals", passed, failed]:
            report_totals(passed=int(passed), failed=int(failed))
        case ["benchmark", file]:
            report_benchmark(Path(file))
        case ["figures", file]:
            for line in Path(file).read_text().splitlines():
                report_figure(*line.split(": ", 1))
        case _:
            sys.exit("usage: report.py passed|failed TEXT, totals PASSED FAILED, benchmark FILE.json, or figures FILE")
