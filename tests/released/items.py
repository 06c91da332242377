"""Lists the public items of a commit as Rust code: python3 tests/released/items.py COMMIT, then `cargo fmt`.

It writes tests/released/COMMIT/items/CRATE.rs, and reads the sources as rustfmt formats them: an item of a module
starts in the first column. Generic methods are left out, because naming them needs types. So is generated code,
and so are the crates whose documentation declares them internal.
"""

import re
import subprocess
import sys
import textwrap
from collections.abc import Iterator
from dataclasses import dataclass, field
from pathlib import Path

# An item with its attributes, up to the semicolon or brace that ends it.
ATTRIBUTES = r"^((?:#\[(?s:.*?)\]\n)*)"
ITEM = re.compile(ATTRIBUTES + r"([a-z].*(?:[;}]$|\n(?:(?:[ )>{].*|where|)\n)*?(?:[}\])].*[;}]|}|\"#?;)$))", re.M)
DEFINITION = re.compile(r"pub (?:(?:const|async|unsafe) )*(fn|struct|enum|trait|type|const|static) (\w+)")
CONDITIONAL = re.compile(r'cfg\((?!not|.*"rocksdb")')


@dataclass
class Members:
    """The names inside a type that other crates can use."""

    methods: list[str] = field(default_factory=list)
    fields: list[str] = field(default_factory=list)
    variants: list[str] = field(default_factory=list)
    # Other crates can name all fields or variants, so a further one breaks them.
    is_exhaustive: bool = False


@dataclass
class Module:
    items: dict[str, Members] = field(default_factory=dict)
    public_modules: list[str] = field(default_factory=list)
    # Name, path, and whether it is a re-export. A glob has the name `*`.
    imports: list[tuple[str, list[str], bool]] = field(default_factory=list)
    implementations: list[tuple[list[str], list[str]]] = field(default_factory=list)


commit = sys.argv[1]
files = set(subprocess.check_output(["git", "ls-tree", "-r", "--name-only", commit], text=True).split())
modules: dict[str, Module] = {}


def show(file: str) -> str:
    return subprocess.check_output(["git", "show", f"{commit}:{file}"], text=True)


def leaves(tree: str) -> Iterator[list[str]]:
    """The paths of a `use`, each followed by the name that it binds."""
    while group := re.search(r"([\w:]*)\{([^{}]*)\}", tree):
        paths = [group[1] + part.strip() for part in group[2].split(",") if part.strip()]
        tree = tree.replace(group[0], ", ".join(paths))
    for leaf in tree.split(","):
        path, _, alias = leaf.strip().partition(" as ")
        segments = path.removesuffix("::self").split("::")
        yield [*segments, alias or segments[-1]]


def methods(block: str) -> list[str]:
    pattern = r"^(    #\[cfg.*\n)?(?:    #\[.*\n)*    pub (?:(?:const|async|unsafe) )*(?:fn|const) (\w+)([^{;]*)"
    found = re.findall(pattern, block, re.M)
    generic = re.compile(r"<(?:'\w+, )*[^']|.*\bimpl ", re.S)
    return [
        name for cfg, name, rest in found if not CONDITIONAL.search(cfg) and not generic.match(rest.split(") ->")[0])
    ]


def read_module(name: str, text: str, folder: str) -> None:
    module = modules[name] = Module()
    text = re.sub(r"^ *//.*\n", "", text, flags=re.M)
    text = re.sub(r"^(pub (?:const|static|type) .*[^;])$", r"\1;", text, flags=re.M)
    for attributes, item in ITEM.findall(text):
        if CONDITIONAL.search(attributes):
            continue
        if child := re.match(r"(pub |pub\(\w+\) )?mod (\w+)(;| \{\n)", item):
            inner = f"{folder}/{child[2]}"
            file = next((file for file in [f"{inner}.rs", f"{inner}/mod.rs"] if file in files), None)
            source = show(file) if file else textwrap.dedent(item[child.end() : -1])
            read_module(f"{name}::{child[2]}", source, inner)
            module.public_modules += [child[2]] if child[1] == "pub " else []
        elif use := re.match(r"(pub |pub\(\w+\) )?use ([^;]*)", item):
            module.imports += [(leaf[-1], leaf[:-1], use[1] == "pub ") for leaf in leaves(use[2])]
        elif block := re.match(r"impl(?:<'\w+>)? ([\w:]+)(?:<'\w+>)? \{", item):
            module.implementations.append((block[1].split("::"), methods(item)))
        elif definition := DEFINITION.match(item):
            members = module.items[definition[2]] = Members()
            is_generic = re.match(r"<(?:'\w+, )*[^']", item[definition.end() :])
            body = re.sub(r"^    #\[cfg.*\n.*\n", "", item, flags=re.M)
            if definition[1] == "struct" and not is_generic:
                members.fields = re.findall(r"^    pub ([\w#]+):", body, re.M)
            elif definition[1] == "enum" and not is_generic:
                members.variants = re.findall(r"^    ([A-Z]\w*)", body, re.M)
            has_private_field = definition[1] == "struct" and re.search(r"^    (pub\(.*\) )?[\w#]+:", item, re.M)
            members.is_exhaustive = not ("non_exhaustive" in attributes or "#[cfg" in item or has_private_field)


