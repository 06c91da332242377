"""The release gate and the periodic check: the entries of release.toml and periodic.toml, all with one build."""

import hashlib
import os
import re
import shlex
import subprocess
import sys
import tomllib
from collections.abc import Iterable
from dataclasses import dataclass, replace
from pathlib import Path

from lib.checkout import REPOSITORY, Sources, current_sources, git
from runner.job import BUILD_SECONDS, MAKE, OPTIONS, PLACES, Job, Request, cached_digest
from runner.processes import succeeds
from runner.record import read_record
from runner.results import Result, Status
from runner.table import REFERENCE, Suite, Table, expand

GATE, PERIODIC = "release", "periodic"
# By the names for `make suite`.
CHECKS = {name: REPOSITORY / f"tests/suites/{name}.toml" for name in (GATE, PERIODIC)}
# Git's patterns for the files that a result does not depend on. A pass stays true when its driver changes later.
DRIVERS = (":!tests/suites",)
MANUAL = (":!*.md", ":!docs/images")
TEST_SCRIPTS = ("run", "test", "peers", "semver", "inline-exports", "check-packages", "check-portable")
TESTS = (":!tests", ":!fuzz", ":!benches/portal", *(f":!.ci/{name}" for name in TEST_SCRIPTS))
# These make the files of a release around the program, and cannot change it.
PACKAGING = (".github", *(f".ci/{name}" for name in ("action", "image", "package-node", "release", "go-licences")))


@dataclass(frozen=True)
class Entry:
    suite: Suite
    assignments: dict[str, str]
    # GATE or PERIODIC.
    check: str

    @property
    def tests_build(self) -> bool:
        """Whether it is given the program or the packages. Other entries compile the sources themselves."""
        return self.suite.uses("KELSON") or self.tests_packages

    @property
    def tests_packages(self) -> bool:
        return self.suite.uses("NEW") or self.suite.uses("FILES")

    @property
    def digest(self) -> str:
        """Identifies the command before a machine's paths are inserted."""
        return hashlib.sha256(f"{self.suite.command} {self.assignments}{self.suite.floors or ''}".encode()).hexdigest()


def read_entries(table: Table) -> dict[str, Entry]:
    entries = {}
    for check, file in CHECKS.items():
        for name, row in tomllib.loads(file.read_text()).items():
            if name in entries:
                sys.exit(f"{name} is in release.toml and in periodic.toml; give one of them another name")
            suite = table.suites[row.pop("suite", name)]
            assignments = {key: row.pop(key) for key in list(row) if key.isupper()}
            entries[name] = Entry(replace(suite, name=name, **row), assignments, check)
    return entries


def content_digest(*patterns: str) -> str:
    """Identifies the committed files. An uncommitted change of them gives another digest."""
    paths = ["--", *patterns]
    changed = git("--no-optional-locks", "status", "--porcelain", "--untracked-files=all", *paths)
    return hashlib.sha256(git("ls-files", "--stage", *paths) + changed).hexdigest()


def product_digest() -> str:
    """Identifies the sources of the program, and the versions of the node's programs, which are among the tests."""
    sources = content_digest(*MANUAL, *TESTS, *(f":!{path}" for path in PACKAGING))
    modules = content_digest("tests/upstream/go.mod", "tests/peers/containerd/go.mod")
    return hashlib.sha256(f"{sources} {modules}".encode()).hexdigest()


def packages_digest() -> str:
    """Identifies the sources of all files of a release, which include the example operator."""
    packaging = content_digest(*PACKAGING, "tests/peers/operator")
    return hashlib.sha256(f"{product_digest()} {packaging}".encode()).hexdigest()


def describe_machine() -> str:
    model = re.search(r"^model name\s*: (.+)", Path("/proc/cpuinfo").read_text(), re.MULTILINE)
    return f"{len(os.sched_getaffinity(0))} cores of {model[1] if model else os.uname().machine}"


def with_assignments(variables: dict[str, str], assignments: dict[str, str]) -> dict[str, str]:
    """Asks make for the values, because it derives some from others, such as VERSION_PEERS from KUBERNETES."""
    if not assignments:
        return variables
    recipe = "".join(f"$(info {name}=$({name}))" for name in variables)
    command = [*MAKE.split(), f"--eval=variables: ; @:{recipe}", "variables"]
    command += [f"{name}={value}" for name, value in assignments.items()]
    lines = subprocess.check_output(command, text=True, close_fds=False).splitlines()
    return dict(line.split("=", 1) for line in lines if "=" in line)


