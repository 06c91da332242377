"""The runner of the suites in suites.toml. `make suite` starts it, and docs/testing.md describes it."""

import argparse
import difflib
import os
import re
import signal
import subprocess
import sys
from collections.abc import Sequence

from measurements.page import publish
from runner.job import MAKE, OPTIONS, Job, Request
from runner.needs import provide
from runner.release import CHECKS, GATE, PERIODIC, Release, require_commit
from runner.results import HEADING, Result, Status
from runner.table import Suite, Table, read_table


def parse_arguments() -> argparse.Namespace:
    parser = argparse.ArgumentParser(description=__doc__)
    parser.add_argument("--goal", required=True, help="make's target: `suite`, the name of one, or `measurements`")
    parser.add_argument("--dry-run", action="store_true", help="only print the commands")
    parser.add_argument("--given", default="", help="the names of the variables on make's command line")
    parser.add_argument("variables", nargs="+", metavar="NAME=VALUE")
    return parser.parse_args()


def request_of(options: argparse.Namespace) -> Request:
    variables = dict(assignment.split("=", 1) for assignment in options.variables)
    given = {name: variables[name] for name in options.given.split() if variables[name]}
    if (program := given.get("PROGRAM")) and not (os.path.isfile(program) and os.access(program, os.X_OK)):
        sys.exit(f"PROGRAM must be the path of a built kelson, and {program} is no executable file")
    if program and "PROFILE" in given:
        sys.exit("PROGRAM is built already; leave out PROFILE")
    if given.get("AGAIN", "1") != "1":
        sys.exit("write AGAIN=1 to start from the beginning, or leave it out")
    if "KEEP" in given and (given["KEEP"], given.get("NAME")) != ("1", PERIODIC):
        sys.exit("only `make periodic-check KEEP=1` keeps the passes of earlier commits; leave KEEP out")

    # A command such as `make soak ARGS="--minutes 600"` runs for as long as it asks.
    minutes = given.get("MINUTES", "" if options.goal == "suite" else "0")
    if not re.fullmatch(r"(\d+(\.\d+)?)?", minutes):
        sys.exit(f"MINUTES must be a number, or 0 for no limit, and not {minutes}")
    return Request(variables, given, float(minutes) if minutes else None)


def hide_options() -> None:
    """Keeps the runner's variables from further makes. `make released` would install PROGRAM as the last release."""
    for name in OPTIONS - {"PROFILE"}:
        os.environ.pop(name, None)
        os.environ["MAKEFLAGS"] = re.sub(rf"(?<!\\) {name}:?=(\\.|\S)*", "", os.environ.get("MAKEFLAGS", ""))


def select(table: Table, request: Request) -> list[Suite]:
    """Returns the suites of NAME. Ends the runner if a name is unknown, or a variable would have no effect."""
    names = request.given["NAME"].replace(",", " ").split()
    if names == ["all"]:
        names = list(table.suites)
    for name in names or [request.given["NAME"]]:
        if name not in table.suites:
            hint = "".join(f" Did you mean {one}?" for one in difflib.get_close_matches(name, table.suites, 1))
            sys.exit(f"There is no suite {name}.{hint} `make suite` lists them.")

    suites = [table.suites[name] for name in dict.fromkeys(names)]
    builds = request.given.keys() & {"PROGRAM", "PROFILE"}
    for variable in [*request.arguments, *builds]:
        if not any(suite.uses("KELSON" if variable in builds else variable) for suite in suites):
            sys.exit(f"{variable} has no effect on {', '.join(names)}; tests/suites/suites.toml has their variables")
    return suites


def list_suites(table: Table, request: Request) -> None:
    # A reader such as `head` may end early.
    signal.signal(signal.SIGPIPE, signal.SIG_DFL)
    last = {result.suite: result for result in request.results.read()}
    print(HEADING)
    for name in table.suites:
        print(last[name].row() if name in last else f"{name:22}-")
    print(f"\nresults are in {request.results.path}")
    print('`make suite NAME="h2spec oidc"`, or NAME=all runs suites; `make help` describes them')


