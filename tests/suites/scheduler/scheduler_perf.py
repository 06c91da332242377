"""Runs the workloads of Kubernetes' scheduler_perf with kube-scheduler and with Kelson's, on Kelson's API server."""

import argparse
import json
import os
import re
import statistics
import subprocess
import sys
import tempfile
import time
from pathlib import Path

from kubernetes.integration import WITH_STORE, CombinedPackage
from kubernetes.integration_sources import KUBERNETES
from lib.checkout import build_id
from lib.control_plane import isolated, link_programs
from lib.figures import report_figure, report_plot, report_ratios
from lib.go_modules import Workspace
from lib.outcomes import report_totals, rows
from lib.releases import UPSTREAM
from scheduler.scheduler_perf_report import HEADING, Comparison, Usage, plot, summary
from scheduler.scheduler_sources import PERF, prepare

SIZES = Path(__file__).with_suffix(".txt")
NOT_RUN = "not run: "
# Each program runs with the defaults of its runtime.
TUNING = ("GOGC", "GOMAXPROCS", "GOMEMLIMIT", "MALLOC_CONF")


def parse_arguments() -> argparse.Namespace:
    parser = argparse.ArgumentParser(description=__doc__)
    parser.add_argument("kelson", type=Path)
    parser.add_argument("results", type=lambda text: Path(text).resolve())
    parser.add_argument("--peers", type=Path, required=True, help="folder with Kubernetes' kube-scheduler")
    parser.add_argument("--only", default="", help="pattern of the test cases to run")
    parser.add_argument("--resume", action="store_true", help="keep the measurements of the same build, size and cap")
    parser.add_argument("--keep-reference", action="store_true", help="keep only kube-scheduler's measurements")
    parser.add_argument("--sizes", type=Path, default=SIZES, help="file with the size of each test case")
    parser.add_argument("--cap", type=float, default=3, help="seconds until a backlog is extrapolated; 0: never")
    # kube-scheduler needs about a minute on two cores for SchedulingBasic, which has no cap.
    parser.add_argument("--seconds", type=int, default=180, help="time limit of one case with one scheduler")
    return parser.parse_args()


class Bench:
    """The log of a case has its measurement, so a run can be resumed from the logs."""

    def __init__(self, options: argparse.Namespace) -> None:
        self.options = options
        self.build = build_id()
        self.folder = options.results / "perf"
        self.programs = link_programs(self.folder / "programs", options.kelson)
        workspace = Workspace(options.results / "workspace", UPSTREAM)
        prepare(workspace)
        self.package = CombinedPackage(PERF, workspace, KUBERNETES, f"test/integration/{PERF}")
        self.package.build()
        self.case_folders = {
            case: file.parent
            for file in self.package.source.rglob("performance-config.yaml")
            for case in re.findall(r"^- name: (\w+)", file.read_text(), re.MULTILINE)
        }

    def request(self, case: str, size: str, programs: Path) -> str:
        workload, *changes = size.split()
        params = {name: json.loads(value) for name, value in (change.split("=") for change in changes)}
        own = {"cap": params.pop("cap", self.options.cap), "backlog": params.pop("backlog", 0)}
        schedulers = {"setup": str(self.programs / "kube-scheduler"), "measured": str(programs / "kube-scheduler")}
        return json.dumps({"case": case, "workload": workload, "params": params} | own | schedulers)

    def execute(self, case: str, request: str, log: Path) -> None:
        test = [str(self.package.program), "-test.v", "-test.run=^TestBacklog$"]
        command = isolated(["bash", "-c", WITH_STORE, "bash", *test, f"-test.timeout={self.options.seconds}s"])
        log.write_text(f"{request}\n{self.build}\n")
        with tempfile.TemporaryDirectory() as temporary, log.open("ab") as output:
            environment = {name: value for name, value in os.environ.items() if name not in TUNING}
            environment |= {"PATH": f"{self.programs}:{os.environ['PATH']}", "TMPDIR": temporary}
            environment |= {"KELSON_PACKAGE": PERF, "KELSON_WORKLOAD": request}
            subprocess.run(command, cwd=self.case_folders[case], env=environment, stdout=output, stderr=output)

    def measure(self, case: str, size: str, is_reference: bool) -> Usage | None:
        log = self.folder / f"{case}-{'kube-scheduler' if is_reference else 'kelson'}.log"
        request = self.request(case, size, self.options.peers.resolve() if is_reference else self.programs)
        keeps_reference = is_reference and self.options.keep_reference
        heading = request if keeps_reference else f"{request}\n{self.build}\n"

        def logged() -> Usage | None:
            text = log.read_text(errors="replace") if log.exists() else ""
            found = re.search(r"^measured: (\{.*?\})", text, re.MULTILINE)
            return Usage(**json.loads(found[1])) if found and text.startswith(heading) else None

        keeps = self.options.resume or keeps_reference
        if not (keeps and logged()):
            self.execute(case, request, log)
        usage = logged()
        if not usage:
            print(f"{case} failed; see {log}", flush=True)
        return usage


def main() -> bool:
    options = parse_arguments()
    bench = Bench(options)
    sizes = dict(rows(options.sizes))
    if differing := sizes.keys() ^ bench.case_folders.keys():
        sys.exit(f"{options.sizes} needs one line for each test case; add or remove {', '.join(sorted(differing))}")
    selected = {case: size for case, size in sizes.items() if re.search(options.only, case)}
    runnable = {case: size for case, size in selected.items() if not size.startswith(NOT_RUN)}
    notes = [f"{case}: {size}" for case, size in selected.items() if case not in runnable]

    began = time.monotonic()
    comparisons = []
    print(HEADING, flush=True)
    for number, (case, size) in enumerate(runnable.items(), 1):
        reference = bench.measure(case, size, is_reference=True)
        kelson = bench.measure(case, size, is_reference=False)
        if reference and kelson:
            comparisons.append(Comparison(case, size, reference, kelson))
            print(f"{comparisons[-1].row()}  ({number}/{len(runnable)}, {time.monotonic() - began:.0f} s)", flush=True)
        else:
            notes.append(f"{case}: failed with {'Kelson' if reference else 'kube-scheduler' if kelson else 'both'}")
    report_totals(
        passed=len(comparisons), failed=len(runnable) - len(comparisons), skipped=len(selected) - len(runnable)
    )
    if not comparisons:
        sys.exit("\n".join([*notes, "no test case was measured"]))

    ratios = summary(comparisons)
    for what, value in ratios.items():
        report_figure(what, value)
    rates = [one.ratio for one in comparisons]
    report_ratios({"median throughput": statistics.median(rates), "lowest throughput": min(rates)})
    ending = "\n".join(["", "~: the rest of the backlog was extrapolated at the time cap", *notes, ""])
    table = [HEADING, *(f"{one.row()}  {one.size}" for one in comparisons), *map(": ".join, ratios.items()), ending]
    (bench.folder / "table.txt").write_text("\n".join(table))
    (bench.folder / "plot.svg").write_text(plot(comparisons))
    report_plot(bench.folder / "plot.svg", "scheduler-perf.svg")
    print(f"{ending}table.txt with the sizes, plot.svg and the logs are in {bench.folder}")
    return len(comparisons) == len(runnable)


if __name__ == "__main__":
    sys.exit(not main())
