"""Plays the table tests of KAI Scheduler's actions through Kelson's scheduler, and compares which pods run.

The tables are read from a checkout. The scheduler gets API objects in virtual time, and an evicted pod is created
again. A table of a single action runs with that action and `allocate`; an integration test runs with all actions.
"""

import argparse
import json
import os
import re
import subprocess
import sys
import tempfile
from collections.abc import Iterator
from dataclasses import dataclass
from pathlib import Path
from typing import Any

from lib.arguments import absolute
from lib.checkout import REPOSITORY
from lib.outcomes import FAILED, PASSED, SKIPPED, KnownFailures
from scheduler import kai_objects
from scheduler.go_literals import Evaluator, NotLiteralError, tokenize
from scheduler.kai_objects import DEFAULT_SUBGROUP, Json, SubGroup

PLAYER = "replay::settle::tables_are_played"
TABLE_TYPE = "test_utils.TestTopologyBasic"
ACTIONS = ("allocate", "consolidation", "reclaim", "preempt", "stalegangeviction")
STATES = ("Pending", "Pipelined", "Binding", *kai_objects.ON_A_NODE)
RUNNING_STATES = ("Running", "Binding", "Pipelined")
CONVERSIONS = """ptr.To pointer.Int pointer.Int32 pointer.Int64 pointer.Float64 pointer.Duration types.UID
test_utils.CreateFloat64Pointer int32 int64 uint64 float64"""


def consumers(count: int) -> list[Json]:
    return [{"Resource": "pods", "Name": f"other-{index}", "UID": f"other-{index}"} for index in range(count)]


# What the tables use of other packages. Durations are in seconds.
NAMES: dict[str, Any] = {
    "nil": None,
    "true": True,
    "false": False,
    "math.MaxInt64": 2**63 - 1,
    "fmt.Sprintf": lambda text, *values: text.replace("%v", "%s") % values,
    "time.Millisecond": 0.001,
    "time.Second": 1,
    "time.Minute": 60,
    "time.Hour": 3600,
    "constants.PriorityTrainNumber": 50,
    "constants.PriorityInteractivePreemptibleNumber": 75,
    "constants.PriorityBuildNumber": 100,
    "constants.PriorityInferenceNumber": 125,
    "constants.GPUResource": "gpu",
    "constants.CPUResource": "cpu",
    "constants.SpreadStrategy": "spread",
    "constants.BinpackStrategy": "binpack",
    "common_info.NoMaxAllowedResource": -1,
    "commonconstants.UnlimitedResourceQuantity": -1,
    "commonconstants.DefaultQueueLabel": "kai.scheduler/queue",
    "commonconstants.DefaultQueuePriority": 100,
    "tasks_fake.NodeAffinityKey": kai_objects.NODE_NAME_LABEL,
    "node_info.MigStrategyMixed": "mixed",
    "node_info.MigStrategySingle": "single",
    "v2alpha2.Preemptible": "preemptible",
    "v2alpha2.NonPreemptible": "non-preemptible",
    "resourceapi.ResourceClaimReservedForMaxSize": 256,
    "dra_fake.RandomReservedForReferences": consumers,
    "podgroup_info.DefaultSubGroup": DEFAULT_SUBGROUP,
    "subgroup_info.RootSubGroupSetName": "",
    "subgroup_info.NewSubGroupSet": SubGroup,
    "subgroup_info.NewPodSet": lambda name, minimum, constraint: SubGroup(name, constraint, minimum),
    "jobs_fake.DefaultSubGroup": lambda least: SubGroup("", None, children=[SubGroup(DEFAULT_SUBGROUP, None, least)]),
    **{f"pod_status.{state}": state for state in STATES},
    **dict.fromkeys(CONVERSIONS.split(), lambda value: value),
}


