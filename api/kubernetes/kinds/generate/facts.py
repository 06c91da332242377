"""Reads facts.txt, whose first lines describe its format."""

import dataclasses
import re
import sys

import upstream

# The API packages outside of the module k8s.io/api.
ELSEWHERE = {
    "apiextensions": "k8s.io/apiextensions-apiserver/pkg/apis",
    "apiregistration": "k8s.io/kube-aggregator/pkg/apis",
    "meta": "k8s.io/apimachinery/pkg/apis",
}


@dataclasses.dataclass(frozen=True)
class ApiPackage:
    """The Go package with the types of one group and version."""

    name: str
    version: str

    @property
    def alias(self) -> str:
        """Its name in the schema: `apps`, `autoscaling2`."""
        return self.name + ("" if self.version == "v1" else self.version[1:])

    @property
    def import_path(self) -> str:
        return f"{ELSEWHERE.get(self.name, 'k8s.io/api')}/{self.name}/{self.version}"

    @property
    def openapi_prefix(self) -> str:
        return self.import_path.replace("k8s.io", "io.k8s").replace("/", ".")

    @property
    def api_version(self) -> str:
        """`v1` or `apps/v1`. The kinds of `meta` are looked up in the core group."""
        files = (release.path(f"{self.import_path}/register.go") for release in upstream.RELEASES)
        group = re.findall(r'GroupName = "(.*)"', next(file for file in files if file.exists()).read_text())[0]
        return f"{group}/{self.version}" if group and self.name != "meta" else self.version


@dataclasses.dataclass
class Facts:
    # The description of each kind, by package and name.
    kinds: dict[ApiPackage, dict[str, str]]
    # JSON texts, by `ALIAS Type.field`.
    defaults: dict[str, str]


def read(path: str) -> Facts:
    facts = Facts({}, {})
    with open(path) as lines:
        for line in map(str.strip, lines):
            if not line or line.startswith("#"):
                continue
            if line.startswith("types "):
                facts.kinds.setdefault(ApiPackage(*line.split()[1].split("/")), {})
                continue
            found = re.fullmatch(r"(kind|default) (\w+)(?:/(v\w+))? (\S+) (.+)", line)
            if not found or found[1] == "kind" and not found[5].startswith(": "):
                sys.exit(f"{path}: cannot read the line {line!r}")
            package = ApiPackage(found[2], found[3] or "v1")
            if found[1] == "kind":
                facts.kinds.setdefault(package, {})[found[4]] = found[5][2:]
            else:
                facts.defaults[f"{package.alias} {found[4]}"] = found[5]
    return facts
