"""Writes src/kinds/mod.rs: a module for each file or folder beside it."""

import os
import re
import sys

import output

HEAD = """\
//! The built-in kinds, one file for each, with its [`Strategy`]: storage, defaults, validation, warnings and table.
//!
//! `make generate` writes this list. A new kind takes its file here, and its `kind` line in `generate/facts.txt`.
"""


def module_name(kind: str) -> str:
    """`csi_storage_capacity` for CSIStorageCapacity."""
    return re.sub(r"(?<=[a-z])(?=[A-Z])|(?<=[A-Z])(?=[A-Z][a-z])", "_", kind).lower()


def write(served: list[str], directory: str) -> None:
    """`served`: the kinds that need a file."""
    entries = [name for name in os.listdir(directory) if re.fullmatch(r"\w+(\.rs)?", name) and name != "mod.rs"]
    modules = sorted(name.removesuffix(".rs") for name in entries)
    for kind in served:
        if module_name(kind) not in modules:
            sys.exit(
                f"{kind} needs api/kubernetes/kinds/{directory}/{module_name(kind)}.rs; src/strategy.rs has an example"
            )
    with output.replacing(f"{directory}/mod.rs") as out:
        out.write(HEAD + "\n")
        out.writelines(f"pub(crate) mod {name};\n" for name in modules)
        out.write("\nuse crate::strategy::Strategy;\n\n/// The strategy of each kind in its stored version.\n")
        out.write("pub(crate) static ALL: &[Strategy] = &[\n")
        out.writelines(f"    {name}::STRATEGY,\n" for name in modules)
        out.write("];\n")
