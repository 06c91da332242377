"""Applies published manifests to `kelson dev` with kubectl, waits until they are ready, removes them, and checks that
nothing is left.

    manifests.py KELSON KUBECTL RESULTS [--clones DIR] [--only REGEX] [--timeout SECONDS]

tests/manifests/names.txt lists them. The files come from GitHub, or from git repositories DIR/OWNER/NAME. RESULTS gets
the files, the log of the cluster, and `outcomes.txt`. Ends with 1 if a manifest failed.
"""

import argparse
import base64
import collections
import glob
import json
import os
import re
import subprocess
import sys
import time
import urllib.request
from pathlib import Path
from typing import Any, NamedTuple

from lib.arguments import absolute
from lib.checkout import REPOSITORY
from lib.outcomes import report_totals

OWN = REPOSITORY / "tests/manifests"
NAMES = OWN / "names.txt"
NODES = 5
# Time for the start of the cluster in seconds.
START = 120
# Shortest pause between two looks at the cluster in seconds. It is as long as the look took, which
# spares busy machines.
STEP = 0.3
# Where the store has all objects.
ROOT = "/registry/"
# The bitmap of allocated node ports, which has no name.
NODE_PORTS = "ranges/servicenodeports"

Json = dict[str, Any]
# Objects by their place in the store.
Objects = dict[str, Json]


class Entry(NamedTuple):
    """One line of names.txt."""

    repository: str
    commit: str
    options: list[str]
    paths: list[str]


def read_names(only: str) -> list[Entry]:
    """Entries of names.txt whose repository and paths match."""
    entries = []
    with open(NAMES, encoding="utf-8") as file:
        for line in file:
            words = line.split()
            if line.startswith("#") or not words:
                continue
            if not line.startswith(" "):
                repository, commit = words
            elif re.search(only, " ".join([repository, *words])):
                options = [word for word in words if word.startswith("--")]
                entries.append(Entry(repository, commit, options, [word for word in words if word not in options]))
    return entries


def add_clones_argument(parser: argparse.ArgumentParser) -> None:
    """The variable is for the check of a release, which passes no arguments on."""
    text = "folder with git repositories OWNER/NAME, instead of GitHub; default: $CLONES"
    parser.add_argument("--clones", type=absolute, default=os.environ.get("CLONES") or None, help=text)


def check_out(entries: list[Entry], clones: Path | None, folder: str) -> None:
    """Gets the top folders that the entries name."""
    tops: dict[tuple[str, str], set[str]] = collections.defaultdict(set)
    for entry in entries:
        tops[entry.repository, entry.commit].update("/" + path.split("/")[0] for path in entry.paths if path[0] != ".")
    for (repository, commit), patterns in tops.items():
        directory = os.path.join(folder, repository)
        git = ["git", "-C", directory]
        os.makedirs(directory, exist_ok=True)
        subprocess.run([*git, "init", "--quiet"], check=True)
        subprocess.run([*git, "sparse-checkout", "set", "--no-cone", *sorted(patterns)], check=True)
        if clones:
            source = os.path.join(clones, repository)
            objects = subprocess.run(
                ["git", "-C", source, "rev-parse", "--path-format=absolute", "--git-path", "objects"],
                check=True,
                capture_output=True,
                text=True,
            ).stdout
            with open(os.path.join(directory, ".git/objects/info/alternates"), "w", encoding="utf-8") as file:
                file.write(objects)
        else:
            remote = [f"remote.origin.{name}" for name in ("url", "promisor", "partialclonefilter")]
            for name, value in zip(remote, [f"https://github.com/{repository}", "true", "blob:none"], strict=True):
                subprocess.run([*git, "config", name, value], check=True)
            subprocess.run([*git, "fetch", "--quiet", "--depth=1", "--filter=blob:none", "origin", commit], check=True)
        subprocess.run([*git, "-c", "advice.detachedHead=false", "checkout", "--quiet", "--force", commit], check=True)


