"""`kelson check` on a correct operator that is written with kopf, which repeats a failed handler after 60 s."""

import argparse
import json
import os
import shlex
import subprocess
import sys
import tempfile
from collections.abc import Sequence
from pathlib import Path
from typing import Any

from lib.arguments import path_parser
from lib.checkout import REPOSITORY
from lib.control_plane import isolated
from lib.outcomes import checked

SOURCE = REPOSITORY / "tests/peers/kopf"
RETRY_SECONDS = 60
# The handler fails at this write, and the Cache has no status until kopf runs it again.
FAILED_HANDLER = "error verb=create resource=secrets name=shop write=1"
# finalizer.py describes what follows.
LOST_FINALIZER = "lost-response verb=patch resource=caches.example.com name=shop write=1"


def install(folder: Path) -> Path:
    """Returns the program `kopf`."""
    if not (folder / "bin/pip").exists():
        subprocess.run([sys.executable, "-m", "venv", folder], check=True)
    subprocess.run([folder / "bin/pip", "install", "-q", "-r", SOURCE / "requirements.txt"], check=True)
    return folder / "bin/kopf"


def check(name: str, kopf: Path, options: argparse.Namespace, *flags: str, modules: Sequence[str] = ()) -> Any:
    """Returns the report. Progress goes to standard error."""
    operator = shlex.join([str(kopf), "run", "--standalone", "--all-namespaces", "cache_operator.py", *modules])
    command = [options.kelson, "check", "--operator", operator, "--scenario", "scenario.yaml", *flags]
    command += [f"--jobs={options.jobs}", "-o", "json", "--html", options.results / f"{name}.html"]
    with tempfile.TemporaryDirectory() as home:
        environment = {"HOME": home, "PATH": os.environ["PATH"], "PYTHONDONTWRITEBYTECODE": "1"}
        done = subprocess.run(isolated(command), cwd=SOURCE, env=environment, stdout=subprocess.PIPE, text=True)
    (options.results / f"{name}.json").write_text(done.stdout)
    if done.returncode not in (0, 1):
        sys.exit(f"{name}: `kelson check` has the exit code {done.returncode}")
    return json.loads(done.stdout)


def nothing_is_found(kopf: Path, options: argparse.Namespace) -> bool:
    report = check("correct", kopf, options, *([f"--faults={options.faults}"] if options.faults else []))
    runs = report["runs"]
    suspects = [run["name"] for run in runs if run["signatures"] or run["unconfirmed"] or run["error"]]
    for name in suspects:
        print(f"  a finding or an error in: {name}")

    injected = [run for run in runs if run["injected"]]
    late = sum(run["seconds"] > RETRY_SECONDS for run in injected)
    extent = f"{len(injected)} of {len(runs)} runs reached their faults, {late} took over {RETRY_SECONDS} s"
    return checked(f"no finding: {extent}", not report["failures"] and not suspects)


def the_long_wait_is_needed(kopf: Path, options: argparse.Namespace) -> bool:
    report = check("short-wait", kopf, options, "--long-wait=12s", f"--replay={FAILED_HANDLER}")
    return checked("without the long wait, a failed handler is a finding", bool(report["failures"]))


def the_bug_of_kopf_is_found(kopf: Path, options: argparse.Namespace) -> bool:
    report = check("finalizer", kopf, options, f"--replay={LOST_FINALIZER}", modules=["finalizer.py"])
    found = [finding["signature"] for failure in report["failures"] for finding in failure["findings"]]
    return checked("kopf drops an object whose finalizer gets no response", "missing-object Secret shop" in found)


def main() -> bool:
    cases = {"correct": nothing_is_found, "short-wait": the_long_wait_is_needed, "finalizer": the_bug_of_kopf_is_found}
    parser = path_parser(__doc__, "kelson", "results")
    parser.add_argument("--only", choices=cases, help="the case to run")
    parser.add_argument("--faults", help="kinds of faults; all by default")
    parser.add_argument("--jobs", type=int, default=16, help="runs at a time; most of them only wait")
    options = parser.parse_args()

    options.results.mkdir(parents=True, exist_ok=True)
    kopf = install(options.results / "venv")
    results = [case(kopf, options) for name, case in cases.items() if options.only in (None, name)]
    print(f"reports are in {options.results}")
    return all(results)


if __name__ == "__main__":
    sys.exit(not main())
