"""The table and the plot of scheduler_perf.py."""

import math
import statistics
from collections.abc import Sequence
from dataclasses import dataclass

HEADING = (
    f"{'':60}{'pods/s':>25}{'scheduler CPU, ms/pod':>25}{'API server CPU':>18}\n"
    f"{'test case':54}{'pods':>6}" + f"{'kube':>9}{'Kelson':>9}{'ratio':>7}" * 2 + f"{'kube':>9}{'Kelson':>9}"
)

# The plot, in pixels.
LEFT = 370
AXIS_WIDTH = 500
TOP = 60
ROW_HEIGHT = 16
REFERENCE_COLOR = "#d55e00"
KELSON_COLOR = "#0072b2"


@dataclass(frozen=True)
class Usage:
    """Times are in seconds. They are extrapolated if fewer pods were observed than there are."""

    pods: int
    observed: int
    seconds: float
    scheduler_cpu: float
    server_cpu: float

    @property
    def rate(self) -> float:
        return self.pods / self.seconds

    def per_pod(self, seconds: float) -> float:
        """Returns milliseconds."""
        return 1000 * seconds / self.pods


@dataclass(frozen=True)
class Comparison:
    case: str
    size: str
    reference: Usage
    kelson: Usage

    @property
    def ratio(self) -> float:
        return self.kelson.rate / self.reference.rate

    @property
    def cpu_ratio(self) -> float:
        return self.reference.per_pod(self.reference.scheduler_cpu) / self.kelson.per_pod(self.kelson.scheduler_cpu)

    def row(self) -> str:
        both = (self.reference, self.kelson)
        rates = "".join(f"{'~' if one.observed < one.pods else ''}{one.rate:,.0f}".rjust(9) for one in both)
        cpu = "".join(f"{one.per_pod(one.scheduler_cpu):9.3f}" for one in both)
        server = "".join(f"{one.per_pod(one.server_cpu):9.3f}" for one in both)
        return f"{self.case:54}{self.kelson.pods:6}{rates}{self.ratio:7.1f}{cpu}{self.cpu_ratio:7.1f}{server}"


def summary(comparisons: Sequence[Comparison]) -> dict[str, str]:
    def spread(ratios: dict[str, float]) -> str:
        lowest = min(ratios, key=ratios.__getitem__)
        median = statistics.median(ratios.values())
        return f"median {median:.1f} of {len(ratios)} cases, minimum {ratios[lowest]:.1f} ({lowest})"

    return {
        "ratio of pods/s": spread({one.case: one.ratio for one in comparisons}),
        "ratio of the scheduler's CPU": spread({one.case: one.cpu_ratio for one in comparisons}),
    }


def plot(comparisons: Sequence[Comparison]) -> str:
    """Returns an SVG with both rates of each case on a logarithmic axis, ordered by their ratio."""
    powers = [math.log10(usage.rate) for one in comparisons for usage in (one.reference, one.kelson)]
    lowest = math.floor(min(powers))
    highest = math.floor(max(powers)) + 1
    bottom = TOP + ROW_HEIGHT * len(comparisons)

    def position(rate: float) -> int:
        return LEFT + round(AXIS_WIDTH * (math.log10(rate) - lowest) / (highest - lowest))

    parts = [
        f'<svg xmlns="http://www.w3.org/2000/svg" viewBox="0 0 {LEFT + AXIS_WIDTH + 70} {bottom + 10}"',
        ' font-family="sans-serif" font-size="11"><rect width="100%" height="100%" fill="white"/>',
        f'<text x="{LEFT}" y="20" font-size="14">Pods per second: <tspan fill="{REFERENCE_COLOR}">kube-scheduler',
        f'</tspan> and <tspan fill="{KELSON_COLOR}">Kelson</tspan></text>',
    ]
    for power in range(lowest, highest + 1):
        x = position(10**power)
        parts.append(f'<path d="M{x} {TOP - 10}V{bottom}" stroke="#ddd"/>')
        parts.append(f'<text x="{x}" y="{TOP - 16}" text-anchor="middle">{10**power:,}</text>')
    for number, one in enumerate(sorted(comparisons, key=lambda one: -one.ratio)):
        y = TOP + ROW_HEIGHT * number
        parts.append(f'<text x="{LEFT - 10}" y="{y + 4}" text-anchor="end">{one.case}</text>')
        parts.append(f'<path d="M{position(one.reference.rate)} {y}H{position(one.kelson.rate)}" stroke="#999"/>')
        for usage, color in ((one.reference, REFERENCE_COLOR), (one.kelson, KELSON_COLOR)):
            parts.append(f'<circle cx="{position(usage.rate)}" cy="{y}" r="4" fill="{color}"/>')
        parts.append(f'<text x="{LEFT + AXIS_WIDTH + 60}" y="{y + 4}" text-anchor="end">{one.ratio:.1f} ×</text>')
    return "\n".join([*parts, "</svg>\n"])
