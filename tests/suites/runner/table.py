"""Reads suites.toml, whose heading explains the fields."""

import re
import tomllib
from collections.abc import Mapping
from dataclasses import dataclass, field

from lib.checkout import REPOSITORY

TABLE = REPOSITORY / "tests/suites/suites.toml"
REFERENCE = re.compile(r"\$(?P<plain>[A-Z_]+)|\$\{(?P<name>[A-Z_]+):(?P<operator>[-+])(?P<text>[^}]*)\}")


@dataclass(frozen=True)
class Need:
    includes: str = ""
    probe: str = ""
    package: str = ""
    remedy: str = ""


@dataclass(frozen=True)
class Suite:
    name: str
    is_target: bool
    minutes: float
    command: str
    about: str = ""
    profile: str = "dev"
    needs: str = ""
    default_needs: str = ""
    make: str = ""
    peers: str = ""
    prepare: str = ""
    resumes: bool = False
    tests_manual: bool = False
    without_checks: str = ""
    counts: dict[str, str] = field(default_factory=dict)
    # Only entries of release.toml have these.
    floors: dict[str, float] = field(default_factory=dict)

    def uses(self, variable: str) -> bool:
        return variable in re.findall(r"\$\{?([A-Z_]+)", self.command)


@dataclass(frozen=True)
class Table:
    suites: dict[str, Suite]
    needs: dict[str, Need]

    def needs_of(self, names: str) -> dict[str, Need]:
        """Returns these needs, each after those that it includes."""
        found: dict[str, Need] = {}
        for name in names.split():
            found |= self.needs_of(self.needs[name].includes)
            found[name] = self.needs[name]
        return found


def read_table() -> Table:
    document = tomllib.loads(TABLE.read_text())
    suites = {
        name: Suite(name, is_target=kind == "target", **row)
        for kind in ("target", "driver")
        for name, row in document[kind].items()
    }
    return Table(suites, {name: Need(**row) for name, row in document["needs"].items()})


def expand(text: str, variables: Mapping[str, str]) -> str:
    """Inserts values as text, like make. So the shell still reads the quotes of ARGS="--only 'a b'"."""

    def replacement(reference: re.Match[str]) -> str:
        value = variables[reference["plain"] or reference["name"]]
        match reference["operator"]:
            case "-" if not value:
                return expand(reference["text"], variables)
            case "+" if value:
                return expand(reference["text"], variables)
        return value

    return REFERENCE.sub(replacement, text).strip()
