"""Writes generated files. A file whose text is the same keeps its time, so that cargo does not compile it again."""

import contextlib
import io
from collections.abc import Iterator
from pathlib import Path


@contextlib.contextmanager
def replacing(path: str) -> Iterator[io.StringIO]:
    """Collects the new text of a file. An exception leaves the file as it is."""
    out = io.StringIO()
    yield out

    file = Path(path)
    if not file.exists() or file.read_text() != out.getvalue():
        file.write_text(out.getvalue())
