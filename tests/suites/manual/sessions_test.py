import unittest

from manual.sessions import Example, examples_of


class Sessions(unittest.TestCase):
    def test_commands_span_lines(self) -> None:
        page = "```sh\n$ no\n```\n```console\n$ a \\\n  b\nout\n$ c <<'END'\n$ d\nEND\n```\n"
        self.assertEqual(examples_of(page), [Example("a \\\n  b", ["out"]), Example("c <<'END'\n$ d\nEND")])

    def test_shown_lines_are_whole_and_in_order(self) -> None:
        example = Example("", ["NAME  AGE", "...", "web-... 1.5"])
        self.assertIsNone(example.first_missing_line("NAME AGE\nother\nweb-x7   1.5"))
        for printed in ["web-x7 1.5\nNAME AGE", "NAME AGE\nweb-x7 105", "NAME AGE\nweb-x7 1.55"]:
            self.assertEqual(example.first_missing_line(printed), "web-... 1.5")
