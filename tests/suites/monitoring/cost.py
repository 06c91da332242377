"""The share of Kelson's CPU time that scrubbing and metrics take under a load.

Two runs of a load differ by more than this share, so it is counted in the stacks that perf samples during one run.
"""

import contextlib
import re
import subprocess
from collections import Counter
from collections.abc import Iterable, Iterator, Sequence
from pathlib import Path

from lib.background import repeating
from lib.control_plane import answers, poll, running
from lib.figures import check_target

# That of kube-prometheus.
SCRAPE_SECONDS = 30
SAMPLES_PER_SECOND = 199
MAX_PERCENT = 2
# A sample belongs to the first part that names one of the functions on its stack.
PARTS = {
    "scrubbing": re.compile(r"kelson.*(scrub|file_check|segment::verify)", re.IGNORECASE),
    "metrics": re.compile(r"kelson.*(metrics|prometheus|exposition|histogram)", re.IGNORECASE),
}


def scrape(urls: Sequence[str]) -> None:
    if failed := [url for url in urls if not answers(url)]:
        raise ConnectionError(f"cannot scrape {', '.join(failed)}")


@contextlib.contextmanager
def sampled(pids: Iterable[int], urls: Sequence[str], samples: Path) -> Iterator[None]:
    """Scrapes the URLs and records stacks of the processes until the block ends."""
    poll(lambda: all(map(answers, urls)), "the pages of metrics")
    command = ["perf", "record", "--event=cpu-clock", f"--freq={SAMPLES_PER_SECOND}", "--call-graph=dwarf"]
    command += ["--no-buildid", f"--pid={','.join(map(str, pids))}", f"--output={samples}"]
    with running(command, samples.with_suffix(".log")), repeating(lambda: scrape(urls), SCRAPE_SECONDS):
        yield


def is_small(samples: Path) -> bool:
    """Prints the shares. A part without samples fails, because it has not run or its functions have other names."""
    command = ["perf", "script", "--no-inline", "--fields=comm,ip,sym", f"--input={samples}"]
    stacks = subprocess.check_output(command, text=True, errors="replace").strip().split("\n\n")
    counts = Counter(next((part for part, names in PARTS.items() if names.search(stack)), "") for stack in stacks)
    for part in PARTS:
        print(f"  {part}: {counts[part]} of {len(stacks)} samples")

    percent = 100 * sum(counts[part] for part in PARTS) / len(stacks)
    has_all_parts = all(counts[part] for part in PARTS)
    value = f"{percent:.2f} % of {len(stacks):,} samples"
    return check_target(
        "CPU of scrubbing and metrics", value, f"{MAX_PERCENT} %", has_all_parts and percent < MAX_PERCENT
    )