@dataclass
class Table:
    # The file without `_test.go`, and the number of the table in it.
    name: str
    line: int
    fields: Json
    # Why the table cannot be played.
    obstacle: str = ""

    @property
    def action(self) -> str | None:
        """The only action that KAI's test runs."""
        folder = self.name.split("/")[0]
        return folder if folder in ACTIONS else None

    def tasks(self) -> Iterator[tuple[str, Json, Json]]:
        for job in self.fields["Jobs"]:
            for index, task in enumerate(job["Tasks"]):
                yield f"{job['Name']}-{index}", job, task


def is_literal(tokens: list[str], position: int) -> bool:
    """Whether a literal follows the type at a position, and not the body of a function that returns the type."""
    is_result = tokens[position - 1] == ")" or tokens[position - 3 : position] == [")", "[", "]"]
    return tokens[position + 1] == "{" and not is_result


def read_tables(folder: Path) -> Iterator[Table]:
    for file in sorted(folder.rglob("*_test.go")):
        if "benchmark" in file.name:
            continue
        source = file.read_text()
        tokens = tokenize(source)
        places = [at for at, token in enumerate(tokens) if token == TABLE_TYPE]
        lines = [source.count("\n", 0, found.start()) + 1 for found in re.finditer(re.escape(TABLE_TYPE), source)]
        starts = [(at, line) for at, line in zip(places, lines, strict=True) if is_literal(tokens, at)]
        for number, (start, line) in enumerate(starts, 1):
            name = f"{file.relative_to(folder)}".removesuffix("_test.go") + f"#{number}"
            try:
                fields = Evaluator(tokens, start, NAMES).expression()
            except NotLiteralError as error:
                yield Table(name, line, {}, "NUMA zones" if "numa" in file.name else f"no literal: {error}")
                continue
            has_results = fields.get("JobExpectedResults") or fields.get("TaskExpectedResults")
            yield Table(name, line, fields, "" if has_results else "Go code checks the result")


def configuration(table: Table) -> Json:
    arguments: Json = {"allowConsolidatingReclaim": True}
    if table.action:
        arguments["actions"] = sorted({"allocate", table.action})
    plugins = [{"name": name} for name in ("Queues", "GPUPacking", "SmallestTopologyDomain")]
    profile = {
        "schedulerName": kai_objects.SCHEDULER,
        "plugins": {"multiPoint": {"enabled": plugins}},
        "pluginConfig": [{"name": "Queues", "args": arguments}],
    }
    return {"apiVersion": "kubescheduler.config.k8s.io/v1", "kind": "KubeSchedulerConfiguration", "profiles": [profile]}


def scenario(table: Table) -> Json:
    """Returns the input of the player."""
    objects = kai_objects.fixed_objects(table.fields)
    jobs = sorted(table.fields["Jobs"], key=lambda job: -job.get("Priority", 0))
    ages = {job["Name"]: 60 * (job.get("JobAgeInMinutes") or len(jobs) - index) for index, job in enumerate(jobs)}
    # KAI's integration tests run without a grace period for stale gangs.
    grace_period = None if table.action else "0s"
    groups = {job["Name"]: kai_objects.pod_group(job, ages[job["Name"]], grace_period) for job in jobs}
    claims = table.fields.get("TestDRAObjects", {}).get("ResourceClaims", [])
    only_evicts_stale_gangs = table.action == "stalegangeviction"

    pods = []
    for name, job, task in table.tasks():
        waiting = kai_objects.waiting_pod(name, job, task, "subGroups" in groups[job["Name"]]["spec"])
        if only_evicts_stale_gangs:
            # KAI's test places no pod, so its gangs stay incomplete.
            waiting["spec"]["nodeSelector"] = {"absent": "true"}
        used = [claim["name"] for claim in waiting["spec"]["resourceClaims"]]
        terminates = task.get("State") == "Releasing" and not (job.get("DeleteJobInTest") and not table.action)
        pod = {
            "created": 1000 * (kai_objects.START - ages[job["Name"]]),
            "initial": kai_objects.initial_pod(waiting, job, task),
            "replacement": None if terminates and table.action else waiting,
            "terminates": terminates,
            "claims": [kai_objects.resource_claim(claim) for claim in claims if claim["Name"] in used],
        }
        pods.append(pod)
    return {
        "name": table.name,
        "configuration": configuration(table),
        "objects": objects + list(groups.values()),
        "pods": sorted(pods, key=lambda pod: int(pod["created"])),
        "start": 1000 * kai_objects.START,
        "duration": 2000 if only_evicts_stale_gangs else 30_000,
    }


