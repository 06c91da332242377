"""`kelson check` on releases of four public operators. It must find the reported bugs, and no others."""

import argparse
import json
import os
import re
import shlex
import subprocess
import sys
import tempfile
from dataclasses import dataclass, field
from pathlib import Path
from typing import Any

from lib.arguments import path_parser
from lib.control_plane import isolated
from lib.go_modules import Workspace
from lib.outcomes import report_checks

SCENARIOS = Path(__file__).absolute().with_suffix("")


@dataclass(frozen=True)
class Operator:
    name: str
    module: str
    version: str
    package: str = "."

    def build(self, folder: Path) -> tuple[Path, Path]:
        """Returns the source and the program. The module's own go.mod applies, because libraries affect the bugs."""
        source = Path(Workspace(folder).download([f"{self.module}@{self.version}"])[self.module]["Dir"])
        program = folder / f"{self.name}-{self.version}"
        if not program.exists():
            print(f"building {program.name}", flush=True)
            Workspace(source).go("build", "-trimpath", "-ldflags=-s -w", "-o", program, self.package)
        return source, program


@dataclass(frozen=True)
class Case:
    """A check, with the signatures of its findings. docs/tasks/check.md has the cause of each."""

    operator: Operator
    required: tuple[str, ...] = ()
    # These bugs depend on timing, or their faults come late in the plan.
    possible: tuple[str, ...] = ()
    variables: dict[str, str] = field(default_factory=dict)
    # A case of the scenario that Kelson derives, and a kind of faults. Without them, the scenario is a file.
    derived: tuple[str, str] | None = None
    most_runs: int = sys.maxsize


KUBERAY = Operator("kuberay", "github.com/ray-project/kuberay/ray-operator", "v1.5.0")
LWS = Operator("lws", "sigs.k8s.io/lws", "v0.10.0", "./cmd")
JOBSET = Operator("jobset", "sigs.k8s.io/jobset", "v0.12.0")
RABBITMQ = Operator("rabbitmq", "github.com/rabbitmq/cluster-operator", "v1.6.0")
SUSPENDED_PODS = tuple(f"leaked-object Pod train-{name}" for name in ("head", "head-*", "small-worker-*"))
CASES = {
    "kuberay": Case(
        KUBERAY,
        required=("duplicated-object Pod train-head-*",),
        possible=(*SUSPENDED_PODS, "duplicated-object Pod train-small-worker-*"),
    ),
    "kuberay-fixed": Case(KUBERAY, possible=SUSPENDED_PODS, variables={"ENABLE_DETERMINISTIC_HEAD_POD_NAME": "true"}),
    "lws": Case(
        LWS,
        required=("missed-replacement Pod serve-*",),
        possible=(
            "leaked-object ControllerRevision serve-*-*",
            "different-field LeaderWorkerSet serve status.conditions[Progressing].lastTransitionTime",
        ),
    ),
    "jobset": Case(JOBSET),
    "rabbitmq-648": Case(
        RABBITMQ,
        required=("wrong-deletion StatefulSet sample-server",),
        derived=("recreate", "stale-spec"),
        most_runs=2,
    ),
    "rabbitmq-653": Case(
        RABBITMQ,
        required=("wrong-deletion StatefulSet sample-server",),
        derived=("grow-persistence.storage", "stale-spec"),
        most_runs=2,
    ),
    "rabbitmq-758": Case(
        RABBITMQ,
        required=("history-dependence StatefulSet sample-server spec.replicas",),
        derived=("scale-replicas", "missed-step"),
        most_runs=2,
    ),
    "rabbitmq-782": Case(
        RABBITMQ,
        required=("different-field PersistentVolumeClaim persistence-sample-server-* spec.resources.requests.storage",),
        derived=("grow-persistence.storage", "crash"),
        most_runs=3,
    ),
}


def check(name: str, options: argparse.Namespace) -> Any:
    """Returns the report. Progress goes to standard error."""
    case = CASES[name]
    source, program = case.operator.build(options.results)
    command = [options.kelson, "check", "--operator", shlex.quote(str(program)), f"--jobs={options.jobs}"]
    if case.derived:
        # The longest pause of RabbitMQ's operator is 3 s.
        command += ["--case", case.derived[0], "--faults", case.derived[1], "--patience=5s"]
    else:
        command += ["--scenario", SCENARIOS / f"{case.operator.name}.yaml"]
    command += [f"--runs={min(options.runs, case.most_runs)}"]
    command += ["-o", "json", "--html", options.results / f"{name}.html"]

    print(f"checking {name}", flush=True)
    with tempfile.TemporaryDirectory() as home:
        Path(home, "kubectl").symlink_to(options.kubectl)
        environment = {"HOME": home, "PATH": f"{home}:{os.environ['PATH']}", "SOURCE": str(source), **case.variables}
        done = subprocess.run(isolated(command), cwd=source, env=environment, stdout=subprocess.PIPE, text=True)
    (options.results / f"{name}.json").write_text(done.stdout)
    if done.returncode not in (0, 1):
        sys.exit(f"{name}: `kelson check` has the exit code {done.returncode}")
    return json.loads(done.stdout)


def judge(name: str, report: Any) -> bool:
    """Prints the rows of a case, and returns whether it has passed."""
    case = CASES[name]
    found = {finding["signature"] for failure in report["failures"] for finding in failure["findings"]}
    known = found & {*case.required, *case.possible}
    injected = sum(run["injected"] for run in report["runs"])

    complaints = [f"not found: {signature}" for signature in case.required if signature not in found]
    complaints += [f"unexpected: {signature}" for signature in sorted(found - known)]
    if injected < len(report["runs"]) / 2:
        complaints.append("most runs did not reach their faults")

    result = "failed" if complaints else "passed"
    print(f"{name:16}{len(report['runs']):4}{injected:10}{report['seconds']:9.0f}  {result}")
    for line in [*sorted(known), *complaints]:
        print(f"  {line}")
    return not complaints


def main() -> bool:
    parser = path_parser(__doc__, "kelson", "kubectl", "results")
    parser.add_argument("--only", default="", help="pattern of the cases to run")
    parser.add_argument("--runs", type=int, default=50, help="runs with faults in each case")
    parser.add_argument("--jobs", type=int, default=8, help="runs at a time")
    options = parser.parse_args()
    names = [name for name in CASES if re.search(options.only, name)]
    if not names:
        parser.error(f"--only matches none of {', '.join(CASES)}")

    options.results.mkdir(parents=True, exist_ok=True)
    reports = {name: check(name, options) for name in names}

    print(f"{'CASE':16}RUNS  INJECTED  SECONDS  RESULT")
    results = [judge(name, report) for name, report in reports.items()]
    print(f"reports are in {options.results}")
    return report_checks(results)


if __name__ == "__main__":
    sys.exit(not main())
