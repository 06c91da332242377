"""The page of measurements follows from the recorded results."""

import tempfile
import tomllib
import unittest
from dataclasses import replace
from pathlib import Path
from unittest import mock

from measurements.benchmarks import ratio, ratios_of
from measurements.page import NOTES, PAGE, PLACEHOLDER, TEMPLATE, Page
from runner.record import read_record
from runner.release import read_entries
from runner.results import Result, Status
from runner.table import read_table

ENTRIES = read_entries(read_table())
SHOWN = [name for found in PLACEHOLDER.finditer(TEMPLATE.read_text()) for name in found["names"].split()]


def measured(name: str, commit: str, began: str) -> Result:
    figures = [{"heading": ["figure"], "rows": [[f"figure of {name}"]]}]
    return Result(name, commit, "", "", "dist", "", {}, began, Status.PASSED, passed=1, product=commit, figures=figures)


def render(*results: Result) -> str:
    return Page(ENTRIES, {result.suite: result for result in results}).render()


class PageTest(unittest.TestCase):
    def test_the_page_is_that_of_the_record(self) -> None:
        self.assertEqual(PAGE.read_text(), render(*read_record().values()), "run `make measurements`")

    def test_the_page_has_all_text_of_the_template(self) -> None:
        text = [line for line in TEMPLATE.read_text().splitlines() if not line.startswith(("{{", "!["))]
        self.assertEqual(set(text) - set(render(*read_record().values()).splitlines()), set())

    def test_only_a_ratio_that_is_printed_below_1_is_bold(self) -> None:
        self.assertEqual([ratio(value) for value in (0.99, 0.9999, 1.5, None)], ["**0.99**", "1", "1.5", ""])

    def test_the_recorded_benchmarks_have_the_ratios_that_floors_name(self) -> None:
        record = read_record()
        for name, entry in ENTRIES.items():
            if entry.suite.floors and "ONLY" in entry.assignments:
                ((command, report),) = record[name].figures[0].items()
                result = replace(record[name], ratios=ratios_of(command, report))
                self.assertEqual(result.check_floors(entry.suite.floors), [], name)

    def test_each_figure_has_one_place(self) -> None:
        with_figures = [name for name, result in read_record().items() if result.figures]
        self.assertEqual([name for name in [*with_figures, *SHOWN] if SHOWN.count(name) != 1], [])

    def test_template_and_notes_name_existing_entries(self) -> None:
        notes = tomllib.loads(NOTES.read_text())
        self.assertEqual({*SHOWN, *notes["scope"]} - set(ENTRIES), {"build", "gate", "periodic"})

    def test_figures_of_another_program_are_marked(self) -> None:
        page = render(measured("bench-load", "old", began="1"), measured("overload", "new", began="2"))
        self.assertIn("| `overload` | passed |", page)
        self.assertIn("figure of overload", page)
        self.assertIn("| `bench-load` | passed (other build) |", page)
        self.assertIn("Another build accounts for 1 of the passes.", page)
        self.assertIn("figure of bench-load |\n\nThe figures of `bench-load` come from another build", page)
        self.assertNotIn("The figures of `overload`", page)

    def test_a_plot_needs_its_figures_and_its_file(self) -> None:
        self.assertIn("load.svg", render(measured("bench-load", "new", began="1")))
        self.assertNotIn("load.svg", render(measured("overload", "new", began="1")))
        with tempfile.TemporaryDirectory() as empty, mock.patch("measurements.page.IMAGES", Path(empty)):
            self.assertNotIn("load.svg", render(measured("bench-load", "new", began="1")))

    def test_figures_outlive_later_tests_of_the_sources(self) -> None:
        simulation = replace(measured("sim", "new", began="2"), profile="dev", figures=[])
        page = render(measured("overload", "old", began="1"), simulation)
        self.assertIn("| `overload` | passed |", page)
        self.assertIn("figure of overload", page)
        self.assertIn("| `sim` | passed (other build) |", page)

    def test_figures_stay_until_a_later_program_is_measured(self) -> None:
        oidc = replace(measured("oidc", "new", began="2"), figures=[])
        page = render(measured("overload", "old", began="1"), oidc)
        self.assertIn("| `overload` | passed |", page)
        self.assertIn("figure of overload", page)
        self.assertIn("| `oidc` | passed (other build) |", page)

    def test_a_later_periodic_suite_does_not_change_the_build_of_the_page(self) -> None:
        page = render(measured("overload", "old", began="1"), measured("churn", "new", began="2"))
        self.assertIn("figure of overload", page)
        self.assertNotIn("The figures of `overload`", page)
        self.assertIn("figure of churn |\n\nThe figures of `churn` come from another build", page)
        self.assertIn("| `churn` | passed (other build) |", page)

    def test_a_failure_stands_beside_its_figures(self) -> None:
        page = render(replace(measured("overload", "new", began="1"), status=Status.FAILED, failed=2))
        self.assertIn("figure of overload |\n\nA check of `overload` has failed.", page)
        self.assertIn("| `overload` | **failed** | 1 of 3 |", page)
        self.assertIn("0 passed, 1 failed", page)
