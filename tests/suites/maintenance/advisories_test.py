"""Checks that each row of the page of advisories names tests that exist, or has a reason."""

import re
import subprocess
import unittest

from lib.checkout import REPOSITORY

PAGE = REPOSITORY / "docs/reference/advisories.md"
SCENARIOS = REPOSITORY / "api/store/etcd/tests/scenarios"
# The beginnings of a cell without a test.
REASONS = ("Does not apply: ", "Not fixed, as upstream: ")


def rows() -> list[list[str]]:
    """Returns the cells of all tables, without their heads and subheadings."""
    bodies = re.findall(r"^\|---.*\n((?:\|.*\n)+)", PAGE.read_text(), re.MULTILINE)
    lines = [line for body in bodies for line in body.splitlines() if not line.startswith("| **")]
    return [[cell.strip() for cell in line.split("|")[1:-1]] for line in lines]


def existing_tests() -> set[str]:
    command = ["git", "grep", "-hE", "-A3", r"#\[(tokio::)?test", "--", "*.rs"]
    text = subprocess.check_output(command, cwd=REPOSITORY, text=True)
    functions = re.findall(r"#\[(?:tokio::)?test.*\n(?:\s*#\[.*\n)*\s*(?:async )?fn (\w+)", text)
    return {*functions, *(file.name for file in SCENARIOS.iterdir())}


class AdvisoriesTest(unittest.TestCase):
    def test_each_row_has_a_reason_or_tests_that_exist(self) -> None:
        existing = existing_tests()
        for subject, _, evidence in rows():
            with self.subTest(subject):
                named = set(re.findall(r"`([a-z0-9]+_\w+(?:\.txt)?)`", evidence))
                self.assertTrue(named or evidence.startswith(REASONS), evidence)
                self.assertEqual(named - existing, set())

    def test_each_advisory_has_one_row_and_the_page_has_their_number(self) -> None:
        names = [name for row in rows() for name in re.findall(r"(?:CVE|GHSA)-[\w-]+", row[0])]
        self.assertEqual([name for name in names if names.count(name) > 1], [])
        self.assertIn(f" {len(names)} advisories", PAGE.read_text())
