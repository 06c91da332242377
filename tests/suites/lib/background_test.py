"""Tests of the work beside a step of a suite."""

import threading
import unittest

from lib.background import repeating

DEADLINE_SECONDS = 30


class RepeatingTest(unittest.TestCase):
    def test_the_action_repeats_until_the_block_ends(self) -> None:
        calls, threads = threading.Semaphore(0), threading.active_count()
        with repeating(calls.release, 0.001):
            self.assertTrue(all(calls.acquire(timeout=DEADLINE_SECONDS) for _ in range(3)))
        self.assertEqual(threading.active_count(), threads)

    def test_an_error_of_the_action_fails_a_block_that_has_passed(self) -> None:
        called = threading.Event()

        def refuse() -> None:
            called.set()
            raise ConnectionError

        with self.assertRaises(ConnectionError), repeating(refuse, 0.001):
            self.assertTrue(called.wait(DEADLINE_SECONDS))
