"""Reports what a suite has measured. The runner stores it with the result, and `make measurements` publishes it."""

from collections.abc import Iterable, Mapping, Sequence
from pathlib import Path

from lib.outcomes import append_to_report, checked, passed


def markdown_table(heading: Sequence[str], rows: Iterable[Sequence[str]]) -> str:
    lines = [f"| {' | '.join(cells)} |" for cells in (heading, *rows)]
    lines.insert(1, f"|{'---|' * len(heading)}")
    return "\n".join(lines)


def report_table(heading: Sequence[str], rows: Sequence[Sequence[str]]) -> None:
    print(f"\n{markdown_table(heading, rows)}", flush=True)
    append_to_report({"figure": {"heading": heading, "rows": rows}})


def report_figure(what: str, value: str) -> None:
    print(f"{what}: {value}", flush=True)
    append_to_report({"figure": {"heading": ["figure", "result"], "rows": [[what, value]]}})


def report_goal(what: str, value: str, target: str, is_met: bool) -> None:
    """Reports a figure with a goal. It depends on the machine or on a heuristic, so a miss is no failure."""
    row = [what, value, target if is_met else f"{target}, **missed**"]
    append_to_report({"figure": {"heading": ["figure", "result", "target"], "rows": [row]}})
    passed(f"{what} is measured: {value}; the goal is {target}{'' if is_met else ', which is MISSED'}")


def check_target(what: str, value: str, target: str, is_met: bool) -> bool:
    """Reports a figure that is also a check, and returns `is_met`."""
    row = [what, value, target if is_met else f"{target}, **missed**"]
    append_to_report({"figure": {"heading": ["figure", "result", "target"], "rows": [row]}})
    return checked(f"{what}: {value}; the target is {target}", is_met)


def report_ratios(ratios: Mapping[str, float]) -> None:
    """Reports by name how many times Kelson is better than the peer. The release gate compares them with floors."""
    append_to_report({"ratios": dict(ratios)})


def report_plot(file: Path, name: str) -> None:
    """`name` is that of the SVG file in docs/images."""
    append_to_report({"plot": {name: file.read_text()}})
