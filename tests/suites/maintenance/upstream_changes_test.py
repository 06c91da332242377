"""Checks the comparison on small modules, and the table against the repository."""

import contextlib
import io
import re
import tempfile
import unittest
from pathlib import Path

from lib.checkout import REPOSITORY
from maintenance.upstream_changes import Project, Unavailable, code, numbers, proxies_only, read_table, report

# The crates of the control plane that replace no package of Kubernetes' servers or of etcd.
OWN_CRATES = {"api/kubernetes/chaos", "api/kubernetes/compose", "api/kubernetes/kubectl", "api/store/follow"}

PROJECT = Project(
    reviewed="1.37.0",
    modules=["k8s.io/kubernetes", "k8s.io/apiserver"],
    requirer="k8s.io/apiserver",
    libraries=["sigs.k8s.io/merge"],
    packages={
        "k8s.io/kubernetes": [],
        "k8s.io/kubernetes/job": ["jobs"],
        "k8s.io/apiserver": ["server"],
        "k8s.io/apiserver/cel": ["cel", "schema"],
        "sigs.k8s.io/merge": ["apply"],
    },
)
FILES = {
    "k8s.io/kubernetes@v1.37.0": {"job/job.go": "a\nb\n", "job/old.go": "a\n", "jobs/kubelet.go": "a\n"},
    "k8s.io/kubernetes@v1.37.1": {"job/job.go": "a\nc\nd\n", "job/job_test.go": "a\n", "jobs/kubelet.go": "b\n"},
    "k8s.io/apiserver@v0.37.0": {"go.mod": "\tsigs.k8s.io/merge/v4 v4.1.0\n", "cel/same.go": "a = 1\n"},
    "k8s.io/apiserver@v0.37.1": {
        "go.mod": "\tsigs.k8s.io/merge/v6 v6.0.0 // indirect\n",
        "cel/same.go": "// Why.\n\ta  = 1 // import\n\n",
        "cel/library/new.go": "a\n",
        "cel/testing/helper.go": "a\n",
    },
    "k8s.io/apiserver@v0.37.2": {"go.mod": "\tsigs.k8s.io/merge/v6 v6.0.0\n"},
    "sigs.k8s.io/merge/v4@v4.1.0": {"merge.go": '"https://a"\n'},
    "sigs.k8s.io/merge/v6@v6.0.0": {"merge.go": '"https://b"\n'},
}


class ComparisonTest(unittest.TestCase):
    def compare(self, first: str, last: str, shows_diff: bool = False) -> tuple[list[str], list[str]]:
        cache = Path(self.enterContext(tempfile.TemporaryDirectory()))

        def download(module: str) -> Path:
            if module not in FILES:
                raise Unavailable("not found")
            for name, text in FILES[module].items():
                (cache / module / name).parent.mkdir(parents=True, exist_ok=True)
                (cache / module / name).write_text(text)
            return cache / module

        with contextlib.redirect_stdout(io.StringIO()) as output:
            gaps = report(PROJECT, first, last, shows_diff, download)
        return output.getvalue().splitlines(), gaps

    def test_changed_code_is_listed_with_our_modules(self) -> None:
        expected = [
            "k8s.io/kubernetes/job -> jobs",
            "    job.go +2 -1",
            "    old.go +0 -1",
            "k8s.io/apiserver/cel/library -> cel, schema",
            "    new.go +1 -0",
            "sigs.k8s.io/merge -> apply",
            "    merge.go +1 -1",
            "4 files changed from 1.37.0 to 1.37.1",
        ]
        self.assertEqual(self.compare("1.37.0", "1.37.1"), (expected, []))
        self.assertIn("+d", self.compare("1.37.0", "1.37.1", shows_diff=True)[0])

    def test_a_missing_module_and_a_moved_package_are_reported(self) -> None:
        gaps = [
            "k8s.io/kubernetes was not compared: not found",
            "1.37.2 lacks k8s.io/apiserver/cel: correct packages.toml",
        ]
        lines, found = self.compare("1.37.1", "1.37.2")
        self.assertEqual((lines[-1], found), ("2 files changed from 1.37.1 to 1.37.2", gaps))

    def test_a_tag_counts_as_code(self) -> None:
        self.assertEqual(code(["\t// Ports.", "\t// +listType=map"]), ["// +listType=map"])

    def test_no_repository_is_cloned(self) -> None:
        self.assertEqual(proxies_only("https://a|https://b,direct\n"), "https://a,https://b")
        self.assertEqual(proxies_only("direct"), "off")


class TableTest(unittest.TestCase):
    def test_our_modules_exist_and_cover_the_crates_of_the_control_plane(self) -> None:
        paths = {path for project in read_table().values() for ours in project.packages.values() for path in ours}
        self.assertEqual([path for path in sorted(paths) if not (REPOSITORY / path).exists()], [])
        patterns = ["api/kubernetes/*", "api/store/*", "engine", "raft", "sched"]
        manifests = [file for pattern in patterns for file in REPOSITORY.glob(f"{pattern}/Cargo.toml")]
        crates = {file.parent.relative_to(REPOSITORY).as_posix() for file in manifests}
        self.assertEqual(crates - {path.partition("/src")[0] for path in paths}, OWN_CRATES)

    def test_each_module_has_an_entry_and_each_entry_a_module(self) -> None:
        for project in read_table().values():
            modules = {*project.modules, *project.libraries}
            self.assertEqual(modules - project.packages.keys(), set())
            self.assertEqual({project.module_of(package) for package in project.packages}, modules)

    def test_the_releases_that_we_test_against_were_reviewed(self) -> None:
        table = read_table()
        for name, file, module in [
            ("kubernetes", "tests/upstream/go.mod", "k8s.io/kubernetes"),
            ("etcd", "tests/peers/go.mod", "go.etcd.io/etcd/server/v3"),
        ]:
            [release] = re.findall(rf"^\t{re.escape(module)} v(\S+)", (REPOSITORY / file).read_text(), re.MULTILINE)
            self.assertLessEqual(numbers(release), numbers(table[name].reviewed), "run `make upstream-changes`")