def resolve(name: str, path: list[str], depth: int = 0) -> str | Members | None:
    """The module or item that a path means in a module. None for one of a third party."""
    first, *rest = path
    module, found = modules[name], None
    special = {"crate": name.split("::")[0], "self": name, "super": name.rpartition("::")[0], "*": name}
    candidates: list[str | Members | None] = [special.get(first), None if rest else module.items.get(first)]
    candidates += [child for child in [f"{name}::{first}", first] if child in modules]
    if not (found := next(filter(None, candidates), None)) and depth < 6:
        targets = [target for alias, target, _ in module.imports if alias == first]
        targets += [[*target[:-1], first] for alias, target, _ in module.imports if alias == "*" and target[0] != first]
        found = next(filter(None, (resolve(name, target, depth + 1) for target in targets)), None)
    if rest:
        return resolve(found, rest, depth) if isinstance(found, str) else None
    return found


def exports(name: str) -> Iterator[tuple[str, Members | None]]:
    """The public paths below a module."""
    module = modules[name]
    yield from module.items.items()
    named = [(child, [child]) for child in module.public_modules]
    for alias, path in named + [(alias, path) for alias, path, is_public in module.imports if is_public]:
        target = f"{name}::{alias}" if path == [alias] and alias in module.public_modules else resolve(name, path)
        if isinstance(target, str):
            yield from ((inner if alias == "*" else f"{alias}::{inner}", item) for inner, item in exports(target))
        else:
            yield alias, target


def write_crate(crate: str, file: Path) -> None:
    items = dict(sorted(exports(crate), key=lambda export: export[0]))
    lines = [f"//! The public items of `{crate}` at {commit}. Generated by `items.py`.", ""]
    lines += [f"use {crate}::{{{', '.join(f'{path} as _' for path in items)}}};", ""]
    written = set()
    # A type with several paths has its members under the shortest.
    for path, members in sorted(items.items(), key=lambda export: export[0].count(":")):
        if members and id(members) not in written:
            written.add(id(members))
            prefix = "all_" if members.is_exhaustive else ""
            macros = {"methods": members.methods, f"{prefix}fields": members.fields}
            for kind, names in (macros | {f"{prefix}variants": members.variants}).items():
                line = f"{kind}! {{ {crate}::{path}: {' '.join(names)} }}"
                lines += textwrap.wrap(line, 120) if names else []
    file.write_text("\n".join(lines) + "\n")


internal: set[str] = set()
for root in sorted(file.removesuffix("src/lib.rs") for file in files if file.endswith("src/lib.rs")):
    if package := re.search(r'^name = "(kelson(?!-skip|-objects-macro).*)"', show(f"{root}Cargo.toml"), re.M):
        crate_name, library = package[1].replace("-", "_"), show(f"{root}src/lib.rs")
        read_module(crate_name, library, f"{root}src")
        if "crate is internal" in library:
            internal.add(crate_name)
for owner, content in modules.items():
    for type_path, names in content.implementations:
        if isinstance(implemented := resolve(owner, type_path), Members):
            implemented.methods += names
output = Path(__file__).parent / commit / "items"
output.mkdir(parents=True, exist_ok=True)
crates = {name.removeprefix("kelson_"): name for name in modules if "::" not in name and name not in internal}
for short_name, crate_name in crates.items():
    write_crate(crate_name, output / f"{short_name}.rs")
declarations = "".join(f"mod {name};\n" for name in sorted(crates))
(output / "mod.rs").write_text(f"//! The public items of {commit}. Generated by `items.py`.\n\n{declarations}")
