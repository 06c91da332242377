"""Judges and plots the samples of a soak: soak_report.py FOLDER.

The first third of the run is the warm-up. A series is flat if its level in the last third exceeds that of the middle
third by at most the allowance of its measure, and for memory by a further 10 %. So an hour finds leaks from three times
that much per hour. The level is the median, or for counts the lower quartile, which pods that just end do not raise.

- The leader runs the controllers, so samples are compared within each role. For a role that a server has only in the
  last third, the base is the earlier peak of that server or that role. That is also the base for the last five minutes.
- A restarted process begins small. So on machines that faults restart, the peak of the middle third is the base, except
  for the disk. A leak of memory or files shows on the server and the worker that are never restarted.
"""

import csv
import itertools
import statistics
import sys
from collections.abc import Iterator, Sequence
from pathlib import Path
from typing import NamedTuple

from lib.figures import report_figure, report_plot
from lib.outcomes import report_checks

NEVER_RESTARTED = ("server-1", "worker-1")
MACHINES = ("server-1", "server-2", "server-3", "worker-1", "worker-2")
MAX_MEMORY_GROWTH = 0.10
END_SECONDS = 300
DISK = "disk, MiB"
# The programs are kubelet, kube-proxy and containerd. The store frees files of 16 and 4 MiB.
ALLOWANCES = {
    "memory of Kelson, MiB": 1,
    "memory of the programs, MiB": 1,
    "open files of Kelson": 8,
    "open files of the programs": 8,
    "processes": 3,
    DISK: 20,
}
# Samples that a role needs in each third.
MIN_SAMPLES = 12
COLORS = ("#0072b2", "#56b4e9", "#009e73", "#d55e00", "#e69f00")
LEFT, WIDTH, HEIGHT, GAP = 50, 800, 120, 50


class Sample(NamedTuple):
    second: float
    machine: str
    role: str
    measure: str
    value: float


class Verdict(NamedTuple):
    measure: str
    machine: str
    role: str
    base: float
    last: float

    @property
    def limit(self) -> float:
        share = MAX_MEMORY_GROWTH if self.measure.startswith("memory") else 0
        return self.base * (1 + share) + ALLOWANCES[self.measure]

    @property
    def is_flat(self) -> bool:
        return self.last <= self.limit

    def row(self) -> str:
        numbers = f"{self.base:9.1f}{self.last:9.1f}{self.last - self.base:+9.1f}{self.limit:9.1f}"
        return f"{self.measure:30}{self.machine:10}{self.role:8}{numbers}  {'flat' if self.is_flat else 'GROWS'}"


def by_series(samples: Sequence[Sample]) -> dict[tuple[str, str], list[Sample]]:
    series: dict[tuple[str, str], list[Sample]] = {}
    for sample in samples:
        series.setdefault((sample.measure, sample.machine), []).append(sample)
    return dict(sorted(series.items()))


def values(series: Sequence[Sample], role: str) -> list[float]:
    return [sample.value for sample in series if role in ("any", sample.role)]


