# Each document: a base object that is stored, what an update merges into it, and what is wrong with that.
base: pod
merge: {metadata: {labels: {a: b}}, spec: {containers: [{name: c, image: "nginx:2"}], activeDeadlineSeconds: 5, tolerations: [{key: new, operator: Exists}]}}
errors: []
---
base: pod
merge: {metadata: {uid: other, name: else, resourceVersion: null}}
errors:
- "metadata.resourceVersion: Invalid value: \"\": must be specified for an update"
- "metadata.name: Invalid value: \"else\": field is immutable"
- "metadata.uid: Invalid value: \"other\": field is immutable"
---
base: pod
old: {metadata: {deletionTimestamp: "2026-01-01T00:00:00Z", finalizers: [a/a]}}
merge: {metadata: {finalizers: [a/a, b/b]}}
errors: ["metadata.finalizers: Forbidden: no new finalizers can be added if the object is being deleted, found new finalizers []string{\"b/b\"}"]
---
base: pod
merge: {spec: {containers: [{name: c, image: "nginx:1"}, {name: d, image: "nginx:1"}]}}
errors: ["spec.containers: Forbidden: pod updates may not add or remove containers"]
---
base: pod
merge: {spec: {restartPolicy: Never, nodeSelector: {a: b}}}
errors: ["spec: Forbidden: pod updates may not change fields other than `spec.containers[*].image`,`spec.initContainers[*].image`,`spec.activeDeadlineSeconds`,`spec.tolerations` (only additions to existing tolerations),`spec.terminationGracePeriodSeconds` (allow it to be set to 1 if it was previously negative)\n- nodeSelector: <unset>\n+ nodeSelector: {\"a\":\"b\"}\n- restartPolicy: \"Always\"\n+ restartPolicy: \"Never\"\n"]
---
base: pod
old: {spec: {tolerations: [{key: a, operator: Exists}], activeDeadlineSeconds: 5}}
merge: {spec: {tolerations: [], activeDeadlineSeconds: 6}}
errors: ["spec.activeDeadlineSeconds: Invalid value: 6: must be less than or equal to previous value"]
---
base: pod
old: {spec: {tolerations: [{key: a, operator: Exists}], activeDeadlineSeconds: 5}}
merge: {spec: {tolerations: [{key: b, operator: Exists}], activeDeadlineSeconds: null}}
errors:
- "spec.activeDeadlineSeconds: Invalid value: null: must not update from a positive integer to nil value"
- "spec.tolerations: Forbidden: existing toleration can not be modified except its tolerationSeconds"
---
base: pod
old: {spec: {schedulingGates: [{name: a/a}]}}
merge: {spec: {schedulingGates: [], nodeSelector: {a: b}}}
errors: []
---
base: pod
merge: {spec: {schedulingGates: [{name: a/a}]}}
errors: ["spec.schedulingGates[0].name: Forbidden: only deletion is allowed, but found new scheduling gate 'a/a'"]
---
base: deployment
merge: {spec: {replicas: 5, template: {spec: {containers: [{name: c, image: "nginx:2"}]}}}}
errors: []
---
base: deployment
merge: {spec: {selector: {matchLabels: {app: x}}, template: {metadata: {labels: {app: x}}}}}
errors: ["spec.selector: Invalid value: {\"matchLabels\":{\"app\":\"x\"}}: field is immutable"]
---
base: replicaset
merge: {spec: {selector: {matchLabels: {app: x}}, template: {metadata: {labels: {app: x}}}}}
errors: ["spec.selector: Invalid value: {\"matchLabels\":{\"app\":\"x\"}}: field is immutable"]
---
base: daemonset
merge: {spec: {selector: {matchLabels: {app: x}}, template: {metadata: {labels: {app: x}}}}}
errors: ["spec.selector: Invalid value: {\"matchLabels\":{\"app\":\"x\"}}: field is immutable"]
---
base: job
merge: {spec: {parallelism: 3, suspend: true}}
errors: []
---
base: job
merge: {spec: {completions: 3}}
errors: ["spec.completions: Invalid value: 3: field is immutable"]
---
base: job
old: {spec: {suspend: true}}
merge: {spec: {template: {spec: {nodeSelector: {a: b}, tolerations: [{key: a, operator: Exists}]}}}}
errors: []
---
base: job
merge: {spec: {completionMode: Indexed}}
errors: ["spec.completionMode: Invalid value: \"Indexed\": field is immutable"]
---
base: service
merge: {spec: {clusterIP: 10.0.0.2, clusterIPs: [10.0.0.2]}}
errors: ["spec.clusterIPs[0]: Invalid value: [\"10.0.0.2\"]: may not change once set"]
---
base: service
merge: {spec: {ports: [{port: 81}], selector: null}}
errors: []
---
base: secret
merge: {type: other, data: {b: AA==}}
errors: ["type: Invalid value: \"other\": field is immutable"]
---
base: secret
old: {immutable: true}
merge: {immutable: null, data: {b: AA==}}
errors:
- "immutable: Forbidden: field is immutable when `immutable` is set"
- "data: Forbidden: field is immutable when `immutable` is set"
---
base: configmap
old: {immutable: true}
merge: {data: {a: "2"}}
errors: ["data: Forbidden: field is immutable when `immutable` is set"]
---
base: node
merge: {spec: {podCIDR: 10.0.1.0/24, podCIDRs: [10.0.1.0/24], providerID: x, unschedulable: true}}
errors:
- "spec.podCIDRs: Forbidden: node updates may not change podCIDR except from \"\" to valid"
- "spec.providerID: Forbidden: node updates may not change providerID except from \"\" to valid"
---
base: endpointslice
merge: {addressType: FQDN}
errors: ["addressType: Invalid value: \"FQDN\": field is immutable"]
---
base: controllerrevision
merge: {data: {a: 2}, revision: 2}
errors: ["data: Invalid value: {\"a\":2}: field is immutable"]
