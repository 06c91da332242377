"""Joins what the releases have into one table. src/versions/mod.rs describes the marks of its lines."""

import difflib
from collections.abc import Collection

import output
from upstream import MINORS, RELEASES


def ranges(minors: Collection[int]) -> str:
    """`-34,36-`. A range is open where it reaches the oldest or the newest release."""
    firsts = [minor for minor in sorted(minors) if minor - 1 not in minors]
    lasts = [minor for minor in sorted(minors) if minor + 1 not in minors]
    return ",".join(
        f"{'' if first == MINORS[0] else first}-{'' if last == MINORS[-1] else last}"
        for first, last in zip(firsts, lasts, strict=True)
    )


def mark(minors: Collection[int], among: Collection[int] = MINORS) -> str:
    """The end of a line that holds in these versions; nothing if those are all."""
    return "" if set(minors) >= set(among) else f" @{ranges(minors)}"


def join(texts: dict[int, list[str]]) -> str:
    """One text with marks, from which the lines of each version are read in their order."""
    joined: list[tuple[str, set[int]]] = []
    for minor, lines in texts.items():
        matcher = difflib.SequenceMatcher(None, [line for line, _ in joined], lines, autojunk=False)
        for operation, start, end, first, last in reversed(matcher.get_opcodes()):
            if operation == "equal":
                for _, minors in joined[start:end]:
                    minors.add(minor)
            else:
                joined[end:end] = [(line, {minor}) for line in lines[first:last]]
    return "".join(f"{line}{mark(minors)}\n" for line, minors in joined)


def write(path: str) -> None:
    pairs = ", ".join(f"({release.minor}, {release.patch})" for release in RELEASES)
    with output.replacing(path) as out:
        out.write("//! `make generate` writes this file.\n\n")
        out.write("/// Minor and patch version of each release that the tables are made from, the oldest first.\n")
        out.write(f"pub const RELEASES: &[(u32, u32)] = &[{pairs}];\n")