def differences(table: Table, outcome: Json) -> list[str]:
    if "error" in outcome:
        return [outcome["error"]]
    found = []
    for name, job, task in table.tasks():
        of_job = table.fields.get("JobExpectedResults", {}).get(job["Name"])
        expected = table.fields.get("TaskExpectedResults", {}).get(name, of_job)
        state = task.get("State", "Pending")
        if expected is None or state in ("Succeeded", "Failed"):
            continue
        status = expected.get("Status", "Pending")
        if status.endswith("Releasing") and state == status:
            continue
        pod = outcome["pods"][name]
        if status == "Releasing":
            agrees = pod["evictions"] > 0
        elif status == "Running" and table.action:
            agrees = bool(pod["node"]) and not pod["evictions"]
        else:
            agrees = bool(pod["node"]) == (status in RUNNING_STATES)
        if not agrees:
            here = f"runs on {pod['node']}" if pod["node"] else f"waits ({pod['message'][:200]})"
            found.append(f"{name}: was {state}, KAI has {status}; here it {here} after {pod['evictions']} evictions")
    return found


def play(player: list[str], scenarios: list[Json], folder: Path) -> dict[str, Json]:
    given, results = folder / "scenarios.json", folder / "outcomes.json"
    given.write_text(json.dumps(scenarios))
    variables = os.environ | {"KELSON_TEST_SCENARIOS": str(given), "KELSON_TEST_OUTCOMES": str(results)}
    command = [*player, "--exact", PLAYER]
    run = subprocess.run(command, env=variables, cwd=REPOSITORY, capture_output=True, text=True, check=False)
    if run.returncode:
        sys.exit(run.stdout + run.stderr)
    return dict(json.loads(results.read_text()))


def main() -> None:
    parser = argparse.ArgumentParser(description=__doc__)
    parser.add_argument("checkout", type=absolute, help="of kai-scheduler/KAI-Scheduler")
    parser.add_argument("--only", default="", metavar="REGEX", help="names of tables, such as reclaim/reclaimGang#2")
    parser.add_argument("--player", help="the compiled unit tests of kelson-scheduler; by default cargo builds them")
    parser.add_argument("--keep", type=absolute, help="a folder that gets the objects and the outcomes")
    options = parser.parse_args()
    # With the whole workspace, the crates have the features of `make test`, and are not compiled again.
    player = [options.player] if options.player else ["cargo", "test", "-q", "--workspace", "--lib", "--"]

    every_table = read_tables(options.checkout / "pkg/scheduler/actions")
    tables = [table for table in every_table if re.search(options.only, table.name)]
    with tempfile.TemporaryDirectory() as scratch:
        scenarios = [scenario(table) for table in tables if not table.obstacle]
        outcomes = play(player, scenarios, options.keep or Path(scratch))

    verdicts = {}
    for table in tables:
        if table.obstacle:
            print(f"not played: {table.name} (line {table.line}): {table.obstacle}")
            verdicts[table.name] = SKIPPED
            continue
        found = differences(table, outcomes[table.name])
        verdicts[table.name] = FAILED if found else PASSED
        if found:
            print(f"differs: {table.name} (line {table.line})", *found[:4], sep="\n    ")
    known = KnownFailures(REPOSITORY / "tests/suites/known/kai.txt")
    sys.exit(0 if known.judge(verdicts, complete=not options.only) else 1)


if __name__ == "__main__":
    main()
