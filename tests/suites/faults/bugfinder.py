"""`kelson check`, `kelson chaos` and KELSON_FAULTS on the operator of tests/peers/operator, which has six bugs."""

import json
import os
import re
import subprocess
import sys
import tempfile
import time
from collections.abc import Callable
from concurrent.futures import ThreadPoolExecutor
from functools import partial
from pathlib import Path
from typing import Any

from faults.bugfinder_chaos import FAULTS, SOURCE, check_fault
from lib.arguments import path_parser
from lib.control_plane import is_isolated, link_programs, restart_isolated
from lib.outcomes import report_checks

# The finding that each bug must give.
BUGS = {
    "remembered-host": "leaked-object Service beta",
    "generated-name": "duplicated-object Secret shop-token-*",
    "strict-cleanup": "stuck-finalizer Site example.com/route",
    "trusted-cache": "wrong-deletion Secret shop-key",
    "sticky-error": "endless-writes Site",
    "ignored-conflict": "different-field Deployment shop spec.template.spec.containers[server].image",
}
# The target of 120 s, and what the long wait of 65 s adds to the patience of 12 s.
FIND_SECONDS = 120 + 53
REPEATED_SHARE = 0.9
# A replay waits for most of its time.
CONCURRENT_REPLAYS = 10
SEEDS = range(1, 21)
# Only a command that hangs takes so long.
COMMAND_SECONDS = 3600


def run(command: list[str], log: Path, **variables: str) -> subprocess.CompletedProcess[str]:
    """Runs a command in the operator's folder, and appends its output to the log."""
    environment = os.environ | variables
    done = subprocess.run(command, cwd=SOURCE, env=environment, capture_output=True, text=True, timeout=COMMAND_SECONDS)
    with log.open("a") as file:
        print(variables, *command, f"\n{done.stderr}{done.stdout}", file=file)
    return done


def check(operator: str, log: Path, *flags: str) -> Any:
    command = ["kelson", "check", "--operator", operator, "--scenario", "scenario.yaml", *flags]
    done = run([*command, "-o", "json", f"--html={log.with_suffix('.html')}"], log)
    assert done.returncode in (0, 1), f"exit code {done.returncode}"
    report = json.loads(done.stdout)
    assert done.returncode == bool(report["failures"]), "the exit code contradicts the report"
    return report


def bug_is_found(bug: str, repeats: int, log: Path) -> str:
    began = time.monotonic()
    report = check(f"site-operator --bug {bug}", log, "--fail-fast")
    seconds = time.monotonic() - began

    assert report["failures"], "not found"
    failure = report["failures"][0]
    finding = failure["findings"][0]
    assert finding["signature"] == BUGS[bug], f"found {finding['signature']}"
    assert len(failure["faults"]) == 1, f"it needs one fault, not {failure['faults']}"

    with ThreadPoolExecutor(CONCURRENT_REPLAYS) as pool:
        replays = list(pool.map(lambda _: run(["sh", "-c", failure["repeat"]], log), range(repeats)))
    repeated = sum(done.returncode == 1 and f"Failure 1: {finding['signature']}" in done.stdout for done in replays)
    fault = failure["faults"][0].split()[0]
    result = f"{finding['kind']:17}  {fault:13}  found in {seconds:3.0f} s, repeated {repeated} of {repeats}"
    assert seconds <= FIND_SECONDS and repeated >= REPEATED_SHARE * repeats, result
    return result


def nothing_is_found(runs: int, log: Path) -> str:
    # Some combinations do not reach their faults, and do not count.
    report = check("site-operator --leader-elect", log, f"--runs={runs + runs // 10}")
    suspects = [run["name"] for run in report["runs"] if run["signatures"] or run["unconfirmed"] or run["error"]]
    assert not report["failures"] and not suspects, f"{len(report['failures'])} failures, in {suspects}"

    injected = sum(run["injected"] for run in report["runs"])
    result = f"no finding in {len(report['runs'])} runs, of which {injected} reached their faults"
    assert injected >= runs, result
    return result


