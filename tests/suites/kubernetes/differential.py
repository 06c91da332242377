"""Sends random sequences of requests to Kelson and to a real kube-apiserver, and reports the differences.

The results of the real server are recorded once for each seed. Later runs only need Kelson.
A difference in a status code or an object must be listed in known/differential.txt, or for one version in
known/differential-1.N.txt. Messages and warnings are counted.
RESULTS/differences.txt gets a sequence for each signature that is not listed.

With --scenarios or --hand-overs, it compares whole control planes instead, with known/differential-scenarios.txt.
"""

import argparse
import contextlib
import gzip
import hashlib
import json
import os
import re
import subprocess
import sys
from collections import Counter, defaultdict
from collections.abc import Callable, Iterator
from concurrent.futures import ThreadPoolExecutor
from pathlib import Path
from typing import Any

from kubernetes import differential_scenarios
from kubernetes.differential_program import WORDING, Ask, commands_to, unlisted_examples, write_differences
from lib.control_plane import TOKEN, api_server, is_isolated, link_programs, restart_isolated
from lib.outcomes import FAILED, PASSED, KnownFailures, report_totals
from lib.releases import NEWEST, UPSTREAM, Release, add_release_argument

OBJECTS = UPSTREAM / "vectors/samples"
SAMPLE = UPSTREAM / "differential/testdata/sample.jsonl.gz"
SAMPLE_SIZE = 100
# Seeds in one file of recordings.
BLOCK = 100
# A run of this many sequences on the newest version must show each listed difference.
COMPLETE = 10_000
# Further runs of a sequence with a difference. The change of a second between two requests can cause one.
REPEATS = 1
# These plugins act on objects of earlier sequences for as long as their caches lag, and webhooks would be called.
DISABLED_PLUGINS = (
    "MutatingAdmissionWebhook,ValidatingAdmissionWebhook,MutatingAdmissionPolicy,ValidatingAdmissionPolicy,"
    "LimitRanger,ResourceQuota"
)
# Without priority and fairness, kube-apiserver does not write the status of FlowSchemas.
FLAGS = [f"--disable-admission-plugins={DISABLED_PLUGINS}", "--enable-priority-and-fairness=false"]
# The files of the Go program that have no effect on a recording.
COMPARING = {"compare.go", "main.go", "replay.go", "shrink.go", "signature.go", "testdata"}

# The seeds of each file of recordings; None for all of a file.
Selection = dict[Path, list[int] | None]


def parse_arguments() -> argparse.Namespace:
    parser = argparse.ArgumentParser(description=__doc__)
    parser.add_argument("kelson", type=Path)
    parser.add_argument("real", type=Path, help="folder with etcd and Kubernetes' programs")
    parser.add_argument("results", type=Path)
    add_release_argument(parser)
    parser.add_argument("--seeds", type=int, default=500, help="number of sequences")
    parser.add_argument("--first", type=int, default=0, help="first seed")
    parser.add_argument("--jobs", type=int, default=1, help="servers that run sequences at the same time")
    parser.add_argument("--store", type=Path, help="faster store for Kelson's API server: an optimised Kelson, or etcd")
    parser.add_argument("--again", action="store_true", help="only the seeds with an unlisted difference last time")
    parser.add_argument("--record-only", action="store_true", help="only record the results of the real server")
    parser.add_argument("--sample", action="store_true", help="run the committed sequences; needs no real server")
    parser.add_argument("--write-sample", action="store_true", help="replace the committed sequences after the run")
    parser.add_argument("--show", default="^(?!message|warning)", help="pattern of the signatures that get a sequence")
    parser.add_argument("--replays", type=int, default=0, help="most replays on both servers to shrink a difference")
    differential_scenarios.add_arguments(parser)
    options = parser.parse_args()
    if options.scenarios or options.hand_overs:
        for name in ("release", "seeds", "jobs", "store", "again", "record_only", "sample", "write_sample"):
            if getattr(options, name) != parser.get_default(name):
                parser.error(f"--{'kubernetes' if name == 'release' else name.replace('_', '-')} is only for sequences")
        if options.faults and (options.against_itself or not options.scenarios):
            parser.error("--faults needs --scenarios, and Kelson")
    else:
        for name in ("faults", "against_itself", "batch", "runs", "keep_transcripts"):
            if getattr(options, name) != parser.get_default(name):
                parser.error(f"--{name.replace('_', '-')} needs --scenarios or --hand-overs")
    if options.release != NEWEST and (options.sample or options.write_sample):
        parser.error(f"the committed sequences are those of {NEWEST.minor}; leave out --kubernetes")
    return options


