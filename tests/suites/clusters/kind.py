"""Runs the tests of a new kubebuilder project and of LeaderWorkerSet with Kelson as `kind` and `setup-envtest`.

No test is edited. docs/reference/kind.md lists what stands for Docker and for the images of registries.
"""

import argparse
import contextlib
import json
import os
import re
import shutil
import subprocess
import sys
import tempfile
import time
from collections.abc import Iterator
from pathlib import Path

from clusters import kind_images, kind_projects
from clusters.real_vms_region import output, until
from ecosystem.scenarios import cert_manager
from lib.arguments import path_parser, require_root
from lib.control_plane import ADDRESS, is_isolated, restart_isolated, running
from lib.dev_cluster import manifest
from lib.go_modules import Workspace
from lib.images import REGISTRY_SCRIPT
from lib.outcomes import report_checks

REGISTRY_PORT = "5000"
STEP_SECONDS = 3600


def run(log: Path, *command: str | Path, folder: Path | None = None, **variables: str) -> None:
    """Runs a command after the one line that a project adds to its CI."""
    script = 'settings=$(kelson tools "$HOME/tools") && eval "$settings" && exec "$@"'
    with log.open("ab") as file:
        subprocess.run(
            ["sh", "-c", script, "sh", *command],
            cwd=folder,
            env=os.environ | variables,
            stdout=file,
            stderr=file,
            check=True,
            timeout=STEP_SECONDS,
        )


@contextlib.contextmanager
def docker_hub(log: Path, *archives: Path) -> Iterator[None]:
    """Serves the images that the tests pull. At the end, saves the logs of remaining clusters and deletes them."""
    with running(
        [sys.executable, REGISTRY_SCRIPT, "127.0.0.1", REGISTRY_PORT, *archives], log.with_name("registry.log")
    ):
        try:
            yield
        finally:
            export = 'for name in $(kind get clusters); do kind export logs --name "$name" "$0/$name"; done'
            run(log, "sh", "-c", f"{export}; kind delete clusters --all", log.parent)


def envtest(folder: Path, log: Path) -> None:
    """`make test` of the kubebuilder project, whose controller has one generated spec."""
    assets = folder / "guestbook/bin/k8s"
    shutil.rmtree(assets, ignore_errors=True)
    flags = f"{kind_projects.go_flags(folder)} -count=1 -v"
    run(log, *kind_projects.make_command(folder), "test", GOFLAGS=flags)
    assert list(assets.glob("*/kelson-version")), "the Makefile has used another setup-envtest"


def install_cert_manager(folder: Path, log: Path, cluster: str) -> None:
    """The generated test would download a manifest, but it also takes a cert-manager that is there."""
    values = ["crds.enabled=true", "startupapicheck.enabled=false", "livenessProbe.enabled=false"]
    for part, prefix in {"controller": "", "webhook": "webhook.", "cainjector": "cainjector."}.items():
        image = f"example.com/cert-manager-{part}"
        archive = kind_images.pack(f"{image}:test", ["/main", part], f"{folder}/cert-manager/cert-manager=/main")
        run(log, "kind", "load", "image-archive", archive, "--name", cluster)
        archive.unlink()
        values += [f"{prefix}image.repository={image}", f"{prefix}image.tag=test"]
    chart = Workspace(folder / "cert-manager").source(cert_manager.MODULE) / "deploy/charts/cert-manager"
    flags = ["--namespace=cert-manager", "--create-namespace", "--wait", f"--set={','.join(values)}"]
    run(log, folder / "helm/bin/helm", "install", "cert-manager", chart, *flags)


def call_webhooks(folder: Path, log: Path, cluster: str) -> None:
    """The generated specs call no webhook. This deploys the manager as the project's README says, and removes it."""
    make = kind_projects.make_command(folder)
    image = "example.com/guestbook:v0.0.1"
    run(log, *make, "docker-build", f"IMG={image}", GOFLAGS=kind_projects.go_flags(folder))
    run(log, "kind", "load", "docker-image", image, "--name", cluster)
    run(log, *make, "deploy", f"IMG={image}", GOFLAGS=kind_projects.go_flags(folder))

    sample = json.dumps(manifest("webapp.example.com/v1", "Guestbook", "sample", spec={}))
    until("a Guestbook", lambda: output("kubectl", "create", "-f", "-", input=sample))
    logs = ["kubectl", "logs", "-n", "guestbook-system", "deployment/guestbook-controller-manager"]
    calls = ("Defaulting for Guestbook", "Validation for Guestbook upon creation")
    until("the calls in the manager's log", lambda: all(call in output(*logs) for call in calls))
    print(f"{'':13}the manager has logged a call of each webhook", flush=True)
    run(log, *make, "undeploy")


def kubebuilder(folder: Path, log: Path) -> None:
    """`make test-e2e` of the kubebuilder project."""
    make = kind_projects.make_command(folder)
    with docker_hub(log, kind_images.pack_curl("docker.io/curlimages/curl:latest")):
        run(log, *make, "setup-test-e2e")
        install_cert_manager(folder, log, "guestbook-test-e2e")
        call_webhooks(folder, log, "guestbook-test-e2e")
        run(log, *make, "test-e2e", GOFLAGS=f"{kind_projects.go_flags(folder)} -count=1")


