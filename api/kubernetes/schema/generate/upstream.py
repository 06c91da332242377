"""The sources of Kubernetes, from Go's module cache."""

import functools
import json
import os
import subprocess
import sys
import tempfile

# Minor and patch version of Kubernetes.
RELEASE = "36.3"


@functools.cache
def module(name: str) -> str:
    """The directory of the module k8s.io/NAME, which is downloaded if the cache lacks it."""
    path = f"k8s.io/{name}@v{1 if name == 'kubernetes' else 0}.{RELEASE}"
    cache = subprocess.run(["go", "env", "GOMODCACHE"], capture_output=True, text=True, check=True).stdout.strip()
    if os.path.isdir(os.path.join(cache, path)):
        return os.path.join(cache, path)
    # Outside of any module, so that no go.mod is read or changed.
    with tempfile.TemporaryDirectory() as empty:
        done = subprocess.run(["go", "mod", "download", "-json", path], cwd=empty, stdout=subprocess.PIPE, text=True)
    if done.returncode != 0:
        sys.exit(f"cannot download {path}\n{done.stdout}")
    return str(json.loads(done.stdout)["Dir"])


def directory(import_path: str) -> str:
    """The directory of a Go package, such as k8s.io/api/apps/v1."""
    _, name, below = import_path.split("/", 2)
    return os.path.join(module(name), below)
