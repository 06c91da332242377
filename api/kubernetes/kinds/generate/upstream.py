"""The sources of each release of Kubernetes, from Go's module cache."""

import dataclasses
import functools
import subprocess
import tempfile
from pathlib import Path

MODULES = ["api", "apiextensions-apiserver", "apimachinery", "client-go", "kube-aggregator", "kubernetes"]


@functools.cache
def cache() -> Path:
    return Path(subprocess.check_output(["go", "env", "GOMODCACHE"], text=True).strip())


@dataclasses.dataclass(frozen=True)
class Release:
    minor: int
    patch: int

    def module(self, name: str) -> str:
        return f"k8s.io/{name}@v{1 if name == 'kubernetes' else 0}.{self.minor}.{self.patch}"

    def path(self, import_path: str) -> Path:
        """A folder or file in a module, such as k8s.io/api/apps/v1."""
        _, name, below = import_path.split("/", 2)
        return cache() / self.module(name) / below


# The served releases: consecutive minor versions, the oldest first.
RELEASES = [Release(33, 13), Release(34, 4), Release(35, 12), Release(36, 3), Release(37, 3)]
MINORS = [release.minor for release in RELEASES]


def download() -> None:
    """Fetches the modules that the cache lacks, in parallel."""
    modules = [release.module(name) for release in RELEASES for name in MODULES]
    if missing := [module for module in modules if not (cache() / module).is_dir()]:
        print(f"downloading {len(missing)} modules of Kubernetes", flush=True)
        # Outside of any module, so that no go.mod is read or changed.
        with tempfile.TemporaryDirectory() as empty:
            subprocess.run(["go", "mod", "download", *missing], cwd=empty, check=True)
