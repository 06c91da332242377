"""The part of the differential test that plays scenarios on whole control planes, and hands them over.

The Go program writes a transcript of each run. Those of Kubernetes are kept: a scenario depends only on its seed.
"""

import argparse
import contextlib
import hashlib
import json
import re
import shutil
from collections import Counter, defaultdict
from collections.abc import Iterable
from concurrent.futures import ThreadPoolExecutor
from dataclasses import dataclass, replace
from pathlib import Path
from typing import Any

from kubernetes import differential_planes
from kubernetes.differential_planes import KELSON, KUBERNETES, Cluster
from kubernetes.differential_program import WORDING, commands_to, unlisted_examples, write_differences
from lib.checkout import KNOWN
from lib.outcomes import KnownFailures, checked, report_totals
from lib.releases import UPSTREAM

# The first and the second owner of the data.
HAND_OVERS = {"to-kelson": (KUBERNETES, KELSON), "to-kubernetes": (KELSON, KUBERNETES)}
# Runs on each side in the first repetition. Most of what chance has caused is gone after them.
FIRST_RUNS = 3
# Scenarios in which one fault is planted in each batch, until it is found.
FAULT_ATTEMPTS = 3
# The files of the Go program that have no effect on a transcript.
COMPARING = {"scenario_compare.go", "scenario_facts.go"}


def positive(text: str) -> int:
    if int(text) < 1:
        raise argparse.ArgumentTypeError("must be at least 1")
    return int(text)


def add_arguments(parser: argparse.ArgumentParser) -> None:
    add = parser.add_argument_group("whole control planes").add_argument
    add("--scenarios", type=positive, help="number of scenarios")
    add("--hand-overs", type=positive, help="number of scenarios to hand over; even seeds go to Kelson, odd ones back")
    add("--faults", action="store_true", help="plant faults in Kelson's controllers and reads, which must be found")
    add("--against-itself", action="store_true", help="run Kubernetes on both sides, which must show no difference")
    add("--batch", type=positive, default=100, help="scenarios that share a control plane")
    add("--runs", type=positive, default=12, help="runs on each side that confirm a difference")
    add("--keep-transcripts", action="store_true", help="judge Kelson's transcripts of the last run again")


@dataclass(frozen=True)
class Case:
    seed: int
    # Kelson, or a key of HAND_OVERS.
    subject: str = KELSON
    # The indexes of the stages; all if it is empty.
    stages: tuple[int, ...] = ()
    fault: str = ""

    def reference(self) -> Case:
        return replace(self, subject=KUBERNETES, fault="")


def recordings_folder(options: argparse.Namespace) -> Path:
    """The name has a digest of all that a transcript depends on."""
    sources = [path for path in (UPSTREAM / "differential").glob("scenario*") if path.name not in COMPARING]
    digest = hashlib.sha256(options.release.version.encode())
    for path in sorted([*sources, Path(differential_planes.__file__)]):
        digest.update(path.read_bytes())
    return Path(options.results / f"scenarios-{digest.hexdigest()[:12]}")


