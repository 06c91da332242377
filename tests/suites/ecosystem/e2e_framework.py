"""Runs the tests and examples of Kubernetes' e2e-framework, unchanged, with Kelson as `kind` and simulated nodes."""

import json
import os
import re
import subprocess
import sys
from pathlib import Path

from lib.go_modules import CONTROLLER_RUNTIME, Workspace
from lib.go_tests import Batch, Package, Runner, argument_parser

MODULE = "sigs.k8s.io/e2e-framework"
# The packages that use the kind provider, except for examples that need the internet or other tools. The newer release
# is published without its examples.
PACKAGES = {
    "v0.7.0": "klient/decoder klient/k8s/resources klient/wait pkg/envfuncs",
    "v0.5.0": """examples/crds examples/custom_env_funcs examples/decoder examples/every_test_custom_ns
        examples/kind/kind_with_config examples/parallel_features examples/predefined_env_funcs examples/real_cluster
        examples/skip_flags examples/wait_for_resources examples/watch_resources""",
}
# Three examples always install this release, and then use the `kind` on the PATH.
KIND = "sigs.k8s.io/kind@v0.17.0"
# Runs a test program after the line that the manual adds to a project. $0 is Kelson.
WITH_TOOLS = """
    export HOME="$TMPDIR" XDG_DATA_HOME="$TMPDIR" KELSON_KIND_NODES="${KELSON_KIND_NODES:-simulated}"
    export GOPROXY="file://$GOMODCACHE/cache/download" GOSUMDB=off
    settings=$("$0" tools "$HOME/tools") && eval "$settings" && exec "$@"
"""


def prepare(workspace: Workspace, version: str) -> None:
    stamp = repr((version, CONTROLLER_RUNTIME))
    if not workspace.is_current(stamp):
        workspace.begin()
        workspace.add(MODULE, version, CONTROLLER_RUNTIME)
        workspace.finish(stamp)


def prepare_offline_install(folder: Path) -> None:
    """Fills Go's caches, so that the examples can install kind without a network. `folder` is not on the PATH."""
    settings = json.loads(subprocess.check_output(["go", "env", "-json", "GOCACHE", "GOMODCACHE", "GOFLAGS"]))
    os.environ.update(settings, GOBIN=str(folder))
    subprocess.run(["go", "install", KIND], check=True)


def main() -> bool:
    options = argument_parser(__doc__, seconds=900).parse_args()
    if options.real:
        sys.exit("--real is not supported, because kind itself needs Docker and a registry")
    runner = Runner("e2e-framework", options)
    prepare_offline_install(options.results / "bin")
    batches = []
    for version, paths in PACKAGES.items():
        workspace = Workspace(options.results / version)
        for path in paths.split():
            if re.search(options.packages, path):
                prepare(workspace, version)
                package = Package(path, workspace, MODULE, path)
                if tests := runner.pending(package):
                    batches.append(Batch(package, tests, ["sh", "-c", WITH_TOOLS, options.kelson.resolve()]))

    runner.run(batches, options.jobs)
    return runner.judge()


if __name__ == "__main__":
    sys.exit(not main())