class Cluster:
    """A cluster of simulated nodes. kubectl changes it; the states come from its store, where one request gets all."""

    def __init__(self, kelson: str, kubectl: str, results: str) -> None:
        self.kubectl = kubectl
        self.kubeconfig = os.path.join(results, "kubeconfig")
        self.pause = STEP
        # kubectl caches discovery in the home folder.
        self.environment = {**os.environ, "KUBECONFIG": self.kubeconfig, "HOME": results}
        log = os.path.join(results, "kelson.log")
        with open(log, "w", encoding="utf-8") as file:
            listen = [f"--{name}-listen=127.0.0.1:0" for name in ("client", "api", "portal")]
            self.server = subprocess.Popen(
                [kelson, "dev", f"--nodes={NODES}", "--ephemeral", f"--kubeconfig={self.kubeconfig}", *listen],
                stdout=file,
                stderr=file,
            )
        deadline = time.monotonic() + START
        while "\nready\n" not in (text := open(log, encoding="utf-8").read()):
            if self.server.poll() is not None or time.monotonic() > deadline:
                self.stop()
                sys.exit(f"the cluster did not start: see {log}")
            time.sleep(STEP)
        self.store = re.findall(r"etcd API +(\S+)", text)[0]

    def stop(self) -> None:
        self.server.terminate()
        self.server.wait()

    def run(self, *arguments: str) -> tuple[bool, str]:
        """Runs kubectl. Returns whether it succeeded, and its output."""
        # Without a named context kubectl would try localhost:8080 if the cluster has ended.
        done = subprocess.run(
            [self.kubectl, "--context=kelson", *arguments],
            env=self.environment,
            stdin=subprocess.DEVNULL,
            stdout=subprocess.PIPE,
            stderr=subprocess.STDOUT,
            text=True,
            check=False,
        )
        return done.returncode == 0, done.stdout

    def objects(self) -> Objects:
        """All objects except Events, by their place in the store, such as pods/default/web."""
        ends = {"key": ROOT, "range_end": ROOT[:-1] + "0"}
        body = {name: base64.b64encode(key.encode()).decode() for name, key in ends.items()}
        began = time.monotonic()
        with urllib.request.urlopen(self.store + "/v3/kv/range", json.dumps(body).encode()) as answer:
            pairs = json.load(answer)["kvs"]
        self.pause = max(STEP, time.monotonic() - began)
        places = ((base64.b64decode(pair["key"]).decode()[len(ROOT) :], pair["value"]) for pair in pairs)
        objects = {
            place: json.loads(base64.b64decode(value)) for place, value in places if not place.startswith("events/")
        }
        # The bitmap outlives the last Service, and is a leftover only if a port is still allocated.
        if NODE_PORTS in objects and not any(base64.b64decode(objects[NODE_PORTS].get("data") or "")):
            del objects[NODE_PORTS]
        return objects


def condition(item: Json, name: str) -> str | None:
    """Status of a condition, or None."""
    conditions = item.get("status", {}).get("conditions") or []
    return next((each["status"] for each in conditions if each["type"] == name), None)


def is_owned_by(item: Json, kind: str) -> bool:
    return any(owner["kind"] == kind for owner in item["metadata"].get("ownerReferences", []))


def selects(selector: dict[str, str], item: Json) -> bool:
    labels = item["metadata"].get("labels") or {}
    return all(labels.get(name) == value for name, value in selector.items())


def of_kind(objects: Objects, kind: str, namespace: str | None) -> list[Json]:
    return [
        item for item in objects.values() if item["kind"] == kind and item["metadata"].get("namespace") == namespace
    ]


