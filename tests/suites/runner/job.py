"""One suite with the variables of a command line: what it builds, what it runs, and its result."""

import math
import os
import re
import tempfile
import time
from dataclasses import dataclass
from datetime import UTC, datetime
from functools import cache
from pathlib import Path

from lib.checkout import BUILD_VARIABLE, Sources, current_sources, file_digest
from lib.outcomes import REPORT_VARIABLE
from runner.processes import succeeds
from runner.results import UNFINISHED, Result, ResultFile, Status
from runner.table import Suite, expand

MAKE = "make --no-print-directory"
# Only a step of a build that hangs takes so long.
BUILD_SECONDS = 6 * 3600
# The variables that are for the runner, and those that say where things are. All others are arguments of a suite.
OPTIONS = {"NAME", "AGAIN", "KEEP", "MINUTES", "PROGRAM", "PROFILE", "RESULTS"}
PLACES = {"CACHE", "CARGO_TARGET_DIR", "KUBECTL", "PEERS", "RELEASED", "ROCKSDB"}

# Each entry of a release has a request of its own, for the same program of 100 MB.
cached_digest = cache(file_digest)


@dataclass(frozen=True)
class Request:
    # The values of make's variables, and the part of them that its command line has set.
    variables: dict[str, str]
    given: dict[str, str]
    # In place of the table's limit; 0 is none.
    minutes: float | None

    @property
    def arguments(self) -> dict[str, str]:
        return {name: value for name, value in self.given.items() if name not in OPTIONS | PLACES}

    @property
    def folder(self) -> Path:
        return Path(self.variables["CACHE"], "suites").absolute()

    @property
    def results(self) -> ResultFile:
        return ResultFile(Path(self.given.get("RESULTS") or self.folder / "results.jsonl"))

    @property
    def program_digest(self) -> str:
        """Empty if a release has not built its program, because no selected entry needs it."""
        program = Path(self.given["PROGRAM"])
        return cached_digest(program) if program.exists() else ""


