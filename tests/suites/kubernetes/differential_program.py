"""Commands to the Go program in tests/upstream/differential, and the report of what it finds."""

import argparse
import contextlib
import json
import re
import subprocess
import sys
from collections import defaultdict
from collections.abc import Callable, Iterator, Sequence
from typing import Any

from lib.outcomes import KnownFailures

# Signatures that begin with these are only counted.
WORDING = ("message ", "warning ")

# Sends a command to the Go program, and returns its results.
Ask = Callable[..., list[Any]]


@contextlib.contextmanager
def commands_to(command: Sequence[str]) -> Iterator[Ask]:
    with subprocess.Popen(command, stdin=subprocess.PIPE, stdout=subprocess.PIPE, text=True) as process:

        def ask(action: str, **arguments: Any) -> list[Any]:
            assert process.stdin and process.stdout
            print(json.dumps({"action": action, **arguments}, default=str), file=process.stdin, flush=True)
            return list(json.loads(process.stdout.readline() or sys.exit(f"no result for the command {action}")))

        yield ask


def unlisted_examples(results: list[Any], known: KnownFailures) -> dict[str, list[Any]]:
    """Returns the results with each signature that is not listed, the shortest first."""
    unlisted = defaultdict(list)
    for result in results:
        for signature in result["signatures"]:
            if not known.entry(signature):
                unlisted[signature].append(result)
    for signature, examples in unlisted.items():
        examples[:] = sorted(examples, key=lambda result: result["signatures"][signature]["length"])
    return dict(unlisted)


def write_differences(options: argparse.Namespace, unlisted: dict[str, list[Any]], unit: str) -> None:
    """Writes the first example of each signature, the most frequent first."""
    with (options.results / "differences.txt").open("w") as file:
        for signature in sorted(unlisted, key=lambda name: (name.startswith(WORDING), -len(unlisted[name]))):
            examples = unlisted[signature]
            kinds = ", ".join(sorted({result["kind"] for result in examples}))
            print(f"{signature}\n  in {len(examples)} {unit} ({kinds}); seed {examples[0]['seed']}", file=file)
            example = examples[0]["signatures"].get(signature)
            if example is None:
                print("  did not occur again", file=file)
            elif re.search(options.show, signature):
                for number, step in enumerate(example["steps"], 1):
                    print(f"  {number}. {step}", file=file)
                for label in ("before", "reference", "kelson"):
                    if label in example:
                        print(f"  {label + ':':10} {example[label]}", file=file)
            print(file=file)
    print(f"the differences are in {options.results}/differences.txt")
