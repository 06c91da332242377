"""A preprocessor of mdBook for links that leave docs/, which otherwise work only in a repository browser.

A linked Markdown file becomes a chapter at the end of the book, below repository/. A link to any other file that
exists becomes plain text. A link to a missing file stays, so that the check of links reports it.
"""

import json
import os
import re
import sys
from pathlib import Path
from typing import Any

DOCS = Path(__file__).resolve().parent
# An inline link with a relative path: its text, the path and the anchor.
LINK = re.compile(r"\[([^\[\]]*)\]\(([^\s():#]+)(#[^\s()]*)?\)")


def place_in_book(file: Path) -> Path:
    if file.is_relative_to(DOCS):
        return file.relative_to(DOCS)
    return "repository" / file.relative_to(DOCS.parent)


def rewrite(file: Path, text: str, outside: list[Path]) -> str:
    """Returns `text` with the links of the book. Appends to `outside` the linked pages that it lacks."""

    def replace(link: re.Match[str]) -> str:
        label, path, anchor = link.groups("")
        target = (file.parent / path).resolve()
        if not target.exists() or not target.is_relative_to(DOCS.parent):
            return link[0]

        if not target.is_relative_to(DOCS):
            if target.suffix != ".md":
                return label
            if target not in outside:
                outside.append(target)

        relative = os.path.relpath(place_in_book(target), place_in_book(file).parent)
        return f"[{label}]({relative}{anchor})"

    return LINK.sub(replace, text)


def main() -> None:
    # mdBook first asks whether the renderer is supported.
    if sys.argv[1:2] == ["supports"]:
        return

    _, book = json.load(sys.stdin)
    outside: list[Path] = []
    # SUMMARY.md has no nested chapters.
    for item in book["items"]:
        if "Chapter" in item:
            page = item["Chapter"]
            page["content"] = rewrite(DOCS / page["path"], page["content"], outside)

    # The list grows while it is read.
    for file in outside:
        text = file.read_text(encoding="utf-8")
        chapter: dict[str, Any] = {
            "name": text.partition("\n")[0].lstrip("# "),
            "content": rewrite(file, text, outside),
            "path": str(place_in_book(file)),
            "sub_items": [],
            "parent_names": [],
        }
        book["items"].append({"Chapter": chapter})

    json.dump(book, sys.stdout)


if __name__ == "__main__":
    main()