class Job:
    def __init__(self, suite: Suite, request: Request) -> None:
        self.suite = suite
        self.request = request
        self.arguments = {name: value for name, value in request.arguments.items() if suite.uses(name)}
        self.is_prebuilt = suite.uses("KELSON") and "PROGRAM" in request.given

        self.profile = expand(suite.profile, request.variables)
        if self.is_prebuilt:
            self.profile = "prebuilt"
        elif suite.uses("KELSON"):
            self.profile = request.given.get("PROFILE", self.profile)
        built = Path(
            request.variables["CARGO_TARGET_DIR"], "debug" if self.profile == "dev" else self.profile, "kelson"
        )
        self.variables = request.variables | {
            "KELSON": os.path.abspath(request.given.get("PROGRAM", built)),
            "DRIVER": "tests/suites/driver.py",
            "MAKE": MAKE,
        }
        self.command = expand(suite.command, self.variables)

    def needs(self) -> str:
        return f"{self.suite.needs} {'' if self.arguments else self.suite.default_needs}"

    def is_meant_to_check(self) -> bool:
        return {"-h", "--help", self.suite.without_checks}.isdisjoint(self.arguments.get("ARGS", "").split())

    def preparation(self) -> list[str]:
        """Returns the commands that build the program and its peers."""
        targets = [self.suite.make] if self.suite.make else []
        if self.suite.uses("KELSON") and not self.is_prebuilt:
            targets.insert(0, "build" if self.profile == "dev" else f"compile PROFILE={self.profile}")
        if (
            self.suite.uses("KUBECTL")
            and "peers" not in self.suite.make
            and not os.path.exists(self.variables["KUBECTL"])
        ):
            targets.append("etcd-peers")

        steps = []
        goals = expand(" ".join(targets), self.variables)
        # With only assignments, make would run its first target.
        if any(not re.match(r"\w+=", word) for word in goals.split()):
            steps.append(f"{MAKE} {goals}")
        return steps + self.peer_builds() + expand(self.suite.prepare, self.variables).splitlines()

    def peer_builds(self) -> list[str]:
        """Returns the command that builds programs of Kubernetes, if the suite has any."""
        peers = expand(self.suite.peers, self.variables)
        return [f'bash .ci/kubernetes "{self.variables["PEERS"]}" {peers}'] if peers else []

    def sources(self) -> Sources:
        return current_sources()

    def new_result(self) -> Result:
        sources = self.sources()
        return Result(
            suite=self.suite.name,
            commit=sources.commit,
            changes=sources.changes,
            program=self.request.program_digest if self.is_prebuilt else "",
            profile=self.profile,
            command=self.command,
            arguments=self.arguments,
            began=datetime.now(UTC).isoformat(timespec="seconds"),
        )

    def history(self) -> list[Result]:
        results = self.request.results.read()
        return [result for result in results if result.suite == self.suite.name and result.status != Status.NOT_RUN]

    def last_run(self) -> Result | None:
        """Returns the last run of this build with these arguments."""
        same = list(filter(self.new_result().repeats, self.history()))
        return same[-1] if same else None

    def have_sources_changed(self, result: Result) -> bool:
        return result.commit != "unknown" and current_sources() != Sources(result.commit, result.changes)

    def accepts(self, result: Result) -> bool:
        return result.status == Status.PASSED or (result.status == Status.EMPTY and not self.is_meant_to_check())

    def refuse(self, reason: str) -> Result:
        result = self.new_result()
        result.status = Status.NOT_RUN
        result.reason = reason
        self.request.results.append(result)
        return result

    def environment(self, result: Result, report: str) -> dict[str, str]:
        environment = os.environ | {REPORT_VARIABLE: report, BUILD_VARIABLE: result.build, "PYTHONUNBUFFERED": "1"}
        if not self.suite.is_target:
            # Drivers run the Makefiles of other projects, which have their own meaning for a variable such as ARGS.
            for name in ("MAKEFLAGS", "MAKEOVERRIDES"):
                environment.pop(name, None)
        # make has looked for the library before the preparation could fetch it.
        if Path(self.variables["ROCKSDB"], "librocksdb.so").exists():
            environment["ROCKSDB_LIB_DIR"] = self.variables["ROCKSDB"]
        return environment

    def run(self, may_resume: bool) -> Result:
        result = self.new_result()
        self.request.folder.mkdir(parents=True, exist_ok=True)
        log = self.request.folder / f"{self.suite.name}-{time.strftime('%Y%m%d-%H%M%S')}-{os.getpid()}.log"
        result.log = str(log)
        for step in self.preparation():
            try:
                if not succeeds(step, os.environ, log, BUILD_SECONDS):
                    return self.refuse(f"`{step}` has failed; see {log}")
            except TimeoutError:
                return self.refuse(f"`{step}` has not ended; see {log}")

        command = self.command
        # The driver's folder has the outcomes of the last run only.
        for last in self.history()[-1:]:
            is_same_build = result.repeats(last) and result.program == last.program
            if may_resume and self.suite.resumes and last.status in UNFINISHED and is_same_build:
                print(f"continuing the run of {last.began}", flush=True)
                command += " --resume"
                result.seconds = last.seconds

        self.request.results.append(result)
        self.execute(command, result)
        if self.have_sources_changed(result):
            result.changes = "unknown"
            result.reason = "; ".join(filter(None, [result.reason, "the sources have changed during the run"]))
        self.request.results.append(result)
        return result

    def execute(self, command: str, result: Result) -> None:
        minutes = self.suite.minutes if self.request.minutes is None else self.request.minutes
        log = Path(result.log)
        began = time.monotonic()
        has_succeeded = False
        with tempfile.NamedTemporaryFile("r", dir=self.request.folder, suffix=".totals") as report:
            try:
                has_succeeded = succeeds(command, self.environment(result, report.name), log, minutes * 60 or math.inf)
            except TimeoutError:
                result.status = Status.TIMED_OUT
                result.reason = f"the limit is {minutes:g} minutes; MINUTES sets another"
            except KeyboardInterrupt:
                result.status = Status.INTERRUPTED
            result.add_report(report.read())

        result.seconds = round(result.seconds + time.monotonic() - began, 1)
        if self.suite.counts:
            result.add_output(log.read_text(errors="replace"), self.suite.counts)
        if result.status == Status.STARTED:
            misses = result.check_floors(self.suite.floors)
            result.conclude(has_succeeded)
            if result.status == Status.FAILED:
                result.reason = "; ".join([*misses, f"see {log}"])
