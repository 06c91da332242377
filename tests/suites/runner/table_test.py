"""Checks the table and the drivers without running a suite, so that a moved file shows in the quick tier."""

import argparse
import importlib
import os
import re
import shlex
import subprocess
import sys
import tomllib
import unittest
from pathlib import Path
from types import ModuleType
from unittest import mock

from lib.checkout import REPOSITORY
from runner.release import CHECKS, GATE, read_entries
from runner.results import Result
from runner.table import TABLE, expand, read_table

SUITES = TABLE.parent
# The targets of `make help` that the check of a release has no entry for.
NO_LONG_CHECKS = {
    *("run", "help", "install", "package", "package-node", "envtest-assets", "release", "released"),
    *("editor", "screenshots", "vectors", "languages", "generate", "lint", "manual", "suite", "release-check"),
    *("periodic-check", "measurements", "command-reference", "upstream-changes"),
    # It needs the internet, so the workflow that publishes a release runs it.
    "advisories",
    # `test-long` and `benchmarks` include these.
    *("test-slow", "loom", "bench"),
}


class ArgumentsAccepted(Exception):
    """Stops a driver after it has read its command line."""


def make(*arguments: str) -> str:
    environment = {"PATH": os.environ["PATH"], "HOME": "/nonexistent", "GOFLAGS": ""}
    return subprocess.check_output(["make", *arguments], cwd=REPOSITORY, env=environment, text=True)


def load(file: Path) -> ModuleType:
    return importlib.import_module(".".join(file.relative_to(SUITES).with_suffix("").parts))