class Release:
    def __init__(self, table: Table, request: Request, check: str = "") -> None:
        """Has the entries of one check, or of both."""
        self.request = request
        entries = read_entries(table)
        self.entries = {name: entry for name, entry in entries.items() if check in ("", entry.check)}
        self.selected = request.given.get("ONLY", "").replace(",", " ").split() or list(self.entries)
        for name in self.selected:
            if name not in entries:
                sys.exit(f"tests/suites/{check or GATE}.toml has no entry {name}")
            if name not in self.entries:
                sys.exit(f"{name} is an entry of `make {entries[name].check}-check`")
        # These name folders that the user supplies. Any other variable could make an entry check less.
        inputs = {found["plain"] for need in table.needs.values() for found in REFERENCE.finditer(need.probe)}
        # make passes on the variables of its environment too.
        inherited = os.environ.keys() & {*request.variables, "ARCHES", "PGO"}
        if others := (request.given.keys() | inherited) - OPTIONS - PLACES - inputs - {"ONLY", "OLD"}:
            sys.exit(f"leave out {', '.join(sorted(others))}, also in the environment: they would change the check")

        self.is_prebuilt = "PROGRAM" in request.given
        self.profile = "prebuilt" if self.is_prebuilt else request.given.get("PROFILE", "dist")
        label = request.program_digest[:12] if self.is_prebuilt else self.profile
        self.sources = current_sources()
        self.product = product_digest()
        self.packages = packages_digest()
        self.folder = request.folder / f"release-{self.packages[:12]}-{label}"
        self.record = read_record()
        self.program = Path(request.given.get("PROGRAM", self.folder / "kelson"))
        # What a release publishes.
        self.files = self.folder / "files"
        self.jobs = [ReleaseJob(entry, self) for entry in self.entries.values()]
        self.selected_jobs = [job for job in self.jobs if job.suite.name in self.selected]
        # A whole gate needs them for its approval.
        self.needs_files = (check == GATE and self.selected_jobs == self.jobs) or any(
            job.suite.uses("FILES") for job in self.selected_jobs
        )

    def native_commands(self) -> list[str]:
        """Builds the packages of this machine's architecture, which are all that most entries take."""
        if self.program.exists() or not (self.needs_files or any(job.entry.tests_build for job in self.selected_jobs)):
            return []
        folder = shlex.quote(str(self.folder))
        # A peer that does not compile stops only its own entries, whose preparation tries again.
        peers = dict.fromkeys(f"{step} || true" for job in self.selected_jobs for step in job.peer_builds())
        version, native = self.request.variables["PACKAGE_VERSION"], self.request.variables["NATIVE"]
        archive = f"kelson-{version}-linux-{native}.tar.gz"
        return [
            f"rm -rf {folder}/package {folder}/files",
            # Link-time optimisation uses one core. Go's compiler takes the idle time.
            f"nice -n 19 bash -c {shlex.quote('; '.join(peers))} &",
            *self.package_commands(native),
            "wait $!",
            # The suites get the binary that users get.
            f"tar -xzOf {folder}/package/{archive} --wildcards '*/bin/kelson' >{folder}/kelson.part",
            f"chmod +x {folder}/kelson.part",
        ]

    def remaining_commands(self) -> list[str]:
        """Adds the other architecture, and collects the files to publish."""
        if self.is_prebuilt or self.files.exists() or not self.needs_files:
            return []
        folder = shlex.quote(str(self.folder))
        native = self.request.variables["NATIVE"]
        others = ["arm64"] if (self.profile, native) == ("dist", "amd64") else []
        return [
            *(command for arch in others for command in self.package_commands(arch)),
            f"{MAKE} release-folder ARCHES='{' '.join([native, *others])}' PACKAGES={folder}/package RELEASES={folder}",
        ]

    def package_commands(self, arch: str) -> list[str]:
        """The files are copied, because `make released` and other clones overwrite those in the target folder."""
        packages = shlex.quote(f"{self.request.variables['CARGO_TARGET_DIR']}/package")
        return [
            # Packages of earlier versions would be taken for these.
            f"rm -rf {packages}",
            f"{MAKE} release-packages PROFILE={self.profile} ARCHES={arch}",
            f"cp -RT {packages} {shlex.quote(str(self.folder))}/package",
        ]

    def build(self) -> None:
        """Each of the two stages is kept once it has ended, so an interruption loses at most one."""
        self.folder.mkdir(parents=True, exist_ok=True)
        if commands := self.native_commands():
            self.run_stage(commands)
            self.program.with_suffix(".part").rename(self.program)
        if commands := self.remaining_commands():
            self.run_stage(commands)
            (self.folder / self.request.variables["PACKAGE_VERSION"]).rename(self.files)

    def run_stage(self, commands: list[str]) -> None:
        if not self.request.variables["PORTABLE"]:
            sys.exit("the files of a release are built with compilers from conda-forge; install micromamba")
        log = self.folder / "build.log"
        try:
            if not succeeds("\n".join(commands), os.environ, log, BUILD_SECONDS):
                sys.exit(f"the build has failed; see {log}")
        except TimeoutError:
            sys.exit(f"the build has not ended; see {log}")
        if packages_digest() != self.packages:
            sys.exit("the sources have changed during the build")

    def digest_for(self, entry: Entry) -> str:
        """Identifies the bytes that an entry tests."""
        if entry.suite.uses("NEW"):
            native = sorted(self.folder.glob(f"package/**/*{self.request.variables['NATIVE']}*"))
            return hashlib.sha256(" ".join(map(cached_digest, native)).encode()).hexdigest()
        file = self.files / "SHA256SUMS" if entry.suite.uses("FILES") else self.program
        return cached_digest(file) if entry.tests_build and file.exists() else ""

    def obstacle(self, results: Iterable[Result]) -> str:
        """Returns why the files may not be published although all entries of the gate have passed, or nothing."""
        if not self.files.exists():
            return "this machine has not built them; run the gate without ONLY"
        if others := [one.suite for one in results if one.program != self.digest_for(self.entries[one.suite])]:
            names = " ".join(others)
            return f'these have tested another build of the same sources; repeat them: AGAIN=1 ONLY="{names}"'
        return ""