class Judge:
    def __init__(self, options: argparse.Namespace, stack: contextlib.ExitStack) -> None:
        self.options = options
        self.known = KnownFailures() if options.against_itself else KnownFailures(KNOWN / "differential-scenarios.txt")
        self.ask = stack.enter_context(commands_to([str(options.results / "differential")]))
        self.recordings, self.transcripts = recordings_folder(options), options.results / "transcripts"
        if not options.keep_transcripts:
            shutil.rmtree(self.transcripts, ignore_errors=True)
        for folder in (self.recordings, self.transcripts):
            folder.mkdir(exist_ok=True)
        # Control planes start when they are first needed.
        self.clusters: dict[str, Cluster] = {}
        self.stack = stack.enter_context(contextlib.ExitStack())

    def stop_clusters(self) -> None:
        """Scenarios leave their objects behind, which would slow down later ones."""
        self.stack.close()
        self.clusters.clear()

    def files(self, case: Case, runs: int) -> list[Path]:
        folder = self.recordings if case.subject == KUBERNETES else self.transcripts
        name = "-".join([case.subject, str(case.seed), "".join(map(str, case.stages)), *re.findall(r"\w+", case.fault)])
        return [folder / f"{name}-{run}.json.gz" for run in range(runs)]

    def play(self, subject: str, plays: list[Any]) -> None:
        print(f"{subject}: playing {len(plays)} scenarios\n", end="", flush=True)
        for start in range(0, len(plays), self.options.batch):
            batch = plays[start : start + self.options.batch]
            if subject in HAND_OVERS:
                with contextlib.ExitStack() as stack:
                    Cluster(self.options, subject, stack).hand_over(batch, *HAND_OVERS[subject])
                continue
            if subject not in self.clusters:
                self.clusters[subject] = Cluster(
                    self.options, subject, self.stack.enter_context(contextlib.ExitStack())
                )
                self.clusters[subject].start(subject)
            self.clusters[subject].ask("play", plays=batch)

    def compare(self, runs: dict[Case, int]) -> dict[Case, Any]:
        """Plays the runs that have no transcript yet, on all control planes at the same time."""
        missing: dict[str, dict[Path, Any]] = defaultdict(dict)
        for case, count in runs.items():
            for side in (case.reference(), case):
                for file in self.files(side, count):
                    if not file.exists():
                        play = {"seed": side.seed, "stages": side.stages or None, "fault": side.fault, "file": file}
                        missing[side.subject][file] = play
        with ThreadPoolExecutor(len(missing) or 1) as pool:
            list(pool.map(lambda subject: self.play(subject, list(missing[subject].values())), missing))
        trials = [
            {"expected": self.files(case.reference(), count), "actual": self.files(case, count)}
            for case, count in runs.items()
        ]
        results = dict(zip(runs, self.ask("judge", trials=trials), strict=True))
        for case, result in results.items():
            result.update(case=case, runs=runs[case], unsteady=[])
            if case.subject in HAND_OVERS:
                result["kind"] += f" {case.subject}"
        return results

    def unexpected(self, result: Any) -> list[str]:
        return [name for name in result["signatures"] if not name.startswith(WORDING) and not self.known.entry(name)]

    def examine(self, cases: Iterable[Case], most_runs: int) -> list[Any]:
        """Repeats scenarios until each signature is gone, or has stayed in one of them through `most_runs`."""
        results = self.compare(dict.fromkeys(cases, 1))
        is_first = True
        while True:
            examples = defaultdict(list)
            for case, result in results.items():
                for signature in self.unexpected(result):
                    examples[signature, case.fault].append(
                        (-result["runs"], result["signatures"][signature]["length"], case)
                    )
            again: dict[Case, int] = {}
            for found in examples.values():
                ranked = [case for *_, case in sorted(found, key=lambda example: example[:2])]
                runs = results[ranked[0]]["runs"]
                if runs == 1 and most_runs > 1:
                    # One example is enough for a real difference. If it has failed, all others are tried at once.
                    again |= dict.fromkeys(ranked[:1] if is_first else ranked, min(FIRST_RUNS, most_runs))
                elif runs < most_runs:
                    again[ranked[0]] = most_runs
            if not again:
                return list(results.values())
            is_first = False
            for case, result in self.compare(again).items():
                earlier = {*results[case]["unsteady"], *self.unexpected(results[case])}
                results[case] = result | {"unsteady": sorted(earlier - result["signatures"].keys())}

    def shrink(self, examples: list[tuple[str, Any]]) -> None:
        """Leaves out each stage alone, and then more and more of those that were not needed."""

        def without(signature: str, result: Any, stages: Iterable[int]) -> Case:
            kept = sorted({*result["signatures"][signature]["stages"]} - {*stages})
            return replace(result["case"], stages=tuple(kept))

        def attempt(candidates: list[list[Case]]) -> dict[Case, Any]:
            return self.compare({case: 1 for cases in candidates for case in cases})

        # The first stage creates the namespace, and the last shows the difference.
        optional = [result["signatures"][name]["stages"][1:-1][: self.options.replays] for name, result in examples]
        singles = [[without(*one, [stage]) for stage in stages] for one, stages in zip(examples, optional, strict=True)]
        tried, combined = attempt(singles), []
        for one, stages, cases in zip(examples, optional, singles, strict=True):
            spare = [stage for stage, case in zip(stages, cases, strict=True) if one[0] in tried[case]["signatures"]]
            counts = range(len(spare), 1, -1)[: self.options.replays - len(stages)]
            combined.append([without(*one, spare[:count]) for count in counts])
        tried |= attempt(combined)
        for (signature, result), first, second in zip(examples, singles, combined, strict=True):
            shown = [one["signatures"].get(signature) for one in (result, *(tried[case] for case in first + second))]
            result["signatures"][signature] = min(filter(None, shown), key=lambda example: example["length"])

    def plant(self, faults: list[str], clean: list[Any]) -> dict[str, Any]:
        """Plants each fault in scenarios that reach it. Returns a result for each that causes a new difference."""
        found: dict[str, Any] = {}
        for attempt in range(FAULT_ATTEMPTS):
            cases = {}
            for fault in faults:
                reaching = [result for result in clean if fault in (result["reached"] or [])]
                reaching.sort(key=lambda result: len(self.unexpected(result) + result["unsteady"]))
                if fault not in found and attempt < len(reaching):
                    cases[replace(reaching[attempt]["case"], fault=fault)] = reaching[attempt]
            for result in self.examine(cases, min(FIRST_RUNS, self.options.runs)):
                before = cases[result["case"]]
                new = {*self.unexpected(result)} - {*before["signatures"], *before["unsteady"]}
                if new:
                    first = min(sorted(new), key=lambda name: result["signatures"][name]["length"])
                    found[result["case"].fault] = result | {"signatures": {first: result["signatures"][first]}}
        return found


