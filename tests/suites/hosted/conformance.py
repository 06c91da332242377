"""The conformance tests for simulated nodes. Each process of e2e.test has a hosted cluster of its own."""

import argparse
import contextlib
import os
import re
from collections.abc import Iterator
from pathlib import Path

from hosted.api import run
from hosted.lab import control
from hosted.programs import RELEASE
from hosted.site import Site
from kubernetes.conformance import SIMULATED, ConformanceRun, batches, test_names, tests_named
from kubernetes.conformance_clusters import SIMULATED_NODES, Programs
from lib.outcomes import PASSED, Outcomes

# One test waits for two compactions, which are five minutes apart.
TEST_SECONDS = 900


def conformance(site: Site) -> None:
    @contextlib.contextmanager
    def cluster(_logs: Path) -> Iterator[Path]:
        tenant = site.create(os.urandom(3).hex(), nodes=SIMULATED_NODES)
        yield tenant.kubeconfig
        tenant.kelson("delete")

    options = site.options
    folder = options.programs
    RELEASE.check(folder / "e2e.test")
    results = options.results / "conformance"
    (results / "logs").mkdir(parents=True, exist_ok=True)
    outcomes = Outcomes(results / "outcomes.txt", options.retry)
    tests = [
        test
        for test in tests_named(test_names(run(folder / "e2e.test", "--list-conformance-tests")))
        if test.nodes == SIMULATED and re.search(options.tests, test.name) and outcomes.by_test.get(test.name) != PASSED
    ]

    control().provide_volumes(len(batches(tests)))
    programs = Programs(RELEASE, options.kelson, folder / "kubectl", folder / "etcd", folder)
    settings = argparse.Namespace(results=results, seconds=TEST_SECONDS)
    ConformanceRun(programs, settings, outcomes, len(tests)).run(tests, cluster, options.jobs)
    assert RELEASE.known_failures("conformance").judge(outcomes.by_test), f"see {results}"