def is_ready(item: Json, objects: Objects) -> bool:
    """Whether an object is in the state that it has after a while on a working cluster."""
    kind, metadata, spec, status = item["kind"], item["metadata"], item.get("spec", {}), item.get("status", {})
    name, namespace = metadata.get("name"), metadata.get("namespace")
    if status.get("observedGeneration", metadata.get("generation")) != metadata.get("generation"):
        return False
    if kind in ("Deployment", "StatefulSet", "ReplicaSet", "ReplicationController"):
        updated = status.get("updatedReplicas", 0) if kind in ("Deployment", "StatefulSet") else spec["replicas"]
        available = status.get("availableReplicas", 0)
        return "observedGeneration" in status and spec["replicas"] == updated == available == status.get("replicas", 0)
    if kind == "DaemonSet":
        wanted = status.get("desiredNumberScheduled")
        return wanted == status.get("numberAvailable", 0) == status.get("updatedNumberScheduled", 0)
    if kind == "Job":
        return spec.get("suspend") or condition(item, "Complete") == "True"
    if kind == "Pod":
        is_done = status.get("phase") == "Succeeded" or is_owned_by(item, "Job")
        return is_done or condition(item, "Ready") == "True"
    if kind == "PersistentVolumeClaim":
        is_used = any(
            volume.get("persistentVolumeClaim", {}).get("claimName") == name
            for pod in of_kind(objects, "Pod", namespace)
            for volume in pod["spec"].get("volumes") or []
        )
        # A claim of a class with late binding waits for its first pod.
        return status.get("phase") == "Bound" or not is_used
    if kind == "PersistentVolume":
        return status.get("phase") in ("Available", "Bound")
    if kind == "Namespace":
        return status.get("phase") == "Active"
    if kind == "CustomResourceDefinition":
        return condition(item, "Established") == "True"
    if kind == "APIService":
        return condition(item, "Available") == "True"
    if kind == "PodDisruptionBudget":
        return "observedGeneration" in status
    if kind == "HorizontalPodAutoscaler":
        target = spec["scaleTargetRef"]
        has_target = any(
            each["metadata"]["name"] == target["name"] for each in of_kind(objects, target["kind"], namespace)
        )
        return condition(item, "AbleToScale") == str(has_target)
    if kind == "Service" and spec.get("selector"):
        return addresses(item, objects) == {
            pod["metadata"]["name"]
            for pod in of_kind(objects, "Pod", namespace)
            if condition(pod, "Ready") == "True" and selects(spec["selector"], pod)
        }
    return True


def addresses(service: Json, objects: Objects) -> set[str]:
    """Names of the ready pods in the EndpointSlices of a Service."""
    label = {"kubernetes.io/service-name": service["metadata"]["name"]}
    return {
        endpoint["targetRef"]["name"]
        for part in of_kind(objects, "EndpointSlice", service["metadata"]["namespace"])
        if selects(label, part)
        for endpoint in part.get("endpoints") or []
        if endpoint["conditions"]["ready"]
    }


def reason(item: Json) -> str:
    """What the status says about an object that is not ready."""
    status = item.get("status", {})
    states = [
        {"container": container["name"], **container["state"]}
        for container in status.get("initContainerStatuses", []) + status.get("containerStatuses", [])
        if not container["ready"]
    ]
    return json.dumps(states or status.get("conditions") or status)[:300]


def wait_until_ready(cluster: Cluster, before: Objects, timeout: int) -> str:
    """Returns what is not ready at the end, as text."""
    deadline = time.monotonic() + timeout
    while True:
        objects = cluster.objects()
        waiting = [key for key, item in objects.items() if key not in before and not is_ready(item, objects)]
        if not waiting:
            return ""
        if time.monotonic() > deadline:
            return "not ready:\n" + "\n".join(f"  {key}: {reason(objects[key])}" for key in waiting[:5])
        time.sleep(cluster.pause)