def print_commands(job: Job) -> None:
    for command in [*job.preparation(), job.command]:
        print(command, flush=True)
        if command.startswith(MAKE):
            subprocess.run(f"{command} --dry-run", shell=True, check=True, close_fds=False)


def run_jobs(table: Table, jobs: Sequence[Job], may_resume: bool, keeps_passes: bool) -> dict[Job, Result]:
    """Checks the needs of all jobs before the first one starts. A failure does not stop the later jobs."""
    results: dict[Job, Result] = {}
    for job in jobs:
        if may_resume and keeps_passes and (earlier := job.last_run()) and earlier.status == Status.PASSED:
            print(f"{job.suite.name} has passed at {earlier.commit[:8]}; AGAIN=1 repeats it", flush=True)
            results[job] = earlier
        elif remedies := provide(table.needs_of(job.needs()).values(), job.variables):
            print(f"{job.suite.name} cannot run:", *remedies, sep="\n    ", flush=True)
            results[job] = job.refuse("; ".join(remedies))

    pending = [job for job in jobs if job not in results]
    for number, job in enumerate(pending, 1):
        print(f"running {job.suite.name} ({number} of {len(pending)})", flush=True)
        results[job] = job.run(may_resume)
        if results[job].status == Status.INTERRUPTED:
            raise KeyboardInterrupt
    return {job: results[job] for job in jobs}


def summarize(results: dict[Job, Result], request: Request) -> bool:
    rows = [result.row() for result in results.values()]
    print("", HEADING, *rows, f"\nresults are in {request.results.path}", sep="\n")
    return all(job.accepts(result) for job, result in results.items())


def check_release(table: Table, request: Request, is_dry_run: bool) -> bool:
    is_gate = request.given["NAME"] == GATE
    # A link to the files that have passed the gate.
    approval = request.folder / "approved"
    if not is_dry_run:
        if is_gate:
            approval.unlink(missing_ok=True)
        require_commit()
    release = Release(table, request, request.given["NAME"])
    if is_dry_run:
        print(*release.native_commands(), *release.remaining_commands(), sep="\n")
        for job in release.selected_jobs:
            print(f"# {job.suite.name}", *job.preparation(), job.command, sep="\n")
        return True

    release.build()
    ran = run_jobs(table, release.selected_jobs, may_resume="AGAIN" not in request.given, keeps_passes=True)
    results = {job: ran.get(job) or job.last_run() for job in release.jobs}
    summarize(ran, request)
    lacking = [job.suite.name for job, result in results.items() if not (result and job.accepts(result))]
    if left_out := [name for name in lacking if name not in release.selected]:
        print("ONLY leaves out these, which have not passed:", *left_out)
    print("`make measurements` writes them to the manual")
    print(f"{len(results) - len(lacking)} of {len(results)} entries have passed")
    if lacking or not is_gate:
        return not lacking
    if release.profile != "dist":
        print("no files are approved: a release has the profile dist; leave out PROFILE and PROGRAM")
        return True
    if obstacle := release.obstacle(filter(None, results.values())):
        sys.exit(f"no files are approved: {obstacle}")
    approval.symlink_to(release.files)
    print(f"the gate has passed; publish the files in {approval}")
    return True


def main() -> bool:
    options = parse_arguments()
    request = request_of(options)
    hide_options()
    table = read_table()
    if options.goal == "measurements":
        if not options.dry_run:
            publish(Release(table, request))
        return True
    if options.goal == "suite" and "NAME" not in request.given:
        list_suites(table, request)
        return True
    if options.goal == "suite" and request.given["NAME"] in CHECKS:
        return check_release(table, request, options.dry_run)

    suites = select(table, request) if options.goal == "suite" else [table.suites[options.goal]]
    jobs = [Job(suite, request) for suite in suites]
    if options.dry_run:
        for job in jobs:
            print_commands(job)
        return True

    may_resume = options.goal == "suite" and "AGAIN" not in request.given
    return summarize(run_jobs(table, jobs, may_resume, keeps_passes=len(jobs) > 1), request)


if __name__ == "__main__":
    try:
        sys.exit(not main())
    except KeyboardInterrupt:
        sys.exit("interrupted; `make suite` with the same names and variables continues")
