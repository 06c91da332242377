# Two GPUs. A pod that has ended used both for an hour. Two pods share a quarter of one, and a third has the other.
apiVersion: v1
kind: List
items:
- apiVersion: v1
  kind: Node
  metadata: {name: a}
  status: {allocatable: {cpu: "8", memory: 32Gi, pods: "110"}}
- apiVersion: v1
  kind: Pod
  metadata:
    name: daemon
    ownerReferences: [{apiVersion: apps/v1, kind: DaemonSet, name: daemon, controller: true}]
  spec: {nodeName: a, containers: [{name: main, resources: {requests: {cpu: 2}}}]}
- apiVersion: v1
  kind: Pod
  metadata: {name: ended, creationTimestamp: "2026-01-01T00:00:00Z"}
  spec: {nodeName: gone, resourceClaims: [{name: gpu, resourceClaimTemplateName: both}]}
  status:
    phase: Succeeded
    startTime: "2026-01-01T00:05:00Z"
    containerStatuses: [{state: {terminated: {finishedAt: "2026-01-01T01:05:00Z"}}}]
    resourceClaimStatuses: [{name: gpu, resourceClaimName: deleted}]
- apiVersion: v1
  kind: Pod
  metadata: {name: first, creationTimestamp: "2026-01-01T00:10:00Z"}
  spec: {nodeName: a, schedulerName: other, resourceClaims: [{name: gpu, resourceClaimName: quarter}]}
- apiVersion: v1
  kind: Pod
  metadata: {name: second, creationTimestamp: "2026-01-01T00:20:00Z"}
  spec: {nodeName: a, resourceClaims: [{name: gpu, resourceClaimName: quarter}]}
- apiVersion: v1
  kind: Pod
  metadata: {name: third, creationTimestamp: "2026-01-01T00:30:00Z"}
  spec: {containers: [{name: main, resources: {limits: {example.com/gpu: 1}}}]}
---
apiVersion: resource.k8s.io/v1
kind: DeviceClass
metadata: {name: gpu}
spec:
  extendedResourceName: example.com/gpu
  selectors: [{cel: {expression: device.driver == "gpu.example.com"}}]
---
apiVersion: resource.k8s.io/v1
kind: ResourceSlice
metadata: {name: a}
spec:
  driver: gpu.example.com
  nodeName: a
  pool: {name: a, generation: 1, resourceSliceCount: 1}
  devices:
  - {name: gpu-0, allowMultipleAllocations: true, capacity: {memory: {value: 80Gi}}}
  - {name: gpu-1, allowMultipleAllocations: true, capacity: {memory: {value: 80Gi}}}
---
apiVersion: resource.k8s.io/v1
kind: ResourceClaimTemplate
metadata: {name: both}
spec: {spec: {devices: {requests: [{name: gpu, exactly: {deviceClassName: gpu, count: 2}}]}}}
---
apiVersion: resource.k8s.io/v1
kind: ResourceClaim
metadata: {name: quarter}
spec: {devices: {requests: [{name: gpu, exactly: {deviceClassName: gpu, capacity: {requests: {memory: 20Gi}}}}]}}
status: {allocation: {devices: {results: [{request: gpu, driver: gpu.example.com, pool: a, device: gpu-0}]}}}
