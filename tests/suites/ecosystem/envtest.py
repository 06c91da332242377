"""Runs the envtest suites of Flux's ssa, cert-controller, Gateway API and Cluster API, unchanged, on Kelson."""

import re
import sys
from dataclasses import dataclass, field

from lib.go_modules import CONTROLLER_RUNTIME, Workspace, replace_once
from lib.go_tests import Batch, Package, Runner, argument_parser


@dataclass(frozen=True)
class Suite:
    name: str
    module: str
    version: str
    # Folders in the module, separated by spaces.
    packages: str
    overrides: dict[str, str] = field(default_factory=dict)
    tags: str = ""
    # A file, a pattern and its replacement.
    edits: tuple[tuple[str, str, str], ...] = ()


SUITES = [
    Suite("flux-ssa", "github.com/fluxcd/pkg/ssa", "v0.78.0", ". jsondiff"),
    Suite("cert-controller", "github.com/open-policy-agent/cert-controller", "v0.16.0", "pkg/rotator"),
    Suite(
        "gateway-api",
        "sigs.k8s.io/gateway-api",
        "v1.4.1",
        "pkg/test/cel",
        tags="experimental",
        # Or it would download kube-apiserver. The experimental channel has all fields of the standard one.
        edits=(
            ("pkg/test/cel/main_test.go", r"(DownloadBinaryAssets: +)true", r"\1false"),
            ("pkg/test/cel/main_test.go", r'(crdChannel := )"standard"', r'\1"experimental"'),
        ),
    ),
    Suite(
        "cluster-api",
        "sigs.k8s.io/cluster-api",
        "v1.14.2",
        """bootstrap/kubeadm/reconcilers/kubeadmconfig controllers/clustercache controllers/crdmigrator
        controlplane/kubeadm/pkg controlplane/kubeadm/reconcilers/kubeadmcontrolplane core/reconcilers/cluster
        core/reconcilers/clusterclass core/reconcilers/clusterresourceset core/reconcilers/extensionconfig
        core/reconcilers/machine core/reconcilers/machinedeployment core/reconcilers/machinehealthcheck
        core/reconcilers/machinepool core/reconcilers/machineset core/reconcilers/topology/cluster
        core/reconcilers/topology/cluster/structuredmerge core/webhooks/admission/test internal/test/envtest/example
        internal/topology/upgrade internal/util/ssa/test util/controller util/deprecated/v1beta1/patch
        util/patch/test""",
        overrides={"sigs.k8s.io/cluster-api/api": "v1.14.2"},
    ),
]


def prepare(suite: Suite, workspace: Workspace) -> None:
    stamp = repr((suite, CONTROLLER_RUNTIME))
    if not workspace.is_current(stamp):
        workspace.begin()
        source = workspace.add(suite.module, suite.version, CONTROLLER_RUNTIME | suite.overrides)
        for file, pattern, replacement in suite.edits:
            replace_once(source / file, pattern, replacement)
        workspace.finish(stamp)


def link_trimmed_path(suite: Suite, package: Package) -> None:
    """Tests find their module through the name of a source file, which -trimpath makes relative: MODULE@VERSION/..."""
    link = package.source / f"{suite.module}@{suite.version}"
    if not link.is_symlink():
        link.parent.mkdir(parents=True, exist_ok=True)
        link.symlink_to(package.workspace.source(suite.module))


def main() -> bool:
    options = argument_parser(__doc__, seconds=1800).parse_args()
    runner = Runner("envtest", options)
    batches = []
    for suite in SUITES:
        workspace = Workspace(options.results / suite.name)
        for path in (path.strip(".") for path in suite.packages.split()):
            package = Package(f"{suite.name}/{path}".rstrip("/"), workspace, suite.module, path, suite.tags)
            if re.search(options.packages, package.name):
                prepare(suite, workspace)
                link_trimmed_path(suite, package)
                if tests := runner.pending(package):
                    batches.append(Batch(package, tests))

    runner.run(batches, options.jobs)
    return runner.judge()


if __name__ == "__main__":
    sys.exit(not main())
