"""Writes src/schema/data/ and src/protobuf/numbers.txt from the Go types of Kubernetes.

Names, types, tags and markers are read; descriptions are not. Those, and the constant defaults that upstream sets in Go
code, are in facts.txt.
"""

import dataclasses
import glob
import os
import re
import sys
from typing import Any

import output
import upstream
import versions
from facts import ApiPackage, Facts

# Type, tags and markers of a field in Go.
GoField = tuple[str, dict[str, str], list[str]]
# Name, line and protobuf number of a field. That of an embedded structure's field is a pair: outer and inner number.
Field = tuple[str, str, Any]

SCALARS = {
    "string": "string",
    "bool": "bool",
    "int": "int64",
    "int32": "int32",
    "int64": "int64",
    "uint32": "int64",
    "float64": "float64",
    "[]byte": "bytes",
    "metav1.Time": "time",
    "metav1.MicroTime": "microtime",
    "Time": "time",
    "MicroTime": "microtime",
    "resource.Quantity": "quantity",
    "intstr.IntOrString": "int-or-string",
    "runtime.RawExtension": "any",
    "metav1.FieldsV1": "any",
    "FieldsV1": "any",
    "JSON": "any",
    "JSONSchemaPropsOrArray": "any",
    "JSONSchemaPropsOrBool": "any",
    "JSONSchemaPropsOrStringArray": "any",
    "types.UID": "string(types.UID)",
    "types.NodeName": "string(types.NodeName)",
}
# Types that are a schema or something else in JSON, and a message with both in protobuf: their marks in numbers.txt.
ALTERNATIVES = {"JSONSchemaPropsOrArray": "array", "JSONSchemaPropsOrBool": "bool"}


@dataclasses.dataclass
class Structure:
    """A structure as one release has it."""

    head: str
    fields: list[Field]


class Package:
    def __init__(self, api: ApiPackage, release: upstream.Release) -> None:
        self.api, self.alias = api, api.alias
        # Import paths, by their names in the sources.
        self.imports: dict[str, str] = {}
        self.structs: dict[str, tuple[list[str], list[GoField]]] = {}
        self.named: dict[str, str] = {}
        # Types of other packages that have a name here too.
        self.aliases: dict[str, str] = {}
        for file in sorted(release.path(api.import_path).glob("*.go")):
            if not re.match(r"zz_|generated|register|doc|conversion|defaults|marshal|deepcopy|.*_test\.go", file.name):
                self.read(file.read_text())

    def read(self, text: str) -> None:
        for name, path in re.findall(r'^(?:import |\t)(?:(\w+) )?"(k8s\.io/\S+)"$', text, re.M):
            self.imports.setdefault(name or path.split("/")[-1], path)
        markers: list[str] = []
        struct: list[GoField] | None = None
        for line in text.split("\n"):
            line = line.strip()
            if line.startswith("//"):
                found = re.match(r"//\s*\+(\S+)\s*$|//\s*\+(default=.*)$", line)
                if found:
                    markers.append(found.group(1) or found.group(2))
                continue
            if struct is None:
                found = re.match(r"type (\w+) struct ?\{(\})?$", line)
                if found:
                    fields: list[GoField] = []
                    self.structs[found.group(1)] = (markers, fields)
                    struct = None if found.group(2) else fields
                else:
                    found = re.match(r"type (\w+) ([\w\[\].*]+)$", line)
                    if found:
                        self.named[found.group(1)] = found.group(2)
                    self.aliases.update(re.findall(r"^type (\w+) = (\w+\.\w+)$", line))
                if line:
                    markers = []
                continue
            if line == "}":
                struct, markers = None, []
                continue
            found = re.match(r"(?:(\w+)\s+)?([\w.*\[\]]+)\s+`(.*)`", line)
            if found:
                tags = dict(re.findall(r'(\w+):"([^"]*)"', found.group(3)))
                struct.append((found.group(2), tags, markers))
            if line:
                markers = []


