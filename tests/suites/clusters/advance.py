"""Advances a default cluster with hourly CronJobs. Fails unless each run has exactly one Job that succeeds, in time.

A watch counts the Jobs, independently of what the advance reports. The time holds for an optimised build.
"""

import argparse
import json
import os
import re
import subprocess
import tempfile
import threading
import time
from datetime import datetime
from pathlib import Path
from typing import Any

from clusters.fork_region import Region, Server, started_region
from lib.control_plane import is_isolated, poll, restart_isolated
from lib.figures import report_goal
from lib.outcomes import passed

TARGET_SECONDS = 120
TARGET_DAYS = 30
TARGET_CRON_JOBS = 100
BATCH = "/apis/batch/v1/namespaces/default"
UID = re.compile(rb'"controller-uid":"([^"]+)"')
NAME = re.compile(rb'"job-name":"([^"]+)"')


class SucceededJobs(threading.Thread):
    """Collects the names of the Jobs that succeed, by uid. It decodes no JSON, to leave the CPU to the cluster."""

    def __init__(self, client: Server) -> None:
        super().__init__(daemon=True)
        self.names: dict[str, str] = {}
        self.error = ""
        self.connection = client.connect()
        client.request(self.connection, "GET", f"{BATCH}/jobs?watch=true&fieldSelector=status.successful%3D1")
        self.response = self.connection.getresponse()
        assert self.response.status == 200, self.response.read()

    def run(self) -> None:
        rest = b""
        while data := self.response.read1(1 << 20):
            *lines, rest = (rest + data).split(b"\n")
            for line in lines:
                uid = UID.search(line)
                name = NAME.search(line)
                if not uid or not name:
                    self.error = f"the watch has ended with {line!r}"
                    return
                self.names[uid[1].decode()] = name[1].decode()


def cron_job(name: str, minute: int) -> dict[str, Any]:
    pod = {"restartPolicy": "Never", "containers": [{"name": "job", "image": "busybox", "command": ["echo", "done"]}]}
    spec = {
        "schedule": f"{minute} * * * *",
        "timeZone": "Etc/UTC",
        "jobTemplate": {"spec": {"template": {"spec": pod}}},
    }
    return {"apiVersion": "batch/v1", "kind": "CronJob", "metadata": {"name": name}, "spec": spec}


def usage(pid: int) -> str:
    """Returns the command of a process, its CPU time and its peak memory."""
    process = Path(f"/proc/{pid}")
    command = (process / "cmdline").read_text().split("\0")[1]
    ticks = sum(map(int, (process / "stat").read_text().rpartition(")")[2].split()[11:13]))
    peak = int((process / "status").read_text().partition("VmHWM:")[2].split()[0])
    return f"{command}: {ticks / os.sysconf('SC_CLK_TCK'):.1f} s of CPU, at most {peak >> 10} MiB"


def backups(region: Region) -> set[str]:
    return {backup["name"] for backup in region.call("GET", "c/backups")["value"]}


def measure(region: Region, days: int, count: int) -> None:
    region.run("create", "c")
    client = region.client("c")
    # No run falls into the real time before or after the advance.
    minute = (time.gmtime().tm_min + 30) % 60
    cron_jobs = [f"hourly-{number}" for number in range(count)]
    for name in cron_jobs:
        client.call("POST", f"{BATCH}/cronjobs", cron_job(name, minute))
    poll(lambda: bool(backups(region)), "the first backup")
    earlier_backups = backups(region)
    succeeded = SucceededJobs(client)
    succeeded.start()

    command: list[str | Path] = [region.kelson, "cluster", "--data-dir", region.folder / "cloud", "-o", "json"]
    begun = time.monotonic()
    advance = json.loads(subprocess.check_output([*command, "advance", "c", f"{days}d"]))["advance"]
    seconds = time.monotonic() - begun
    print(f"{days} days with {count} hourly CronJobs: {seconds:.1f} s; stops: {advance['stops']}")
    print(*map(usage, [region.process.pid, *region.children()]), sep="\n")

    remaining = {job["metadata"]["uid"] for job in client.items(f"{BATCH}/jobs").values()}
    poll(lambda: bool(succeeded.error) or all(uid in succeeded.names for uid in remaining), "the last Jobs to succeed")
    assert not succeeded.error, succeeded.error

    # The name of a Job ends with the minute of its run since 1970.
    first = int(datetime.fromisoformat(advance["from"]).timestamp()) // 60
    runs = [run for run in range(first, first + days * 24 * 60) if run % 60 == minute]
    expected = {f"{name}-{run}" for name in cron_jobs for run in runs}
    print(f"{len(succeeded.names):,} distinct Jobs have succeeded; expected: {len(expected):,}")
    wrong = expected ^ set(succeeded.names.values())
    assert not wrong, f"{len(wrong)} missing or unexpected Jobs, such as {sorted(wrong)[:5]}"
    assert len(succeeded.names) == len(expected), "a run has had several Jobs"
    assert not advance["unsettled"], advance["unsettled"]
    assert earlier_backups <= backups(region), "the advance has displaced a backup"
    passed("each run has exactly one Job")

    if (days, count) == (TARGET_DAYS, TARGET_CRON_JOBS):
        what = f"{days} days with {count} hourly CronJobs, in which {len(expected):,} Jobs succeed"
        report_goal(what, f"{seconds:.0f} s", f"{TARGET_SECONDS} s", seconds < TARGET_SECONDS)


def main() -> None:
    parser = argparse.ArgumentParser(description=__doc__)
    parser.add_argument("kelson", type=Path)
    parser.add_argument("--days", type=int, default=TARGET_DAYS)
    parser.add_argument("--cron-jobs", type=int, default=TARGET_CRON_JOBS)
    parser.add_argument("--folder", type=Path, help="where the region's data goes")
    options = parser.parse_args()
    if not is_isolated():
        restart_isolated()
    with (
        tempfile.TemporaryDirectory(dir=options.folder) as folder,
        started_region(options.kelson, Path(folder)) as region,
    ):
        measure(region, options.days, options.cron_jobs)


if __name__ == "__main__":
    main()
