"""What the drivers need to pack and serve images without a network."""

import re
import subprocess

from lib.checkout import REPOSITORY

BUSYBOX = "/bin/busybox"
REGISTRY_SCRIPT = REPOSITORY / "tests/suites/lib/registry.py"


def libraries(program: str) -> list[str]:
    """The loader and the libraries that a program finds without ld.so.cache, which an image does not have."""
    listing = subprocess.run(["ldd", program], capture_output=True, text=True).stdout
    if loader := re.search(r"(/\S+/ld-\S+) \(0x", listing):
        listing = subprocess.check_output([loader[1], "--inhibit-cache", "--list", program], text=True)
    return re.findall(r"(/\S+) \(0x", listing)