class Reader:
    def __init__(self, packages: dict[str, Package], facts: Facts) -> None:
        self.packages, self.facts = packages, facts

    def owner(self, package: Package, prefix: str) -> Package:
        """The package of a type that the sources of `package` name with this prefix."""
        path = package.imports[prefix] if prefix else package.api.import_path
        for other in self.packages.values():
            if other.api.import_path == path:
                return other
        sys.exit(f"{package.api.import_path} needs {path}: add a line `types` to facts.txt")

    def resolve(self, package: Package, go: str) -> tuple[Package, str]:
        """The package and the name of a type that the sources of `package` name so."""
        prefix, _, name = package.aliases.get(go, go).rpartition(".")
        return self.owner(package, prefix), name

    def shape(self, package: Package, go: str, where: str) -> str:
        if go.startswith("*"):
            return self.shape(package, go[1:], where)
        if go in SCALARS:
            return SCALARS[go]
        if go.startswith("[]"):
            return "[]" + self.shape(package, go[2:], where)
        found = re.match(r"map\[[\w.]+\](.*)$", go)
        if found:
            return "{}" + self.shape(package, found.group(1), where)
        owner, name = self.resolve(package, go)
        if name in owner.structs:
            return name if owner is package else f"{owner.alias}/{name}"
        named = owner.named.get(name)
        if named is None:
            sys.exit(f"{where}: unknown type {go}")
        if named == "string":
            return f"string({owner.api.version}.{name})"
        return self.shape(owner, named, where)

    def fields(self, package: Package, name: str) -> list[Field]:
        """Name, line and protobuf number of each field; embedded structures are a part of their parent."""
        found: list[Field] = []
        for go, tags, markers in package.structs[name][1]:
            tag = tags.get("json", "").split(",")
            match = re.search(r",(\d+),", tags.get("protobuf", ""))
            number = match.group(1) if match else None
            if tag[0] == "-":
                continue
            if not tag[0]:
                if go.endswith("TypeMeta"):
                    found += [("apiVersion", "apiVersion string", None), ("kind", "kind string", None)]
                    continue
                owner, inner = self.resolve(package, go.lstrip("*"))
                found += [(field, line, (number, nested)) for field, line, nested in self.fields(owner, inner)]
                continue
            if number and go.lstrip("*") in ALTERNATIVES:
                number += ":" + ALTERNATIVES[go.lstrip("*")]
            found.append((tag[0], self.line(package, name, go, tags, tag, markers), number))
        return found

    def line(
        self, package: Package, name: str, go: str, tags: dict[str, str], tag: list[str], markers: list[str]
    ) -> str:
        where = f"{package.alias} {name}.{tag[0]}"
        omitted = "omitempty" in tag or "omitzero" in tag
        required = ("required" in markers) or not omitted and "optional" not in markers
        words = [
            tag[0] + ("!" if required else ""),
            ("*" if go.startswith("*") else "") + self.shape(package, go, where),
        ]
        if not omitted:
            words.append("keep")
        if "omitzero" in tag:
            words.append("omitzero")
        strategy, key = tags.get("patchStrategy"), tags.get("patchMergeKey")
        if strategy:
            words.append(f"patch={strategy}" + (f":{key}" if key else ""))
        keys = [m.split("=")[1] for m in markers if m.startswith("listMapKey=")]
        for marker in markers:
            if marker.startswith("listType="):
                kind = marker.split("=")[1]
                words.append("list=" + (f"map:{','.join(keys)}" if kind == "map" else kind))
            if marker in ("mapType=atomic", "structType=atomic"):
                words.append("map=atomic")
        default = self.facts.defaults.get(where)
        for marker in markers:
            if marker.startswith("default=") and default is None:
                value = marker[len("default=") :].strip()
                default = None if value.startswith("ref(") else value
        # A zero value that is not written is no default.
        unwritten = omitted and not go.startswith("*") and default in ('""', "0", "false")
        if default is not None and not unwritten:
            words.append("default=" + default)
        return " ".join(words)

    def structure(self, package: Package, name: str) -> Structure:
        markers, go_fields = package.structs[name]
        flags = " map=atomic" if {"structType=atomic", "mapType=atomic"} & set(markers) else ""
        if not any(go.endswith("TypeMeta") for go, _, _ in go_fields):
            return Structure(f"type {name}{flags}", self.fields(package, name))
        kinds = self.facts.kinds[package.api]
        if name.removesuffix("List") not in kinds:
            sys.exit(f"facts.txt does not describe {package.alias} {name}")
        described = kinds.get(name, f"A list of {name.removesuffix('List')} objects.")
        return Structure(f"kind {name}{flags} : {described}", self.fields(package, name))


