apiVersion: resource.k8s.io/v1
kind: DeviceTaintRule
metadata: {name: broken}
spec:
  deviceSelector: {driver: gpu.example.com, pool: a, device: gpu-0}
  taint: {key: example.com/broken, value: a, effect: NoExecute, timeAdded: "2026-01-01T00:00:00Z"}
status:
  conditions: [{type: EvictionInProgress, status: "False", reason: Done, lastTransitionTime: "2026-01-01T00:00:00Z"}]
vectors:
  values: {/spec/taint/effect: [None, NoSchedule]}
---
apiVersion: scheduling.k8s.io/v1beta1
kind: PodGroup
metadata: {name: gang}
spec:
  workloadRef: {workloadName: training, templateName: workers}
  schedulingPolicy: {gang: {minCount: 2}}
  disruptionMode: {all: {}}
  priorityClassName: high
  priority: 5
status:
  conditions: [{type: PodGroupInitiallyScheduled, status: "True", reason: Done, lastTransitionTime: "2026-01-01T00:00:00Z"}]
vectors:
  gates: {GenericWorkload: true}
  values: {/spec/priority: [1000000001], /spec/schedulingPolicy: [{basic: {}}]}
---
apiVersion: scheduling.k8s.io/v1beta1
kind: PodGroup
metadata: {name: rack}
spec:
  schedulingPolicy: {basic: {}}
  schedulingConstraints: {topology: [{key: example.com/rack}]}
  preemptionPolicy: Never
vectors:
  gates: {GenericWorkload: true, TopologyAwareWorkloadScheduling: true, PodGroupPreemptionPolicy: true}
---
apiVersion: scheduling.k8s.io/v1beta1
kind: Workload
metadata: {name: training}
spec:
  controllerRef: {apiGroup: batch, kind: Job, name: training}
  podGroupTemplates:
  - {name: workers, schedulingPolicy: {gang: {minCount: 2}}, disruptionMode: {all: {}}, priority: 5}
  - {name: driver, schedulingPolicy: {basic: {}}, priority: 5}
vectors:
  gates: {GenericWorkload: true}
---
apiVersion: v1
kind: Pod
metadata: {name: member}
spec:
  schedulingGroup: {podGroupName: gang}
  resources: {requests: {cpu: "3"}}
  containers: [{name: a, image: a, resources: {limits: {cpu: "1", memory: 1Gi}}}]
  volumes:
  - name: identity
    projected:
      sources:
      - clusterTrustBundle: {signerName: example.com/a, labelSelector: {}, path: roots}
      - podCertificate: {signerName: example.com/a, keyType: ED25519, credentialBundlePath: bundle}
vectors:
  gates: {GenericWorkload: true}
  steps: [create, resize]
  vary: [/spec/schedulingGroup, /spec/resources, /spec/containers/0/resources, /spec/volumes/0/projected]
---
apiVersion: resource.k8s.io/v1
kind: ResourceSlice
metadata: {name: fractions}
spec:
  driver: gpu.example.com
  nodeName: a
  pool: {name: a, resourceSliceCount: 1}
  devices:
  - name: a
    allowMultipleAllocations: true
    capacity: {cores: {value: "2", requestPolicy: {default: 500m, validRange: {min: 250m, max: "1", step: 250m}}}}
vectors:
  gates: {DRAFractionalCapacityRange: true}
  steps: [create]
  vary: [/spec/devices/0/capacity]
  values: {/spec/devices/0/capacity/cores/requestPolicy/validRange/step: [300m, 250u]}
---
apiVersion: admissionregistration.k8s.io/v1
kind: ValidatingWebhookConfiguration
metadata: {name: reviews}
webhooks:
- name: a.example.com
  admissionReviewVersions: [v1]
  sideEffects: None
  clientConfig: {url: "https://example.com"}
  rules: [{apiGroups: [authentication.k8s.io], apiVersions: [v1], operations: [CREATE], resources: [tokenreviews]}]
vectors:
  vary: [/metadata/name]
  values: {/metadata/name: [a.static.k8s.io]}
