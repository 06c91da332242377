"""The committed results of a release: the last one of each entry. With them a check resumes on another machine."""

import json
from collections.abc import Iterable
from dataclasses import asdict, replace

from lib.checkout import REPOSITORY
from runner.results import Result

RECORD = REPOSITORY / "tests/suites/measurements/results.json"


def read_record() -> dict[str, Result]:
    rows = json.loads(RECORD.read_text()) if RECORD.exists() else []
    return {row["suite"]: Result(**row) for row in rows}


def write_record(results: Iterable[Result]) -> None:
    """Leaves out the fields that have local paths, and the plots, which are files of their own."""
    portable = (replace(result, command="", arguments={}, log="", reason="", plots={}) for result in results)
    lines = ",\n".join(json.dumps(asdict(result)) for result in portable)
    RECORD.write_text(f"[\n{lines}\n]\n")
