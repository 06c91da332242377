"""What the drivers need to pack and serve images without a network."""

import re
import shutil
import subprocess
from pathlib import Path

from lib.checkout import REPOSITORY

BUSYBOX = "/bin/busybox"
REGISTRY_SCRIPT = REPOSITORY / "tests/suites/lib/registry.py"


def libraries(program: str) -> list[str]:
    """The loader and the libraries that a program finds without ld.so.cache, which an image does not have."""
    listing = subprocess.run(["ldd", program], capture_output=True, text=True).stdout
    if loader := re.search(r"(/\S+/ld-\S+) \(0x", listing):
        listing = subprocess.check_output([loader[1], "--inhibit-cache", "--list", program], text=True)
    return re.findall(r"(/\S+) \(0x", listing)


def copy_build(kelson: Path, prefix: Path, name: str = "kelson") -> Path:
    """Copies a build as a package lays it out, and returns the program."""
    shutil.rmtree(prefix, ignore_errors=True)
    (prefix / "bin").mkdir(parents=True)
    (prefix / "lib/kelson").mkdir(parents=True)
    subprocess.run(["strip", "-o", prefix / "bin" / name, kelson], check=True)
    for library in libraries(str(kelson.resolve())):
        if "rocksdb" in Path(library).name:
            shutil.copy(library, prefix / "lib/kelson")
    return prefix / "bin" / name
