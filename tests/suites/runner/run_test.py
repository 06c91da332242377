"""`make suite` from outside, in a repository with the real Makefile and runner, and a table of short suites."""

import json
import os
import shutil
import signal
import subprocess
import tempfile
import unittest
from pathlib import Path
from typing import Any

from lib.checkout import REPOSITORY
from lib.control_plane import poll

TABLE = """
[needs]
tool = { probe = "false", remedy = "install the tool" }
tools = { includes = "tool" }

[target.inner]
minutes = 1
command = "$MAKE inner"
counts.checked = '^(\\d+) tests'

[driver.good]
minutes = 1
command = 'printf "<%s>" good $ARGS >>"$CACHE/trace"; tests/suites/report.py totals 3 0'

[driver.any]
minutes = 1
command = '$ONLY'

[driver.needy]
minutes = 1
needs = "tools"
prepare = 'echo built >>"$CACHE/trace"'
command = "true"

[driver.program]
minutes = 1
command = '"$KELSON"'

[driver.endless]
minutes = 0.01
command = "exec sleep 600"

[driver.slow]
minutes = 1
command = 'exec sh slow.sh "$CACHE"'
resumes = true
"""
# It starts a daemon, and ends by itself only when it is resumed.
SLOW = """[ "$2" != --resume ] || exec tests/suites/report.py passed resumed
setsid --fork sh -c 'echo $$ >"$0/part"; mv "$0/part" "$0/daemon"; exec sleep 600' "$1"
exec sleep 600
"""


class CheckoutTest(unittest.TestCase):
    def setUp(self) -> None:
        self.cache = Path(self.enterContext(tempfile.TemporaryDirectory()))
        self.checkout = self.cache / "checkout"
        suites = self.checkout / "tests/suites"
        for name in ("lib", "runner", "measurements"):
            shutil.copytree(REPOSITORY / "tests/suites" / name, suites / name, ignore=shutil.ignore_patterns("*.json"))
        for name in ("tests/suites/run.py", "tests/suites/report.py", ".gitignore"):
            shutil.copy(REPOSITORY / name, self.checkout / name)
        inner = '\ninner:\n\t@echo "7 tests of $(PROGRAM)"\n'
        (self.checkout / "Makefile").write_text((REPOSITORY / "Makefile").read_text() + inner)
        (self.checkout / "slow.sh").write_text(SLOW)
        (suites / "suites.toml").write_text(TABLE)
        (self.cache / "trace").touch()

        self.environment = {"PATH": os.environ["PATH"], "HOME": str(self.cache), "GOFLAGS": ""}
        self.commit()

    def commit(self) -> str:
        script = "git init -q && git add . && git -c user.name=a -c user.email=a@example.org commit -qm a --allow-empty"
        command = ["sh", "-c", f"{script} && git rev-parse HEAD"]
        return subprocess.check_output(command, cwd=self.checkout, env=self.environment, text=True).strip()

    def start(self, *arguments: str) -> subprocess.Popen[str]:
        command = ["make", "-C", str(self.checkout), f"CACHE={self.cache}", *arguments]
        return subprocess.Popen(
            command, env=self.environment, text=True, stdout=subprocess.PIPE, stderr=subprocess.STDOUT
        )

    def make(self, *arguments: str, succeeds: bool = True) -> str:
        process = self.start(*arguments)
        output = process.communicate()[0]
        self.assertEqual(process.returncode == 0, succeeds, output)
        return output

    def last(self, *fields: str) -> list[Any]:
        result = json.loads((self.cache / "suites/results.jsonl").read_text().splitlines()[-1])
        return [result[field] for field in fields]

    def trace(self) -> str:
        return (self.cache / "trace").read_text()


