"""The operators whose workloads second_scheduler.py submits. They share the libraries of tests/peers/projects."""

import json
import os
import tempfile
from dataclasses import dataclass
from pathlib import Path

from lib.go_modules import CONTROLLER_RUNTIME, Workspace
from scheduler.upstream_cluster import NODE, TAINT, Cluster


@dataclass(frozen=True)
class Operator:
    name: str
    module: str
    version: str
    # Where its manifests put it.
    namespace: str
    # The folder of the main package in the module.
    package: str = ""

    def source(self, folder: Path) -> Path:
        return Workspace(folder / self.name).source(self.module)

    def program(self, folder: Path) -> Path:
        return folder / self.name / "manager"

    def build(self, folder: Path) -> None:
        workspace = Workspace(folder / self.name)
        stamp = repr((self.module, self.version, CONTROLLER_RUNTIME))
        if not workspace.is_current(stamp):
            workspace.begin()
            workspace.add(self.module, self.version, CONTROLLER_RUNTIME)
            workspace.finish(stamp)
        workspace.build(["build"], self.module + self.package, self.program(folder))

    def image(self) -> str:
        return f"localhost/{self.name}:test"

    def install(self, cluster: Cluster, folder: Path) -> None:
        """Applies the project's own manifests. Only its image, and what a small and busy node needs, are changed."""
        pod, container = "/spec/template/spec", "/spec/template/spec/containers/0"
        changes = {
            "/spec/replicas": 1,
            f"{pod}/nodeSelector": {"kubernetes.io/hostname": NODE},
            f"{pod}/tolerations": [{"key": TAINT, "operator": "Exists"}],
            f"{pod}/securityContext/runAsUser": 65532,
            f"{container}/image": self.image(),
            f"{container}/imagePullPolicy": "Never",
            f"{container}/resources": {},
            f"{container}/livenessProbe": None,
        }
        patch = json.dumps([{"op": "add", "path": path, "value": value} for path, value in changes.items()])
        with tempfile.TemporaryDirectory() as overlay:
            kustomization = {
                "resources": [os.path.relpath(self.source(folder) / "config/default", overlay)],
                "patches": [{"target": {"kind": "Deployment"}, "patch": patch}],
            }
            Path(overlay, "kustomization.yaml").write_text(json.dumps(kustomization))
            cluster.kubectl(f"create --validate=false --kustomize {overlay}")


# The releases for the libraries of Kubernetes 1.36.
JOBSET = Operator("jobset", "sigs.k8s.io/jobset", "v0.12.0", "jobset-system")
LWS = Operator("lws", "sigs.k8s.io/lws", "v0.10.0", "lws-system", "/cmd")
KUBERAY = Operator("kuberay", "github.com/ray-project/kuberay/ray-operator", "v1.7.3", "default")
OPERATORS = (JOBSET, LWS, KUBERAY)
