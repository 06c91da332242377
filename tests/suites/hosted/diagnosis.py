"""Prints what explains a failed scenario."""

import contextlib
from collections.abc import Iterator

from hosted.api import is_ready
from hosted.site import CORE, Site

LINES = 20
MOST_MEMBERS = 6


@contextlib.contextmanager
def section(title: str) -> Iterator[None]:
    """What cannot be read must not hide the rest."""
    print(f"--- {title}", flush=True)
    try:
        yield
    except Exception as error:
        print(f"unavailable: {error!r:.300}")


def print_end(text: str, lines: int = LINES) -> None:
    for line in text.splitlines()[-lines:]:
        print(line[:400], flush=True)


def diagnose(site: Site) -> None:
    pods = {}
    with section("pods"):
        print_end(site.kubectl("get", "pods", "--output=wide"), 70)
        pods = site.host.items(f"{CORE}/pods")
    with section("warnings"):
        print_end(site.kubectl("events", "--types=Warning"))

    members = sorted((name for name in pods if name.startswith("cluster-")), key=lambda name: is_ready(pods[name]))
    for name in [*sorted(pods.keys() - members), *members[:MOST_MEMBERS]]:
        # The disks also have the logs of earlier containers, and of a machine that is off.
        pattern = f"disks/*/log/pods/*_{pods[name]['metadata']['uid']}/*/*.log"
        for log in sorted(site.options.state.glob(pattern))[-2:]:
            with section(f"{name}, {log.name}"):
                print_end(log.read_text(errors="replace"))
        for file in ("control-plane.log", "nodes.log") if name in members else ():
            with section(f"{name}, {file}"):
                for log in site.volume(f"data-{name}").rglob(file):
                    print_end(log.read_text(errors="replace"))
