"""A folder for KELSON_PROGRAM_MIRROR, with this machine's programs under the makers' names. crictl is a script."""

import hashlib
import shutil
import subprocess
import tarfile
import tempfile
from pathlib import Path

NETWORK_FOLDERS = [Path(name) for name in ("/usr/lib/cni", "/usr/libexec/cni", "/opt/cni/bin")]
# The members of each archive, by the beginning of its name.
ARCHIVES = {
    "containerd": ["bin/containerd", "bin/containerd-shim-runc-v2", "bin/ctr"],
    "cni": ["./bridge", "./host-local", "./loopback", "./portmap", "./ptp"],
    "coredns": ["coredns"],
    "crictl": ["crictl"],
}


def find_program(name: str, folders: list[Path]) -> Path:
    found = shutil.which(name, path=":".join(map(str, folders))) or shutil.which(name)
    if not found:
        raise FileNotFoundError(f"{name} is neither in the PATH nor in {', '.join(map(str, folders))}")
    return Path(found)


def write_download(file: Path, folders: list[Path]) -> None:
    members = next((members for start, members in ARCHIVES.items() if file.name.startswith(start)), None)
    if not members:
        shutil.copy(find_program(file.stem, folders), file)
        return
    with tarfile.open(file, "w:gz", compresslevel=0, dereference=True) as archive:
        for member in members:
            archive.add(find_program(Path(member).name, folders), member)


def fill_mirror(mirror: Path, kelson: Path, version: str, programs: list[Path]) -> None:
    """Writes what Kelson downloads for a node of this version. Each program is from the first folder that has it."""
    urls = subprocess.check_output([kelson, "node", "download", "--list", f"--kubernetes-version={version}"], text=True)
    files = [mirror / url.removeprefix("https://") for url in urls.split()]

    with tempfile.TemporaryDirectory() as scripts:
        crictl = Path(scripts, "crictl")
        crictl.write_text("#!/bin/sh\nexit 1\n")
        crictl.chmod(0o755)
        for file, checksums in zip(files[::2], files[1::2], strict=True):
            file.parent.mkdir(parents=True, exist_ok=True)
            write_download(file, [crictl.parent, *programs, *NETWORK_FOLDERS])
            checksums.write_text(f"{hashlib.sha256(file.read_bytes()).hexdigest()}  {file.name}\n")
