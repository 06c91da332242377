"""The programs of the lab, and Kelson's image."""

import shutil
import subprocess
import sys
from pathlib import Path

from hosted.api import run
from lib.checkout import REPOSITORY, file_digest
from lib.control_plane import install_from_conda
from lib.images import copy_build
from lib.releases import release_of

# The version of the kubelets. It is not the newest, so that a cluster with such a node can be upgraded.
RELEASE = release_of("1.34")
NEXT_VERSION = "1.35"
IMAGE = "localhost/kelson"
KUBERNETES = ["kube-apiserver", "kube-controller-manager", "kube-scheduler", "kubelet", "kube-proxy", "kubectl"]
PACKAGES = {
    f"kubernetes={RELEASE.version}": KUBERNETES,
    "kubernetes-helm": ["helm"],
    "coredns": ["coredns"],
    "seaweedfs": ["weed"],
}
PEERS = ["etcd", "containerd", "containerd-shim-runc-v2", "ctr", "azure/bin/az"]


def provide(folder: Path, peers: Path | None) -> None:
    """Links the programs that a folder lacks, from conda-forge and from `peers`."""
    folder.mkdir(parents=True, exist_ok=True)
    for package, names in PACKAGES.items():
        prefix = folder / "conda" / names[0]
        for name in names:
            if not (folder / name).exists():
                install_from_conda(prefix, package, name)
                (folder / name).symlink_to(prefix / "bin" / name)
    for path in map(Path, PEERS):
        if not (folder / path.name).exists():
            if not peers or not (peers / path).exists():
                sys.exit(f"{folder} has no {path.name}; name a folder that has {path} with --peers")
            (folder / path.name).symlink_to(peers / path)


def provide_next_version(folder: Path) -> None:
    """Builds the programs of the nodes after an upgrade, in a subfolder."""
    own = folder / NEXT_VERSION
    build: list[str | Path] = ["bash", ".ci/kubernetes", "--version", NEXT_VERSION, own, "kubelet", "kube-proxy"]
    subprocess.run(build, cwd=REPOSITORY, check=True)
    for name in ("containerd", "containerd-shim-runc-v2", "ctr", "coredns"):
        if not (own / name).is_symlink():
            (own / name).symlink_to(folder / name)


def pack_kelson(kelson: Path, archive: Path, name: str = "kelson") -> str:
    """Writes the image `localhost/NAME`, and returns its tag, which differs for each build."""
    prefix = archive.with_suffix("")
    tag = "build-" + file_digest(copy_build(kelson, prefix, name))[:12]
    run("env", "LEVEL=0", sys.executable, REPOSITORY / ".ci/image", prefix, f"localhost/{name}:{tag}", archive)
    shutil.rmtree(prefix)
    return tag
