"""Runs the `console` blocks of the manual. Each page has one shell, an empty home directory and its own network.

A command must succeed and print what the page shows. One that ends with `# fails` must fail.
"""

import argparse
import subprocess
import sys
import tempfile
from pathlib import Path

from lib.checkout import REPOSITORY
from lib.outcomes import checked
from manual.sessions import Example, examples_of

PAGE_SECONDS = 180
ISOLATED = ["unshare", "--net", "--pid", "--fork", "--kill-child", "--mount-proc"]


def script(examples: list[Example], outputs: Path) -> str:
    """Leaves the output of each command in a file, and marks those that ended as they should."""
    lines = ["ip link set lo up", "set -o pipefail"]
    for number, example in enumerate(examples):
        negation = "! " if example.command.endswith("# fails") else ""
        lines.append(f"{negation}{{\n{example.command}\n}} >{outputs}/{number} 2>&1 || exit")
        lines.append(f": >{outputs}/{number}.ended")
    return "\n".join(lines)


def follow(examples: list[Example], options: argparse.Namespace, folder: Path) -> bool:
    home = folder / "home"
    home.mkdir()
    (folder / "kelson").symlink_to(options.kelson.resolve())
    path = ":".join([str(folder), *(str(one.resolve()) for one in options.programs), "/usr/sbin:/usr/bin:/sbin:/bin"])
    environment = {"HOME": str(home), "TMPDIR": str(folder), "PATH": path, "AZURE_CORE_COLLECT_TELEMETRY": "false"}
    try:
        shell = [*ISOLATED, "bash", "-c", script(examples, folder)]
        subprocess.run(shell, cwd=home, env=environment, stdin=subprocess.DEVNULL, timeout=PAGE_SECONDS, check=False)
    except subprocess.TimeoutExpired:
        print(f"the page takes more than {PAGE_SECONDS} s")

    holds = True
    for number, example in enumerate(examples):
        output = folder / str(number)
        printed = output.read_text(errors="replace") if output.exists() else ""
        has_ended = output.with_suffix(".ended").exists()
        missing = example.first_missing_line(printed)
        if options.verbose or missing or not has_ended:
            print(f"$ {example.command}\n{printed}", end="")
        if not has_ended:
            print("--- this command has another exit status, or none")
            return False
        if missing:
            print(f"--- the output lacks: {missing}")
            holds = False
    return holds


def main() -> None:
    parser = argparse.ArgumentParser(description=__doc__)
    parser.add_argument("kelson", type=Path)
    parser.add_argument("programs", type=Path, nargs="+", help="folders with kubectl, etcd and its tools, helm and az")
    parser.add_argument("--verbose", action="store_true", help="print the output of all commands")
    # The tutorials have their own tests, in tests/commands.
    pages = [page for page in sorted((REPOSITORY / "docs").rglob("*.md")) if page.parent.name != "tutorials"]
    parser.add_argument("--only", type=Path, nargs="+", default=[REPOSITORY / "README.md", *pages], metavar="PAGE")
    options = parser.parse_args()

    results = []
    for page in options.only:
        if examples := examples_of(page.read_text()):
            with tempfile.TemporaryDirectory(ignore_cleanup_errors=True) as folder:
                holds = follow(examples, options, Path(folder))
            results.append(checked(f"{page.parent.name}/{page.name}: {len(examples)} commands", holds))
    print(f"{sum(results)} of {len(results)} pages passed")
    sys.exit(not (results and all(results)))


if __name__ == "__main__":
    main()