def numbered(fields: list[Field]) -> list[str]:
    """`field=1`, and `2{field=1}` for a message whose fields JSON shows one level up."""
    words: list[tuple[str, str | None]] = []
    inner: dict[str, list[Field]] = {}
    for name, _, number in fields:
        if isinstance(number, tuple):
            if number[0] not in inner:
                words.append((number[0], None))
            inner.setdefault(number[0], []).append((name, "", number[1]))
        elif number:
            words.append((name, number))
    return [f"{name}={number}" if number else f"{name}{{{' '.join(numbered(inner[name]))}}}" for name, number in words]


def read(facts: Facts, release: upstream.Release) -> dict[tuple[ApiPackage, str], Structure]:
    """The kinds of a release, and the structures in them."""
    packages = {api.alias: Package(api, release) for api in facts.kinds}
    reader = Reader(packages, facts)
    waiting = [(api.alias, kind + end) for api, kinds in facts.kinds.items() for kind in kinds for end in ("", "List")]
    found = {}
    while waiting:
        alias, name = waiting.pop()
        package = packages[alias]
        if name in package.structs and (package.api, name) not in found:
            found[package.api, name] = structure = reader.structure(package, name)
            for _, line, _ in structure.fields:
                other, _, inner = line.split(" ")[1].lstrip("*[]{}").rpartition("/")
                waiting.append((other or alias, inner))
    return found


def union(forms: dict[int, Structure]) -> Structure:
    """A structure with the fields of all releases. Each field is as in the last release that has it."""
    histories: dict[str, dict[int, Field]] = {}
    for minor in sorted(forms, reverse=True):
        for field in forms[minor].fields:
            histories.setdefault(field[0], {})[minor] = field

    fields = []
    for history in histories.values():
        name, line, number = history[max(history)]
        if any(other != number for _, _, other in history.values()):
            sys.exit(f"{forms[max(forms)].head}: the releases have different protobuf numbers for {name}")
        required = [minor for minor, field in history.items() if field[1].startswith(f"{name}!")]
        kept = [minor for minor, field in history.items() if "keep" in field[1].split(" ")[2:]]
        for flag, minors in (("required", required), ("keep", kept)):
            if 0 < len(minors) < len(history):
                flags, separator, default = line.partition(" default=")
                line = f"{flags} {flag}={versions.ranges(minors)}{separator}{default}"
        fields.append((name, line + versions.mark(history, among=forms), number))
    return Structure(forms[max(forms)].head, fields)


def write(facts: Facts, directory: str) -> None:
    # The order of the schema: `meta`, `core`, then by name.
    apis = sorted(facts.kinds, key=lambda api: (api.name != "meta", api.name != "core", api.alias))
    packages: dict[ApiPackage, dict[str, dict[int, Structure]]] = {api: {} for api in apis}
    for release in upstream.RELEASES:
        for (api, name), structure in read(facts, release).items():
            packages[api].setdefault(name, {})[release.minor] = structure

    files, numbers = {}, []
    for api, structures in packages.items():
        if missing := facts.kinds[api].keys() - structures.keys():
            sys.exit(f"{api.import_path} has no kind {', '.join(missing)}")
        blocks = []
        for name, forms in structures.items():
            structure = union(forms)
            blocks.append("\n  ".join([structure.head, *(line for _, line, _ in sorted(structure.fields))]) + "\n")
            numbers.append(" ".join([api.alias, name, *numbered(structure.fields)]))
        head = f"package {api.alias} {api.openapi_prefix} {api.api_version}\n"
        files[f"schema/data/{api.alias}.txt"] = "\n".join([head, *sorted(blocks)])
    files["protobuf/numbers.txt"] = "\n".join(sorted(numbers)) + "\n"
    files["schema/data/mod.rs"] = (
        "//! The text of each API package. `make generate` writes this list and the texts.\n\n"
        + "pub(super) const FILES: &[&str] = &[\n"
        + "".join(f'    include_str!("{api.alias}.txt"),\n' for api in apis)
        + "];\n"
    )
    for path in glob.glob(f"{directory}/schema/data/*.txt"):
        if os.path.relpath(path, directory) not in files:
            os.remove(path)
    for path, text in files.items():
        with output.replacing(f"{directory}/{path}") as out:
            out.write(text)