def lws(folder: Path, log: Path) -> None:
    """LeaderWorkerSet's hack/e2e-test.sh with the variables of its Makefile, for the package test/e2e."""
    source = Workspace(folder / "lws").source(kind_projects.LWS[0])
    image = "example.com/lws:test"
    kind_images.pack(image, ["/manager"], f"{folder}/lws/manager=/manager")
    ginkgo = Path.home() / "ginkgo"
    # The script skips these, too: they need Volcano.
    flags = '-ginkgo.v -ginkgo.skip="gang scheduling tests" -ginkgo.focus="$LWS_FOCUS"'
    ginkgo.write_text(f'#!/bin/sh\ncd test/e2e && exec "$SUITE" {flags}\n')
    ginkgo.chmod(0o755)
    idle = ["docker.io/nginxinc/nginx-unprivileged:1.27", "docker.io/library/busybox:latest"]
    with docker_hub(log, kind_images.pack_curl("docker.io/curlimages/curl:7.78.0"), *map(kind_images.pack_idle, idle)):
        run(
            log,
            "bash",
            "hack/e2e-test.sh",
            folder=source,
            ARTIFACTS=str(log.with_suffix("")),
            E2E_KIND_VERSION="kindest/node:v1.36.1",
            GINKGO=str(ginkgo),
            IMAGE_TAG=image,
            KIND="kind",
            KIND_CLUSTER_NAME="kind",
            KUBECTL="kubectl",
            KUSTOMIZE=str(folder / "kustomize/bin/kustomize"),
            SUITE=str(folder / "lws/e2e.test"),
            USE_EXISTING_CLUSTER="false",
        )


SCENARIOS = {
    "envtest": (kind_projects.build_kubebuilder, envtest),
    "kubebuilder": (kind_projects.build_kubebuilder, kubebuilder),
    "lws": (kind_projects.build_lws, lws),
}


def enter_home(home: Path, options: argparse.Namespace) -> None:
    """Replaces the environment, so that no program finds a cluster, a proxy or a name server of the machine."""
    go = json.loads(subprocess.check_output(["go", "env", "-json", "GOCACHE", "GOPATH", "GOFLAGS", "CGO_ENABLED"]))
    path = f"{home}/bin:{os.environ['PATH']}"
    of_runner = {name: value for name, value in os.environ.items() if name.startswith("KELSON_SUITE_")}
    os.environ.clear()
    os.environ.update(of_runner)
    os.environ.update(go, HOME=str(home), XDG_DATA_HOME=str(home), PATH=path, GOPROXY="off", GINKGO_NO_COLOR="true")
    os.environ.update(KELSON_PROGRAM_DIR=str(options.programs), KELSON_KIND_CLUSTER_FILE=str(home / "cluster.json"))
    os.environ["LWS_FOCUS"] = options.lws_focus

    (home / "bin").mkdir()
    for name, program in {"kelson": options.kelson, "kubectl": options.kubectl, "docker": kind_images.__file__}.items():
        (home / "bin" / name).symlink_to(program)
    mirrors = {"docker.io": [f"http://localhost:{REGISTRY_PORT}"]}
    (home / "cluster.json").write_text(json.dumps({"registryMirrors": mirrors}))
    # This server does not answer. With the default timeouts, the pull of a missing image would take 50 s to fail.
    (home / "resolv.conf").write_text(f"nameserver {ADDRESS}\noptions timeout:1 attempts:1\n")
    subprocess.run(["mount", "--bind", home / "resolv.conf", "/etc/resolv.conf"], check=True)


def passes(name: str, folder: Path) -> bool:
    log = folder / "logs" / name / "output.log"
    shutil.rmtree(log.parent, ignore_errors=True)
    log.parent.mkdir(parents=True)
    print(f"{name:13}running; the output is in {log}", flush=True)
    began = time.monotonic()
    try:
        SCENARIOS[name][1](folder, log)
    except (subprocess.SubprocessError, TimeoutError) as error:
        print(f"{name:13}failed: {error}", flush=True)
        return False
    specs = sum(map(int, re.findall(r"(\d+) Passed", log.read_text())))
    print(f"{name:13}{specs} specs passed in {time.monotonic() - began:.0f} s", flush=True)
    return specs > 0


def main() -> bool:
    parser = path_parser(__doc__, "kelson", "kubectl", "programs", "folder")
    parser.add_argument("--only", nargs="+", choices=SCENARIOS, default=list(SCENARIOS))
    parser.add_argument("--lws-focus", default=".", help="pattern of the specs of LeaderWorkerSet to run")
    options = parser.parse_args()
    require_root()
    if not is_isolated():
        # The images have no C library.
        os.environ["CGO_ENABLED"] = "0"
        for name in options.only:
            SCENARIOS[name][0](options.folder)
        restart_isolated()
    with tempfile.TemporaryDirectory() as home:
        enter_home(Path(home), options)
        results = [passes(name, options.folder) for name in options.only]
    return report_checks(results)


if __name__ == "__main__":
    sys.exit(not main())