def recordings_folder(results: Path, release: Release) -> Path:
    """The name has a digest of all that a recording depends on."""
    sources = [path for path in (UPSTREAM / "differential").iterdir() if path.name not in COMPARING]
    sources = [path for path in sources if not path.name.startswith("scenario")]
    digest = hashlib.sha256(" ".join(FLAGS).encode())
    for path in sorted([*sources, *OBJECTS.iterdir()]):
        digest.update(path.read_bytes())
    digest.update(release.version.encode())
    return results / f"recordings-{digest.hexdigest()[:12]}"


@contextlib.contextmanager
def program(options: argparse.Namespace, sides: list[str], job: int = 0) -> Iterator[Ask]:
    """Runs the Go program with new servers for the sides `reference` and `kelson`."""
    with contextlib.ExitStack() as stack:
        command = [str(options.results / "differential"), f"-token={TOKEN}", f"-samples={OBJECTS}"]
        for side in sides:
            real = options.real if side == "reference" else None
            programs = link_programs(options.results / f"{side}-{job}", options.kelson, real)
            if options.store and not real:
                (programs / "etcd").unlink()
                (programs / "etcd").symlink_to(options.store.resolve())
            if real:
                options.release.check(real / "kube-apiserver")
            flags = FLAGS if real else [*FLAGS, f"--emulated-version={options.release.minor}"]
            command.append(f"-{side}={stack.enter_context(api_server(programs, flags))}")
        yield stack.enter_context(commands_to(command))


def in_jobs(options: argparse.Namespace, files: list[Path], work: Callable[[int, list[Path]], None]) -> None:
    """Each job has servers of its own: sequences would affect each other through default classes and node ports."""
    jobs = min(options.jobs, len(files))
    with ThreadPoolExecutor(options.jobs) as pool:
        list(pool.map(work, range(jobs), [files[job::jobs] for job in range(jobs)]))


def record(options: argparse.Namespace) -> Selection:
    """Runs the blocks of seeds that have no recording yet on the real server."""
    folder = recordings_folder(options.results, options.release)
    seeds = range(options.first, options.first + options.seeds)
    folder.mkdir(exist_ok=True)
    starts = range(seeds.start - seeds.start % BLOCK, seeds.stop, BLOCK)
    blocks = {folder / f"{start}.jsonl.gz": range(start, start + BLOCK) for start in starts}

    def work(job: int, files: list[Path]) -> None:
        with program(options, ["reference"], job) as ask:
            for file in files:
                ask("record", file=file, seeds=list(blocks[file]))
                print(f"recorded {file}", flush=True)

    in_jobs(options, [file for file in blocks if not file.exists()], work)
    return {file: [seed for seed in block if seed in seeds] for file, block in blocks.items()}


def failed_before(options: argparse.Namespace, known: KnownFailures) -> Selection:
    seeds = defaultdict(list)
    for result in map(json.loads, (options.results / "sequences.jsonl").read_text().splitlines()):
        if any(not name.startswith(WORDING) and not known.entry(name) for name in result["signatures"]):
            seeds[Path(result["file"])].append(result["seed"])
    return dict(seeds)


def compare(options: argparse.Namespace, selection: Selection, known: KnownFailures) -> list[Any]:
    """Returns the result of each sequence. One with a difference to show is repeated, and keeps what all runs had."""
    results: list[Any] = []

    def is_shown(signature: str) -> bool:
        is_wanted = re.search(options.show, signature) or not signature.startswith(WORDING)
        return bool(is_wanted) and not known.entry(signature)

    def work(job: int, files: list[Path]) -> None:
        with program(options, ["kelson"], job) as ask:
            for file in files:
                first = {result["seed"]: result for result in ask("compare", file=file, seeds=selection[file])}
                for _ in range(REPEATS):
                    again = [seed for seed, result in first.items() if any(map(is_shown, result["signatures"]))]
                    for later in ask("compare", file=file, seeds=again, explain=True) if again else []:
                        result = first[later["seed"]]
                        found = result["signatures"]
                        result["signatures"] = {name: one for name, one in later["signatures"].items() if name in found}
                        result.setdefault("unsteady", []).extend(sorted(found.keys() - later["signatures"].keys()))
                results.extend(result | {"file": str(file)} for result in first.values())
                print(f"compared {file}", flush=True)

    in_jobs(options, list(selection), work)
    return sorted(results, key=lambda result: result["seed"])


