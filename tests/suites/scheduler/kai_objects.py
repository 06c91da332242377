"""Turns a table of KAI's tests into API objects. Defaults are those of KAI's package test_utils."""

import math
from dataclasses import dataclass, field
from datetime import UTC, datetime
from typing import Any

Json = dict[str, Any]

# The scheduler begins one day after the virtual time 0. Both are in seconds.
EPOCH = 1_000_000_000
START = 86_400
GPU = "nvidia.com/gpu"
SCHEDULER = "kai-scheduler"
DEFAULT_SUBGROUP = "default"
NODE_NAME_LABEL = "kai.scheduler/type"
ON_A_NODE = ("Running", "Releasing", "StuckInReleasing", "Succeeded", "Failed")


@dataclass
class SubGroup:
    """A set of pods if it has `min_member`, else a set of subgroups."""

    name: str
    constraint: Json | None
    min_member: int | None = None
    min_subgroups: int | None = None
    children: list[SubGroup] = field(default_factory=list)

    def __getattr__(self, method: str) -> Any:
        if method in ("AddPodSet", "AddSubGroup"):
            return self.children.append
        if method == "SetMinSubGroup":
            return lambda minimum: setattr(self, "min_subgroups", minimum)
        raise AttributeError(method)

    def terms(self) -> Json:
        given = self.constraint or {}
        names = {
            "Topology": "topology",
            "RequiredLevel": "requiredTopologyLevel",
            "PreferredLevel": "preferredTopologyLevel",
        }
        constraint = {names[name]: value for name, value in given.items() if value}
        terms = {"minMember": self.min_member, "minSubGroup": self.min_subgroups, "topologyConstraint": constraint}
        return {name: value for name, value in terms.items() if value not in (None, {})}

    def descendants(self, parent: str | None = None) -> list[Json]:
        found = []
        for child in self.children:
            name = child.name.lower()
            found.append({"name": name} | ({"parent": parent} if parent else {}) | child.terms())
            found += child.descendants(name)
        return found


def date(seconds_ago: float) -> str:
    return datetime.fromtimestamp(EPOCH + START - seconds_ago, UTC).strftime("%Y-%m-%dT%H:%M:%SZ")


def quantity(amount: float) -> str:
    return str(int(amount)) if amount == int(amount) else str(amount)


def manifest(version: str, kind: str, metadata: Json, **parts: Any) -> Json:
    return {"apiVersion": version, "kind": kind, "metadata": metadata, **parts}


def camel_case(value: Any) -> Any:
    """Gives the fields of a Go struct their names in JSON."""
    if isinstance(value, list):
        return [camel_case(item) for item in value]
    if isinstance(value, dict):
        return {"uid" if key == "UID" else key[0].lower() + key[1:]: camel_case(item) for key, item in value.items()}
    return value


def node(name: str, given: Json) -> Json:
    strategy = given.get("MigStrategy", "")
    labels = {
        "kubernetes.io/hostname": name,
        NODE_NAME_LABEL: name,
        f"{GPU}.count": str(given.get("GPUs", 0)),
        f"{GPU}.memory": str(given.get("GPUMemory") or 100),
        "node-role.kubernetes.io/mig-enabled": "true" if strategy else "false",
        "nvidia.com/mig.strategy": strategy,
    }
    amounts = {
        # KAI's tests read this field as whole CPUs.
        "cpu": given.get("CPUMillis") or 20_000,
        "memory": given.get("CPUMemory") or 20e9,
        "pods": given.get("MaxTaskNum", 110),
        GPU: 0 if strategy == "mixed" else given.get("GPUs", 0),
    } | given.get("MigInstances", {})
    allocatable = {resource: quantity(amount) for resource, amount in amounts.items()}
    status = {"capacity": allocatable, "allocatable": allocatable, "conditions": [{"type": "Ready", "status": "True"}]}
    return manifest("v1", "Node", {"name": name, "labels": labels | given.get("Labels", {})}, status=status)


def queue(given: Json, index: int, weight: float) -> Json:
    def share(unit: str) -> Json:
        return {"quota": given.get(f"Deserved{unit}", -1), "limit": given.get(f"MaxAllowed{unit}", -1)}

    gpu = {"quota": given.get("DeservedGPUs", 0), "limit": given.get("MaxAllowedGPUs") or -1, "overQuotaWeight": weight}
    others = {"cpu": share("CPUs") | {"overQuotaWeight": 1}, "memory": share("Memory") | {"overQuotaWeight": 1}}
    spec: Json = {} if given.get("V1") else {"resources": {"gpu": gpu} | others}
    if given.get("ParentQueue"):
        spec["parentQueue"] = given["ParentQueue"]
    if given.get("Priority") is not None:
        spec["priority"] = given["Priority"]
    if given.get("ReclaimMinRuntime"):
        spec["reclaimMinRuntime"] = f"{given['ReclaimMinRuntime']['Duration']}s"
    metadata = {"name": given["Name"], "creationTimestamp": date(START - 60 * index)}
    return manifest("scheduling.run.ai/v2", "Queue", metadata, spec=spec)