def wait_until_removed(cluster: Cluster, before: Objects, timeout: int) -> str:
    """Returns how the objects differ from those before, as text."""
    deadline = time.monotonic() + timeout
    while True:
        objects = cluster.objects()
        if objects.keys() == before.keys():
            return ""
        if time.monotonic() > deadline:
            left = ["left: " + key for key in objects.keys() - before.keys()]
            return "\n".join((left + ["gone: " + key for key in before.keys() - objects.keys()])[:10])
        time.sleep(cluster.pause)


def remove_claims(cluster: Cluster, before: Objects) -> None:
    """Deletes the claims of StatefulSets, which stay by design."""
    for resource, *place in (key.split("/") for key in cluster.objects().keys() - before.keys()):
        if resource == "persistentvolumeclaims":
            cluster.run("delete", "--ignore-not-found", "--wait=false", "-n", place[0], resource, place[1])


def source_of(path: str) -> list[str]:
    """Options of kubectl for a file, a folder, a folder with a kustomization, or a pattern."""
    if os.path.exists(os.path.join(path, "kustomization.yaml")):
        return ["-k", path]
    return [option for found in sorted(glob.glob(path)) for option in ("-f", found)]


def attempt(cluster: Cluster, entry: Entry, files: str, timeout: int) -> list[str]:
    """Applies and removes one entry. Returns its faults, none if all is well."""
    before = cluster.objects()
    faults = []
    applied: list[list[str]] = []
    for path in entry.paths:
        source = source_of(os.path.join(OWN if path[0] == "." else os.path.join(files, entry.repository), path))
        applied.insert(0, source)
        success, text = cluster.run("apply", *entry.options, *source)
        fault = wait_until_ready(cluster, before, timeout) if success else "kubectl apply: " + text
        if fault:
            faults.append(fault)
            break
    for source in applied:
        place = [option for option in entry.options if option.startswith("--namespace=")]
        success, text = cluster.run("delete", "--ignore-not-found", f"--timeout={timeout}s", *place, *source)
        # Kinds of a definition that was never created are unknown.
        if not success and not faults:
            faults.append("kubectl delete: " + text)
    remove_claims(cluster, before)
    fault = wait_until_removed(cluster, before, timeout)
    return faults + [fault] if fault else faults


def wait_until_settled(cluster: Cluster) -> None:
    """Waits until the cluster creates nothing more by itself."""
    before = None
    while (objects := cluster.objects().keys()) != before:
        before = objects
        time.sleep(1)


def main() -> None:
    parser = argparse.ArgumentParser(description=__doc__, formatter_class=argparse.RawDescriptionHelpFormatter)
    parser.add_argument("kelson")
    parser.add_argument("kubectl")
    parser.add_argument("results")
    add_clones_argument(parser)
    parser.add_argument("--only", default="", help="takes the tests whose repository and paths match")
    parser.add_argument("--timeout", type=int, default=600, help="longest wait for a state in seconds")
    options = parser.parse_args()
    results = os.path.abspath(options.results)
    files = os.path.join(results, "files")
    os.makedirs(files, exist_ok=True)
    entries = read_names(options.only)
    check_out(entries, options.clones, files)
    cluster = Cluster(options.kelson, options.kubectl, results)
    passed = 0
    try:
        wait_until_settled(cluster)
        with open(os.path.join(results, "outcomes.txt"), "w", encoding="utf-8") as outcomes:
            for entry in entries:
                began = time.monotonic()
                faults = attempt(cluster, entry, files, options.timeout)
                passed += not faults
                line = f"{'failed' if faults else 'passed'} {time.monotonic() - began:5.1f} s  "
                line += " ".join([entry.repository, *entry.paths])
                for output in (sys.stdout, outcomes):
                    print(
                        line,
                        *("    " + text for fault in faults for text in fault.splitlines()),
                        sep="\n",
                        file=output,
                        flush=True,
                    )
    finally:
        cluster.stop()
    print(f"{passed} of {len(entries)} passed; logs are in {results}")
    report_totals(passed=passed, failed=len(entries) - passed)
    sys.exit(passed < len(entries))


if __name__ == "__main__":
    main()