def require_commit() -> None:
    if current_sources().changes:
        sys.exit("a release is checked in a git clone without uncommitted changes; see `git status`")


class ReleaseJob(Job):
    def __init__(self, entry: Entry, release: Release) -> None:
        suite, request = entry.suite, release.request
        own = {name: expand(value, request.variables) for name, value in entry.assignments.items()}
        if suite.uses("NEW"):
            own["NEW"] = str(release.folder / "package")
        if suite.uses("FILES"):
            own["FILES"] = str(release.files)
        # On the command line, ONLY selects entries. It is not for their drivers.
        variables = with_assignments(request.variables, own) | {"ONLY": own.get("ONLY", "")}
        variables["FIGURES"] = str(release.folder / suite.name)
        given = {name: value for name, value in request.given.items() if name != "ONLY"}
        super().__init__(suite, Request(variables, given | own | {"PROGRAM": str(release.program)}, request.minutes))

        if entry.tests_build:
            self.profile = release.profile
        self.lacks_packages = entry.tests_packages and release.is_prebuilt
        self.entry = entry
        self.release = release
        self.content = self.content_with(release.product)

    def sources(self) -> Sources:
        return self.release.sources

    def content_with(self, product: str) -> str:
        """An entry that is given the built program does not depend on the sources of cargo's tests."""
        suite = self.suite
        files = product
        if self.entry.tests_packages:
            # They follow the tutorials.
            files += packages_digest() + content_digest("docs/tutorials")
        if suite.tests_manual:
            files += content_digest("*.md", ":!docs/reference/measurements.md", *DRIVERS)
        elif suite.is_target or not self.entry.tests_build:
            files += content_digest(*MANUAL, *DRIVERS)
        return hashlib.sha256(f"{files} {self.entry.digest}".encode()).hexdigest()

    def new_result(self) -> Result:
        return replace(
            super().new_result(),
            program=self.release.digest_for(self.entry),
            content=self.content,
            changes="",
            entry=self.entry.digest,
            product=self.release.product,
            version=self.variables["PACKAGE_VERSION"],
            machine=describe_machine(),
        )

    def history(self) -> list[Result]:
        recorded = self.release.record.get(self.suite.name)
        return sorted([*filter(None, [recorded]), *super().history()], key=lambda result: result.began)

    def last_of_version(self, profile: str) -> Result | None:
        """Returns the last run that has ended with this version and command, also of other sources."""
        ended = [
            one for one in self.history() if one.status not in (Status.STARTED, Status.INTERRUPTED) and not one.changes
        ]
        wanted = (self.variables["PACKAGE_VERSION"], profile, self.entry.digest)
        return next((one for one in reversed(ended) if (one.version, one.profile, one.entry) == wanted), None)

    def result_for_manual(self) -> Result | None:
        """A periodic entry may have run only with PROGRAM. Its figures are then not those of the packages."""
        if (own := self.last_of_version(self.profile)) or self.entry.check == GATE:
            return own
        prebuilt = self.last_of_version("prebuilt")
        return prebuilt and replace(prebuilt, product="", figures=[], plots={})

    def last_run(self) -> Result | None:
        """With KEEP, a pass outlives a change of the sources. Figures do not, so that all are of one program."""
        if (same := super().last_run()) or "KEEP" not in self.request.given:
            return same
        last = self.last_of_version(self.profile)
        return last if last and not last.figures else None

    def have_sources_changed(self, result: Result) -> bool:
        return self.content_with(product_digest()) != result.content

    def accepts(self, result: Result) -> bool:
        return result.status == Status.PASSED and not result.changes

    def run(self, may_resume: bool) -> Result:
        if self.lacks_packages:
            return self.refuse("it tests the packages, which are not built with PROGRAM")
        if self.have_sources_changed(self.new_result()):
            return self.refuse("the sources have changed since the check began")
        return super().run(may_resume)
