"""The programs of each minor release of etcd that a migration takes."""

import subprocess
from dataclasses import dataclass
from pathlib import Path

from lib.control_plane import install_from_conda

RELEASES = ("3.4", "3.5", "3.6", "3.7")
# conda-forge has only 3.4, and `make etcd-peers` builds 3.7.
GO_VERSIONS = {"3.5": "v3.5.21", "3.6": "v3.6.5"}


@dataclass(frozen=True)
class EtcdRelease:
    etcd: Path
    # The program with the subcommand `snapshot restore`.
    restorer: Path


def build(folder: Path, version: str) -> None:
    modules = {"etcdutl": "go.etcd.io/etcd/etcdutl/v3", "etcd": "go.etcd.io/etcd/server/v3"}
    folder.mkdir(parents=True, exist_ok=True)
    required = "".join(f"require {module} {version}\n" for module in modules.values())
    (folder / "go.mod").write_text(f"module etcd\ngo 1.24\n{required}")
    for program, module in modules.items():
        if not (folder / program).exists():
            subprocess.run(["go", "build", "-mod=mod", "-trimpath", "-o", program, module], cwd=folder, check=True)


def install(release: str, cache: Path, peers: Path) -> EtcdRelease:
    """Needs the network only if `cache` lacks the release."""
    folder = cache / f"etcd-{release}"
    if release == "3.4":
        install_from_conda(folder, "etcd=3.4", "etcd")
        return EtcdRelease(folder / "bin/etcd", folder / "bin/etcdctl")
    if release in GO_VERSIONS:
        build(folder, GO_VERSIONS[release])
        return EtcdRelease(folder / "etcd", folder / "etcdutl")
    return EtcdRelease(peers / "etcd", peers / "etcdutl")
