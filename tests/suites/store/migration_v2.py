"""No way from etcd 3.5 to Kelson leaves keys of the API v2 behind without consent. Builds that etcd with Go."""

import argparse
import shutil
import subprocess
import tempfile
import urllib.request
from pathlib import Path

from lib.arguments import path_parser
from lib.control_plane import answers, is_isolated, poll, restart_isolated, running
from lib.etcd_releases import GO_VERSIONS, build
from lib.outcomes import passed

ETCD = "http://127.0.0.1:2379"
KELSON = "http://127.0.0.1:2479"


def change(method: str, path: str) -> None:
    request = urllib.request.Request(f"{ETCD}/v2/keys/{path}", method=method)
    urllib.request.build_opener(urllib.request.ProxyHandler({})).open(request, timeout=30).close()


def migrate(kelson: Path, has_keys: bool, *arguments: str) -> None:
    """Runs `kelson migrate`. With keys it must refuse, and then succeed with the flag that it has named."""
    command = [str(kelson), "migrate", *arguments]
    if has_keys:
        refused = subprocess.run(command, capture_output=True, text=True, check=False)
        assert refused.returncode != 0 and '"/network' in refused.stderr, refused
        command.append(refused.stderr.split()[-1])
    done = subprocess.run(command, capture_output=True, text=True, check=False)
    assert done.returncode == 0, done
    has_read_files = arguments[0].startswith("--from=/")
    assert has_keys or has_read_files or "hidden" in done.stdout + done.stderr, done


def run(options: argparse.Namespace, scratch: Path, snapshot_count: int, has_keys: bool) -> None:
    etcd = [options.results / "etcd-3.5/etcd", f"--data-dir={scratch}/etcd", "--enable-v2"]
    etcd += [f"--snapshot-count={snapshot_count}"]
    target = f"--data-dir={scratch}/kelson"
    with running(etcd, options.results / "etcd-3.5.log"):
        poll(lambda: answers(f"{ETCD}/health"), "etcd")
        change("PUT", "network/config?value=1")
        for _ in range(10):
            change("PUT", "other?value=1")
            change("DELETE", "other")
        if not has_keys:
            change("DELETE", "network?recursive=true")
        migrate(options.kelson, has_keys, f"--from={ETCD}", target)
    shutil.rmtree(scratch / "kelson")
    migrate(options.kelson, has_keys, f"--from={scratch}/etcd", target)
    shutil.rmtree(scratch / "kelson")

    follow = [options.kelson, "migrate", "--follow", f"--from={ETCD}", "--", "--name=new", target]
    follow += [f"--listen-client-urls={KELSON}", f"--advertise-client-urls={KELSON}"]
    follow += ["--listen-peer-urls=http://127.0.0.1:2480", "--initial-advertise-peer-urls=http://127.0.0.1:2480"]
    with running(etcd, options.results / "etcd-3.5.log"):
        poll(lambda: answers(f"{ETCD}/health"), "etcd")
        with running(follow, options.results / "follower.log"):
            poll(lambda: answers(f"{KELSON}/health"), "the relay")
            migrate(options.kelson, has_keys, "cut-over", "--max-pause=1m", target)


def main() -> None:
    parser = path_parser(__doc__, "kelson", "results")
    options = parser.parse_args()
    if not is_isolated():
        build(options.results / "etcd-3.5", GO_VERSIONS["3.5"])
        restart_isolated()
    for place, snapshot_count in (("log", 100_000), ("snapshot", 5)):
        for has_keys in (True, False):
            with tempfile.TemporaryDirectory() as scratch:
                run(options, Path(scratch), snapshot_count, has_keys)
        passed(f"keys in etcd's {place} need consent for a copy, an import and a cut-over; deleted ones do not")


if __name__ == "__main__":
    main()