class RunnerTest(CheckoutTest):
    def assert_daemon_has_ended(self) -> None:
        self.assertRaises(ProcessLookupError, os.kill, int((self.cache / "daemon").read_text()), 0)
        (self.cache / "daemon").unlink()

    def interrupt_slow_suite(self) -> None:
        process = self.start("suite", "NAME=slow good")
        poll(lambda: (self.cache / "daemon").exists() or process.poll() is not None, "the daemon")
        process.send_signal(signal.SIGTERM)
        process.communicate()
        self.assertEqual(self.last("suite", "status"), ["slow", "interrupted"])
        self.assert_daemon_has_ended()

    def test_a_target_passes_its_arguments_and_records_the_totals(self) -> None:
        commit = self.commit()
        self.make("-n", "good")
        self.make("good", "ARGS=--only 'a b$$'")
        self.assertEqual(self.trace(), "<good><--only><a b$>")
        self.assertEqual(self.last("totals", "commit", "dirty", "profile"), ["3 of 3", commit, False, "dev"])
        self.assertRegex(self.make("suite"), rf"good +passed +3 of 3 +{commit[:8]} ")

    def test_a_pass_needs_checks_and_no_failure(self) -> None:
        for command, expected in {
            "true": ["checked nothing", "0 of 0"],
            "tests/suites/report.py totals 2 2": ["failed", "2 of 4"],
            "tests/suites/report.py totals 2 0; false; true": ["failed", "2 of 3"],
        }.items():
            self.make("any", f"ONLY={command}", succeeds=False)
            self.assertEqual(self.last("status", "totals"), expected)

    def test_a_pass_holds_for_its_sources_and_arguments(self) -> None:
        def runs(*arguments: str) -> bool:
            before = self.trace()
            self.assertIn("running any", self.make("suite", "NAME=any good", "ONLY=false", *arguments, succeeds=False))
            return self.trace() != before

        self.assertEqual([runs(), runs(), runs("ARGS=a"), runs("AGAIN=1")], [True, False, True, True])
        self.commit()
        self.assertTrue(runs())
        for text in ("one", "two"):
            (self.checkout / "new").write_text(text)
            self.assertTrue(runs())
            self.assertEqual(self.last("dirty"), [True])

    def test_a_change_during_a_run_marks_it_as_dirty(self) -> None:
        self.make("any", "ONLY=echo >>slow.sh; tests/suites/report.py totals 1 0")
        self.assertEqual(self.last("dirty"), [True])

    def test_needs_are_named_before_anything_runs(self) -> None:
        output = self.make("suite", "NAME=good needy", succeeds=False)
        self.assertLess(output.index("install the tool"), output.index("running good"))
        self.assertEqual(self.trace(), "<good>")

    def test_the_time_limit_ends_a_suite(self) -> None:
        self.make("suite", "NAME=endless", succeeds=False)
        self.assertEqual(self.last("status"), ["timed out"])

    def test_a_daemon_does_not_outlive_its_suite(self) -> None:
        self.make("any", f"ONLY=setsid sleep 600 & echo $$! >{self.cache}/daemon; tests/suites/report.py totals 1 0")
        self.assert_daemon_has_ended()

    def test_an_interrupted_driver_continues_only_at_its_commit(self) -> None:
        self.interrupt_slow_suite()
        self.commit()
        self.interrupt_slow_suite()
        self.assertIn("passed  resumed", self.make("suite", "NAME=slow"))

    def test_a_prebuilt_program_is_known_by_its_content_and_hidden_from_make(self) -> None:
        program = self.cache / "built"
        program.touch(0o755)
        for count in (1, 2):
            program.write_text(f"#!/bin/sh\ntests/suites/report.py totals {count} 0")
            output = self.make("suite", "NAME=inner program", f"PROGRAM={program}")
            self.assertEqual(self.last("passed", "profile"), [count, "prebuilt"])
            self.assertRegex(output, "inner +passed +7 of 7")
            self.assertNotIn(f"tests of {program}", output)

    def test_a_torn_result_does_not_hide_the_next_one(self) -> None:
        (self.cache / "suites").mkdir()
        (self.cache / "suites/results.jsonl").write_text('{"suite": "go')
        self.make("good")
        self.assertRegex(self.make("suite"), "good +passed")

    def test_mistakes_are_refused(self) -> None:
        for argument, message in {
            "NAME=god": "Did you mean good?",
            "ONLY=a": "ONLY has no effect",
            "MINUTES=-1": "must be a number",
            "PROGRAM=absent": "no executable file",
        }.items():
            self.assertIn(message, self.make("suite", "NAME=good", argument, succeeds=False))
        self.assertEqual(self.trace(), "")
