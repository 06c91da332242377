"""`kelson check` on Kelson's own controllers. Each run with faults is one check."""

import argparse
import shlex
import subprocess
import sys
import tempfile
from pathlib import Path
from xml.etree import ElementTree

from lib.arguments import path_parser
from lib.checkout import KNOWN
from lib.outcomes import FAILED, PASSED, SKIPPED, KnownFailures

SCENARIOS = Path(__file__).absolute().with_suffix("")


def read_outcomes(scenario: str, junit: Path) -> dict[str, str]:
    """Each finding of a run is a failure with its own name, so that a known failure covers no others."""
    outcomes: dict[str, str] = {}
    for case in ElementTree.parse(junit).iter("testcase"):
        name = f"{scenario}: {case.get('name')}"
        if problems := [*case.iter("failure"), *case.iter("error")]:
            outcomes |= {f"{name}: {finding}": FAILED for finding in problems[0].attrib["message"].split("; ")}
        # The cases without a time are summaries.
        elif "time" in case.attrib:
            outcomes[name] = PASSED if case.find("skipped") is None else SKIPPED
    return outcomes


def check(kelson: Path, scenario: Path, flags: list[str]) -> dict[str, str]:
    print(scenario.name, flush=True)
    operator = shlex.join([str(kelson), "controllers", "--simulated-storage"])
    with tempfile.TemporaryDirectory() as folder:
        junit = Path(folder, "report.xml")
        command = [str(kelson), "check", f"--operator={operator}", f"--scenario={scenario}", f"--junit={junit}"]
        code = subprocess.run(command + flags).returncode
        if code not in (0, 1):
            return {f"{scenario.stem}: exit code {code}": FAILED}
        return read_outcomes(scenario.stem, junit)


def main() -> bool:
    parser = path_parser(__doc__, "kelson")
    parser.add_argument("scenario", help="pattern of the names of the files in controllers/")
    parser.add_argument("flags", nargs=argparse.REMAINDER, help="flags of `kelson check`")
    options = parser.parse_args()

    outcomes: dict[str, str] = {}
    for scenario in sorted(SCENARIOS.glob(f"{options.scenario}.yaml")):
        outcomes |= check(options.kelson, scenario, options.flags)
    return KnownFailures(KNOWN / "controllers.txt").judge(outcomes)


if __name__ == "__main__":
    sys.exit(not main())