def queues(table: Json) -> list[Json]:
    teams, departments = table.get("Queues", []), table.get("Departments", [])
    if not departments and not table.get("DisableDefaultDepartment"):
        teams = [team | {"ParentQueue": "default"} for team in teams]
        departments = [{"Name": "default", "DeservedGPUs": -1}]
    by_name = {team["Name"]: queue(team, at, team.get("GPUOverQuotaWeight", 0)) for at, team in enumerate(teams)}
    for at, department in enumerate(departments):
        by_name[department["Name"]] = queue(department, at, abs(department.get("DeservedGPUs", 0)))
    return list(by_name.values())


def namespace_of(given: Json) -> str:
    return str(given.get("Namespace") or "default")


def pod_group(job: Json, age: int, grace_period: str | None) -> Json:
    tasks = job["Tasks"]
    root = job.get("RootSubGroupSet") or SubGroup("", None)
    has_default = any(child.name == DEFAULT_SUBGROUP for child in root.children)
    if not has_default and not all(task.get("SubGroupName") for task in tasks):
        root.children.append(SubGroup(DEFAULT_SUBGROUP, None, len(tasks)))
    spec = {"queue": job.get("QueueName", ""), "priorityClassName": f"priority-{job.get('Priority', 0)}"} | root.terms()
    if [child.name for child in root.children] == [DEFAULT_SUBGROUP]:
        spec = root.children[0].terms() | spec
    else:
        spec["subGroups"] = root.descendants()
    if job.get("Preemptibility"):
        spec["preemptibility"] = job["Preemptibility"]
    if grace_period:
        spec["stalenessGracePeriod"] = grace_period
    for name, key in (("preemptionDelay", "PreemptionDelay"), ("stalenessGracePeriod", "PerJobStalenessGracePeriod")):
        if job.get(key):
            spec[name] = f"{job[key]['Duration']}s"

    metadata = {"name": job["Name"], "namespace": namespace_of(job), "creationTimestamp": date(age)}
    if job.get("StaleDuration"):
        metadata["annotations"] = {"kai.scheduler/stale-podgroup-timestamp": date(job["StaleDuration"])}
    return manifest("scheduling.run.ai/v2alpha2", "PodGroup", metadata, spec=spec)


def requests(job: Json, task: Json) -> Json:
    if job.get("IsBestEffortJob"):
        return {}
    amounts = {"cpu": job.get("RequiredCPUsPerTask") or 1, "memory": job.get("RequiredMemoryPerTask") or 1e9}
    gpus = task.get("RequiredGPUs", job.get("RequiredGPUsPerTask", 0))
    if gpus and gpus == math.floor(gpus):
        amounts[GPU] = gpus
    amounts |= task.get("RequiredMigInstances", {})
    return {resource: quantity(amount) for resource, amount in amounts.items()}


def sharing_annotations(job: Json) -> Json:
    gpus = job.get("RequiredGPUsPerTask", 0)
    annotations = {}
    if gpus != math.floor(gpus):
        annotations["gpu-fraction"] = str(gpus)
    elif job.get("RequiredGpuMemory"):
        annotations["gpu-memory"] = str(job["RequiredGpuMemory"])
    if annotations and job.get("RequiredMultiFractionDevicesPerTask"):
        annotations["gpu-fraction-num-devices"] = str(job["RequiredMultiFractionDevicesPerTask"])
    return annotations


def affinity(task: Json) -> Json:
    required = "requiredDuringSchedulingIgnoredDuringExecution"
    rules: Json = {}
    if task.get("NodeAffinityNames"):
        expression = {"key": NODE_NAME_LABEL, "operator": "In", "values": task["NodeAffinityNames"]}
        rules["nodeAffinity"] = {required: {"nodeSelectorTerms": [{"matchExpressions": [expression]}]}}
    for name, key in (("podAffinity", "PodAffinityTopologyKey"), ("podAntiAffinity", "PodAntiAffinityTopologyKey")):
        if task.get(key) and task.get("PodAffinityLabels"):
            selector = {"matchLabels": task["PodAffinityLabels"]}
            rules[name] = {required: [{"topologyKey": task[key], "labelSelector": selector}]}
    return rules