class TableTest(unittest.TestCase):
    def test_released_targets_exist(self) -> None:
        database = make("--print-data-base", "help")
        # Being listed as phony is not enough: a target has prerequisites or a recipe.
        targets = set(re.findall(r"^([a-z][\w-]*):(?: [^=\n]+$|\n(?:#.*\n)*\t)", database, re.MULTILINE))
        released = (REPOSITORY / "tests/released/3b11171f/make-targets.txt").read_text().split()
        self.assertEqual({*released, *read_table().suites} - targets, set())

    def test_help_describes_each_suite_once(self) -> None:
        described = re.findall(r"^make (\S+)\n    \S", make("help"), re.MULTILINE)
        self.assertEqual([name for name in ["suite", *read_table().suites] if described.count(name) != 1], [])

    def test_a_release_lacks_no_long_target(self) -> None:
        targets = set(re.findall(r"^make (\S+)$", make("help"), re.MULTILINE))
        entries = [entry for file in CHECKS.values() for entry in tomllib.loads(file.read_text()).items()]
        covered = {row.get("suite", name) for name, row in entries}
        self.assertEqual(targets - NO_LONG_CHECKS, covered)

    def test_each_benchmark_of_the_gate_has_a_floor(self) -> None:
        gate = [entry.suite for entry in read_entries(read_table()).values() if entry.check == GATE]
        self.assertEqual([suite.name for suite in gate if suite.uses("FIGURES") and not suite.floors], [])

    def test_the_variables_of_a_release_have_an_effect(self) -> None:
        for name, entry in read_entries(read_table()).items():
            self.assertEqual([one for one in entry.assignments if not entry.suite.uses(one)], [], name)

    def test_each_need_is_used_and_has_a_remedy(self) -> None:
        table = read_table()
        suites = [*table.suites.values(), *(entry.suite for entry in read_entries(table).values())]
        used = table.needs_of(" ".join(f"{suite.needs} {suite.default_needs}" for suite in suites))
        self.assertEqual(used, table.needs)
        self.assertEqual([need for need in used.values() if need.probe and not (need.package or need.remedy)], [])

    def test_drivers_accept_their_commands(self) -> None:
        def stop(parser: argparse.ArgumentParser, *_: object) -> None:
            self.assertEqual(parse(parser)[1], [])
            raise ArgumentsAccepted

        parse = argparse.ArgumentParser.parse_known_args
        self.enterContext(mock.patch.object(argparse.ArgumentParser, "parse_known_args", stop))
        # A driver without argparse must not replace this process.
        self.enterContext(mock.patch.object(os, "execvpe", side_effect=AssertionError("the driver has started")))
        drivers = [suite for suite in read_table().suites.values() if suite.uses("DRIVER")]
        names = " ".join(suite.name for suite in drivers)
        printed = make(
            "-n", "suite", f"NAME={names}", "REAL=1", "KUBERNETES=1.34", "MOBY=a", "CSI_DRIVER=a", "NEW=a", "OLD=a"
        )
        for check in CHECKS:
            commands = make("-n", "suite", f"NAME={check}", "MOBY=a", "CSI_DRIVER=a")
            # No entry builds a program of its own, and no architecture is built twice.
            builds = re.findall(r"(?m)^make .* ((?:build|compile|package|release|release-packages)(?: .*|$))", commands)
            self.assertEqual({build.split()[0] for build in builds}, {"release-packages"})
            self.assertEqual(len(builds), len(set(builds)))
            printed += commands
        printed = re.sub(r"\$\(find .*\)", "kelson.deb", printed).replace("\\\n", "")

        for suite in drivers:
            for file in re.findall(r"\$DRIVER (\S+)", suite.command):
                lines = re.findall(rf"^tests/suites/driver.py ({file} .*)", printed, re.MULTILINE)
                self.assertGreaterEqual(len(lines), 2, file)
                for line in lines:
                    words = shlex.split(line) + (["--resume"] if suite.resumes else [])
                    with self.subTest(line), mock.patch.object(sys, "argv", words):
                        self.assertRaises(ArgumentsAccepted, load(SUITES / file).main)

    def test_each_module_loads_and_its_files_exist(self) -> None:
        for file in SUITES.rglob("*.py"):
            constants = {
                name: value
                for name, value in vars(load(file)).items()
                if isinstance(value, Path) and value.is_relative_to(REPOSITORY)
            }
            joined = re.findall(r'\b([A-Z_]+) / "([^"]+)"', file.read_text())
            paths = [*constants.values(), *(constants[name] / rest for name, rest in joined if name in constants)]
            self.assertEqual([path for path in paths if not path.exists()], [], file)

    def test_the_files_of_shell_scripts_exist(self) -> None:
        for file in SUITES.rglob("*.sh"):
            named = re.findall(r'(?:\$here|\$\(dirname "\$0"\))"?/([\w./-]+)', file.read_text())
            self.assertEqual([name for name in named if not (file.parent / name).exists()], [], file)

    def test_references_to_this_folder_are_right(self) -> None:
        command = [
            "git",
            "grep",
            "-IohE",
            r"tests/suites/(driver\.py [a-z]+/)?[a-zA-Z0-9_./-]*[a-z]",
            "--",
            ":!CHANGELOG.md",
        ]
        named = subprocess.check_output(command, cwd=REPOSITORY, text=True).replace("driver.py ", "").split()
        self.assertEqual([name for name in named if not (REPOSITORY / name).exists()], [])

    def test_variables_are_inserted_once(self) -> None:
        variables = {"A": "$B", "B": ""}
        self.assertEqual(expand("$A ${A:+x$A}${B:+y} ${A:-z} ${B:-z} $own", variables), "$B x$B $B z $own")

    def test_the_totals_of_other_runners_are_read(self) -> None:
        summary = "     Summary [ 9.1s] 12 tests run: 9 passed (1 slow), 2 failed, 1 timed out, 40 skipped\n"
        interrupted = summary.replace("12 tests", "12/30 tests")
        for name, output, totals in [
            ("test", summary, "9 of 12"),
            *((name, interrupted, "9 of 12") for name in ["test", "test-long", "portability-test"]),
            ("test-long", summary + "test result: ok. 5 passed; 0 failed; 0 ignored\n", "14 of 17"),
            ("loom", "test result: FAILED. 3 passed; 1 failed; 0 ignored\n", "3 of 4"),
            ("sim", "replay: make sim SEED=4\n100 seeds in 3 s: 9\n1 seeds found something: [4]\n", "99 of 100"),
            ("sim", "replay: make sim SEED=4\ntrace hash 0f\n", "1 of 1"),
            ("envtest-controllers", "ok  \ta\t1.5s\nok  \ta\t0.1s [no tests to run]\n", "1 of 1"),
        ]:
            result = Result(name, commit="", changes="", program="", profile="", command="", arguments={}, began="")
            result.add_output(output, read_table().suites[name].counts)
            self.assertEqual(result.totals, totals, output)