def level(measure: str, numbers: Sequence[float]) -> float:
    return statistics.median(numbers) if measure.endswith("MiB") else sorted(numbers)[len(numbers) // 4]


def judge_series(measure: str, machine: str, samples: Sequence[Sample]) -> Iterator[Verdict]:
    end = max(sample.second for sample in samples)
    samples = [sample for sample in samples if sample.measure == measure]
    earlier = [sample for sample in samples if end / 3 <= sample.second < 2 * end / 3]
    middle = [sample for sample in earlier if sample.machine == machine]
    last = [sample for sample in samples if sample.machine == machine and sample.second >= 2 * end / 3]
    if min(len(middle), len(last)) < MIN_SAMPLES:
        raise ValueError(f"{machine} has too few samples of {measure}")

    def peak(role: str) -> float:
        return max(one.value for one in earlier if one.machine == machine or one.role == role == "leader")

    is_steady = measure == DISK or machine in NEVER_RESTARTED
    roles = [role for role in ("leader", "voter") if measure != DISK and len(values(last, role)) >= MIN_SAMPLES]
    for role in roles or ["any"]:
        before = values(middle, role)
        base = level(measure, before) if is_steady and len(before) >= MIN_SAMPLES else peak(role)
        yield Verdict(measure, machine, role, base, level(measure, values(last, role)))

    if machine in NEVER_RESTARTED:
        final = [sample.value for sample in last if sample.second >= end - END_SECONDS]
        yield Verdict(measure, machine, "at end", peak(last[-1].role), level(measure, final))


def judge(samples: Sequence[Sample]) -> list[Verdict]:
    """Only a server without a node may lack series: those of the programs."""
    required = {
        pair for pair in itertools.product(ALLOWANCES, MACHINES) if "programs" not in pair[0] or "worker" in pair[1]
    }
    pairs = sorted(required | by_series(samples).keys())
    return [verdict for measure, machine in pairs for verdict in judge_series(measure, machine, samples)]


def plot(samples: Sequence[Sample]) -> str:
    """Returns an SVG with a panel for each measure. The warm-up is grey."""
    end = max(sample.second for sample in samples)
    series = by_series(samples)
    colors = dict(zip(MACHINES, COLORS, strict=True))
    legend = " ".join(f'<tspan fill="{color}">{machine}</tspan>' for machine, color in colors.items())
    size = f"{2 * LEFT + WIDTH} {len(ALLOWANCES) * (HEIGHT + GAP) + GAP}"
    parts = [
        f'<svg xmlns="http://www.w3.org/2000/svg" viewBox="0 0 {size}" font-family="sans-serif" font-size="12">',
        f'<rect width="100%" height="100%" fill="white"/><text x="{LEFT}" y="18">{legend}</text>',
    ]
    for number, measure in enumerate(ALLOWANCES):
        top = 1.1 * max([1, *(sample.value for sample in samples if sample.measure == measure)])
        parts += [
            f'<g transform="translate({LEFT} {GAP + number * (HEIGHT + GAP)})"><text y="-6">{measure}</text>',
            f'<rect width="{WIDTH // 3}" height="{HEIGHT}" fill="#eee"/>',
            f'<rect width="{WIDTH}" height="{HEIGHT}" fill="none" stroke="#999"/>',
            f'<g text-anchor="end"><text x="-4" y="10">{top:.0f}</text><text x="-4" y="{HEIGHT}">0</text></g>',
        ]
        for share in (1 / 3, 2 / 3, 1):
            place = f'x="{WIDTH * share:.0f}" y="{HEIGHT + 14}"'
            parts.append(f'<text {place} text-anchor="middle">{end * share / 60:.0f} min</text>')
        for machine, color in colors.items():
            line = series.get((measure, machine), [])
            points = " ".join(f"{WIDTH * one.second / end:.0f},{HEIGHT * (1 - one.value / top):.0f}" for one in line)
            parts.append(f'<polyline points="{points}" fill="none" stroke="{color}"/>')
        parts.append("</g>")
    return "\n".join([*parts, "</svg>\n"])


def report(folder: Path) -> bool:
    """Writes the table and the plot of `samples.csv`, and returns whether all series are flat."""
    rows = list(csv.reader((folder / "samples.csv").read_text().splitlines()))[1:]
    samples = [
        Sample(float(second), machine, role, measure, float(value)) for second, machine, role, measure, value in rows
    ]
    (folder / "soak.svg").write_text(plot(samples))
    report_plot(folder / "soak.svg", "server-soak.svg")

    verdicts = judge(samples)
    header = f"{'measure':30}{'machine':10}{'role':8}{'base':>9}{'last':>9}{'change':>9}{'limit':>9}"
    table = "\n".join([header, *(verdict.row() for verdict in verdicts)])
    (folder / "table.txt").write_text(f"{table}\n")
    print(table, flush=True)
    report_figure("flat series", f"{sum(verdict.is_flat for verdict in verdicts)} of {len(verdicts)}")
    return report_checks([verdict.is_flat for verdict in verdicts])


if __name__ == "__main__":
    sys.exit(0 if report(Path(sys.argv[1])) else 1)