def waiting_pod(name: str, job: Json, task: Json, has_subgroups: bool) -> Json:
    labels = dict(task.get("PodAffinityLabels", {}))
    if has_subgroups:
        labels["kai.scheduler/subgroup-name"] = task.get("SubGroupName", DEFAULT_SUBGROUP).lower()
    if task.get("Priority") is not None:
        labels["kai.scheduler/task-priority"] = str(task["Priority"])
    annotations = {"pod-group-name": job["Name"]} | sharing_annotations(job) | task.get("Annotations", {})
    if task.get("IsLegacyMigTask"):
        # Outside of KAI's tests, only such an annotation makes a pod a legacy one.
        instances = task.get("RequiredMigInstances") or {"nvidia.com/mig-1g.10gb": 1}
        annotations |= {resource: str(count) for resource, count in instances.items()}

    claims = [*task.get("ResourceClaimNames", []), *task.get("ResourceClaimTemplates", {}).values()]
    volumes = task.get("PersistentVolumeClaimNames", [])
    spec = {
        "schedulerName": SCHEDULER,
        "containers": [{"name": "main", "resources": {"requests": requests(job, task)}}],
        "affinity": affinity(task),
        "resourceClaims": [{"name": claim, "resourceClaimName": claim} for claim in claims],
        "volumes": [{"name": claim, "persistentVolumeClaim": {"claimName": claim}} for claim in volumes],
    }
    identity = {"name": name, "namespace": namespace_of(job), "uid": name}
    owner = {"apiVersion": "example.com/v1", "kind": "Table", "name": job["Name"], "controller": True}
    metadata = identity | {"labels": labels, "annotations": annotations, "ownerReferences": [owner]}
    return manifest("v1", "Pod", metadata, spec=spec, status={"phase": "Pending"})


def initial_pod(waiting: Json, job: Json, task: Json) -> Json:
    """Returns a pod in the state in which the table has it."""
    state = task.get("State", "Pending")
    if state not in ON_A_NODE:
        return waiting
    node_name = task.get("NodeName", "")
    metadata = dict(waiting["metadata"])
    if sharing_annotations(job):
        devices = range(job.get("RequiredMultiFractionDevicesPerTask") or 1)
        names = task.get("GPUGroups") or [f"{metadata['name']}-{device}" for device in devices]
        groups = [f"{node_name}-{name}" for name in names]
        several = {f"runai-gpu-group/{group}": group for group in groups}
        metadata["labels"] = metadata["labels"] | (several if len(groups) > 1 else {"runai-gpu-group": groups[0]})
    if state.endswith("Releasing"):
        metadata["deletionTimestamp"] = date(0 if state == "Releasing" else 3600)
    status = {"phase": state if state in ("Succeeded", "Failed") else "Running", "startTime": date(60)}
    return waiting | {"metadata": metadata, "spec": waiting["spec"] | {"nodeName": node_name}, "status": status}


def device_objects(given: Json) -> list[Json]:
    version = "resource.k8s.io/v1"
    objects = [manifest(version, "DeviceClass", {"name": name}, spec={}) for name in given.get("DeviceClasses", [])]
    slices = given.get("ResourceSlices", [])
    for one in slices:
        count = sum(other["NodeName"] == one["NodeName"] for other in slices)
        spec = {
            "driver": GPU,
            "nodeName": one["NodeName"],
            "pool": {"name": one["NodeName"], "generation": 1, "resourceSliceCount": count},
            "devices": [{"name": str(index)} for index in range(one["Count"])],
        }
        objects.append(manifest(version, "ResourceSlice", {"name": one["Name"]}, spec=spec))
    return objects


def resource_claim(given: Json) -> Json:
    exactly = {"deviceClassName": given["DeviceClassName"], "allocationMode": "ExactCount", "count": given["Count"]}
    identity = {"name": given["Name"], "namespace": namespace_of(given), "uid": given["Name"]}
    spec = {"devices": {"requests": [{"name": "request", "exactly": exactly}]}}
    status = camel_case(given.get("ClaimStatus") or {})
    metadata = identity | {"labels": given.get("Labels", {})}
    return manifest("resource.k8s.io/v1", "ResourceClaim", metadata, spec=spec, status=status)


def fixed_objects(table: Json) -> list[Json]:
    """Returns all objects but pods, their groups and their claims."""
    objects = [node(name, given) for name, given in table["Nodes"].items()] + queues(table)
    for name in sorted({namespace_of(job) for job in table["Jobs"]}):
        objects.append(manifest("v1", "Namespace", {"name": name}))
    for value in sorted({job.get("Priority", 0) for job in table["Jobs"]}):
        objects.append(manifest("scheduling.k8s.io/v1", "PriorityClass", {"name": f"priority-{value}"}, value=value))
    for topology in table.get("Topologies", []):
        metadata = {"name": topology["ObjectMeta"]["Name"]}
        objects.append(manifest("kai.scheduler/v1alpha1", "Topology", metadata, spec=camel_case(topology["Spec"])))
    return objects + device_objects(table.get("TestDRAObjects", {}))