def shrink(options: argparse.Namespace, unlisted: dict[str, list[Any]]) -> None:
    """Shortens the first example of each signature. A single one that the real server does not repeat is unsteady."""
    with program(options, ["reference", "kelson"]) as ask:
        for signature, (result, *others) in unlisted.items():
            print(f"shrinking seed {result['seed']}: {signature}", flush=True)
            file, seeds = Path(result["file"]), [result["seed"]]
            if short := ask("shrink", file=file, seeds=seeds, signature=signature, replays=options.replays):
                result["signatures"][signature] = short[0]
            elif not others:
                del result["signatures"][signature]
                result.setdefault("unsteady", []).append(signature)


def report(options: argparse.Namespace, results: list[Any], known: KnownFailures) -> None:
    unlisted = unlisted_examples(results, known)
    shown = {signature: examples for signature, examples in unlisted.items() if re.search(options.show, signature)}
    if shown and options.replays:
        shrink(options, shown)
    write_differences(options, unlisted, "sequences")
    (options.results / "sequences.jsonl").write_text("".join(json.dumps(result) + "\n" for result in results))


def judge(results: list[Any], known: KnownFailures, release: Release) -> bool:
    totals: Counter[str] = Counter()
    sequences: Counter[str] = Counter()
    outcomes = {}
    for result in results:
        totals.update(result["counts"])
        totals["unsteady"] += any(not signature.startswith(WORDING) for signature in result.get("unsteady", []))
        found = {signature for signature in result["signatures"] if not signature.startswith(WORDING)}
        outcomes.update(dict.fromkeys(found, FAILED) or {f"seed {result['seed']}": PASSED})
        sequences["passed" if not found else "known" if all(map(known.entry, found)) else "failed"] += 1

    print(f"{len(results)} sequences with {totals['requests']} requests, {totals['accepted']} of them valid")
    print(f"equal messages: {totals['refusals'] - totals['other_messages']} of {totals['refusals']} refusals")
    print(f"equal warnings: {totals['warned'] - totals['other_warnings']} of {totals['warned']} responses with some")
    print(f"{totals['unsteady']} sequences had a difference that did not occur in a replay")
    print(f"{totals['undecided']} sequences ended early, because a request could not repeat the times of its object")
    print(f"{sequences['passed']} sequences have no difference, and {sequences['known']} only listed ones")
    report_totals(**sequences)

    complaints = known.complaints(outcomes, complete=release == NEWEST and len(results) >= COMPLETE)
    print(*complaints, f"{len(complaints)} unexpected", sep="\n")
    return not complaints


def write_sample(results: list[Any]) -> None:
    """Chooses sequences that have no difference but nulls, and that send no time from a server's clock."""
    chosen: dict[str, list[bytes]] = defaultdict(list)
    agreeing = {
        result["seed"]
        for result in results
        if not result.get("unsteady") and all(name.startswith((*WORDING, "null ")) for name in result["signatures"])
    }
    for file in dict.fromkeys(result["file"] for result in results):
        for line in gzip.decompress(Path(file).read_bytes()).splitlines(keepends=True):
            sequence = json.loads(line)
            if sequence["seed"] in agreeing and "$time" not in json.dumps(sequence["steps"]):
                chosen[sequence["home"]["Kind"]].append(line)
    # One sequence of each kind comes first. The others follow in proportion to the frequency of their kind.
    ranked = sorted((index / len(lines), line) for lines in chosen.values() for index, line in enumerate(lines))
    SAMPLE.write_bytes(gzip.compress(b"".join(line for _, line in ranked[:SAMPLE_SIZE]), mtime=0))


def main() -> bool:
    options = parse_arguments()
    options.results = options.results.resolve()
    if not is_isolated():
        options.results.mkdir(parents=True, exist_ok=True)
        built = options.results / "differential"
        subprocess.run(["go", "build", "-trimpath", "-o", built, "./differential"], cwd=UPSTREAM, check=True)
        # Only the real server needs a network of its own.
        if not options.sample:
            restart_isolated()
    # The Go programs trade memory for CPU time.
    os.environ.setdefault("GOGC", "400")
    if options.scenarios or options.hand_overs:
        return differential_scenarios.run(options)
    # With one request at a time, further threads would only spin.
    os.environ.setdefault("GOMAXPROCS", "1")
    known = options.release.known_failures("differential")
    selection: Selection = {SAMPLE: None}
    if not options.sample:
        selection = failed_before(options, known) if options.again else record(options)
    if options.record_only:
        return True
    results = compare(options, selection, known)
    report(options, results, known)
    if options.write_sample:
        write_sample(results)
    return judge(results, known, options.release)


if __name__ == "__main__":
    sys.exit(not main())