def summarize(judge: Judge, what: str, results: list[Any]) -> bool:
    totals: Counter[str] = Counter()
    for result in results:
        found = [signature for signature in result["signatures"] if not signature.startswith(WORDING)]
        totals["failed" if judge.unexpected(result) else "known" if found else "passed"] += 1
    print(f"{len(results)} {what}: {totals['passed']} have no difference, {totals['known']} only listed ones", end=", ")
    print(f"and {totals['failed']} others")
    report_totals(**totals)
    for signature, count in Counter(name for result in results for name in result["unsteady"]).most_common():
        print(f"left to chance in {count}: {signature}")
    for signature, count in Counter(name for result in results for name in judge.unexpected(result)).most_common():
        print(f"new difference in {count}: {signature}")
    return not totals["failed"]


def run(options: argparse.Namespace) -> bool:
    def seeds(count: int | None, start: int) -> range:
        return range(options.first, options.first + (count or 0))[start : start + options.batch]

    scenarios: list[Any] = []
    hand_overs: list[Any] = []
    found: dict[str, Any] = {}
    with contextlib.ExitStack() as stack:
        judge = Judge(options, stack)
        faults = [fault["name"] for fault in judge.ask("faults")] if options.faults else []
        for start in range(0, max(options.scenarios or 0, options.hand_overs or 0), options.batch):
            judge.stop_clusters()
            results = judge.examine(map(Case, seeds(options.scenarios, start)), options.runs)
            scenarios += results
            found |= judge.plant([fault for fault in faults if fault not in found], results)
            cases = [Case(seed, list(HAND_OVERS)[seed % 2]) for seed in seeds(options.hand_overs, start)]
            hand_overs += judge.examine(cases, options.runs)

        unlisted = unlisted_examples(scenarios + hand_overs, judge.known)
        if options.replays:
            shown = [(name, results[0]) for name, results in unlisted.items() if re.search(options.show, name)]
            judge.shrink(shown + [(name, result) for result in found.values() for name in result["signatures"]])
    write_differences(options, unlisted, "scenarios")
    lines = [json.dumps(result, default=str) + "\n" for result in (*scenarios, *hand_overs, *found.values())]
    (options.results / "scenarios.jsonl").write_text("".join(lines))

    outcomes = [summarize(judge, "scenarios", scenarios)] if scenarios else []
    outcomes += [summarize(judge, "hand-overs", hand_overs)] if hand_overs else []
    for fault in faults:
        evidence = "not found"
        for signature, example in found.get(fault, {"signatures": {}})["signatures"].items():
            evidence = f"{signature}, in {example['length']} stages of seed {found[fault]['seed']}"
        outcomes.append(checked(f"planted fault: {fault}: {evidence}", fault in found))
    return all(outcomes)
