"""Reads the `console` blocks of a page, and compares the output that they show with the real one."""

import re
from dataclasses import dataclass, field

BLOCK = re.compile(r"^```console\n(.*?)^```$", re.MULTILINE | re.DOTALL)
HERE_DOCUMENT = re.compile(r"(?<!<)<<\s*'?(\w+)")


@dataclass
class Example:
    command: str
    output: list[str] = field(default_factory=list)

    def first_missing_line(self, printed: str) -> str | None:
        """The shown lines must be printed in their order. `...` stands for any text, and spacing does not count."""
        remaining = (" ".join(line.split()) for line in printed.splitlines())
        for shown in self.output:
            parts = [" ".join(part.split()) for part in shown.split("...")]
            pattern = re.compile(".*".join(map(re.escape, parts)))
            if any(parts) and not any(map(pattern.fullmatch, remaining)):
                return shown
        return None


def examples_of(page: str) -> list[Example]:
    """A command follows `$ `. It goes on after a backslash, and to the end of a here-document."""
    examples: list[Example] = []
    for block in BLOCK.findall(page):
        lines = iter(block.splitlines())
        for line in lines:
            if not line.startswith("$ "):
                examples[-1].output.append(line)
                continue
            command = [line.removeprefix("$ ")]
            while command[-1].endswith("\\"):
                command.append(next(lines))
            if document := HERE_DOCUMENT.search("".join(command)):
                while command[-1] != document[1]:
                    command.append(next(lines))
            examples.append(Example("\n".join(command)))
    return examples
