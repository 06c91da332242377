"""Work that goes on beside a step of a suite."""

import contextlib
import threading
from collections.abc import Callable, Iterator
from concurrent.futures import ThreadPoolExecutor


@contextlib.contextmanager
def repeating(action: Callable[[], object], pause_seconds: float) -> Iterator[None]:
    """Calls `action` after each pause until the block ends. Its first error ends the calls, and is raised then."""
    stop = threading.Event()

    def repeat() -> None:
        while not stop.wait(pause_seconds):
            action()

    with ThreadPoolExecutor() as threads:
        calls = threads.submit(repeat)
        try:
            yield
        finally:
            stop.set()
            # Also if the block has failed, which may be a consequence.
            calls.result()