def envtest(bug: str, faults: str, log: Path) -> subprocess.CompletedProcess[str]:
    return run(["site-operator.test", *([f"-bug={bug}"] if bug else [])], log, KELSON_FAULTS=faults)


def envtest_misses_the_bugs(log: Path) -> str:
    for bug in ["", *BUGS]:
        assert envtest(bug, "", log).returncode == 0, f"the suite fails with {bug or 'no bug'}"
    return "passes with each bug"


def envtest_exposes_a_bug(log: Path) -> str:
    def is_exposed(seed: int) -> bool:
        return "Secrets: got" in envtest("generated-name", f"seed={seed}", log).stdout

    seeds = list(filter(is_exposed, SEEDS))
    assert seeds, "no seed exposes the bug"
    assert all(map(is_exposed, seeds)), f"not all of the seeds {seeds} repeat it"
    return f"fails with generated-name for {len(seeds)} of {len(SEEDS)} seeds, and again for each of them"


def envtest_passes_with_faults(log: Path) -> str:
    failed = [seed for seed in SEEDS if envtest("", f"seed={seed}", log).returncode]
    assert not failed, f"fails for the seeds {failed}"
    return f"passes for {len(SEEDS)} seeds"


def install(programs: Path, kelson: Path, kubectl: Path) -> None:
    link_programs(programs, kelson)
    # client-go sends the program's name as its user agent, so a rule can spare the standby.
    for name, target in {"kelson": kelson, "kubectl": kubectl, "standby": programs / "site-operator"}.items():
        (programs / name).unlink(missing_ok=True)
        (programs / name).symlink_to(target)

    print("building the operator and its suite", flush=True)
    for command in (["build"], ["test", "-c"]):
        subprocess.run(["go", *command, "-trimpath", "-o", f"{programs}/", "."], cwd=SOURCE, check=True)


def print_row(name: str, case: Callable[[Path], str], results: Path) -> bool:
    """Runs a case, and returns whether it has passed."""
    log = results / f"{name.replace('/', '-')}.log"
    log.write_text("")
    print(f"{name:24}", end="", flush=True)
    began = time.monotonic()
    try:
        result = f"passed  {case(log)}"
    except (AssertionError, TimeoutError, subprocess.SubprocessError) as error:
        result = f"failed  {error}; see {log}"
    print(f"{time.monotonic() - began:7.0f}  {result}", flush=True)
    return result.startswith("passed")


def main() -> bool:
    parser = path_parser(__doc__, "kelson", "kubectl", "results")
    parser.add_argument("--only", default="", help="pattern of the cases to run")
    parser.add_argument("--repeats", type=int, default=10, help="runs of each printed command")
    parser.add_argument("--runs", type=int, default=200, help="runs with faults of the corrected operator")
    options = parser.parse_args()

    cases: dict[str, Callable[[Path], str]] = {
        **{f"check/{bug}": partial(bug_is_found, bug, options.repeats) for bug in BUGS},
        "check/corrected": partial(nothing_is_found, options.runs),
        "envtest/no-faults": envtest_misses_the_bugs,
        "envtest/bug": envtest_exposes_a_bug,
        "envtest/corrected": envtest_passes_with_faults,
        **{f"chaos/{fault}": partial(check_fault, fault) for fault in FAULTS},
    }
    names = list(filter(re.compile(options.only).search, cases))
    if not names:
        parser.error(f"--only matches none of {', '.join(cases)}")

    programs = options.results / "bin"
    if not is_isolated():
        install(programs, options.kelson, options.kubectl)
        restart_isolated()

    with tempfile.TemporaryDirectory() as home:
        os.environ.update(HOME=home, TMPDIR=home, KUBECONFIG=f"{home}/kubeconfig", KUBEBUILDER_ASSETS=str(programs))
        os.environ["PATH"] = f"{programs}:{os.environ['PATH']}"
        print(f"{'CASE':24}SECONDS  RESULT")
        return report_checks([print_row(name, cases[name], options.results) for name in names])


if __name__ == "__main__":
    sys.exit(not main())
