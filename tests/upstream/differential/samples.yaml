# Valid objects in addition to those of the validation vectors. Their values also serve as material for edits.
apiVersion: differential.example.com/v1
kind: Widget
metadata: {name: small}
spec: {size: small, replicas: 1, tags: [a, b], ports: [{port: 80}], settings: {a: "1"}}
---
apiVersion: differential.example.com/v1
kind: Widget
metadata: {name: full, labels: {a: "1"}, finalizers: [example.com/a]}
spec:
  size: large
  replicas: 2
  limit: 10
  ratio: 0.5
  class: gold
  host: a.example.com
  address: 10.1.2.3
  since: "2025-03-01T10:00:00Z"
  surge: 25%
  args: [a, b]
  selector: {a: b}
  free: {a: {b: [1, {c: d}]}, e: null}
  embedded: {apiVersion: v1, kind: ConfigMap, metadata: {name: inner, labels: {a: b}}, data: {a: b}}
  pools: {a: {zone: one}}
  source: {url: a}
  ports: [{port: 53, protocol: UDP, name: dns, weight: 2}, {port: 53, protocol: TCP}]
  retry: {pause: 5s}
  legacy: old
status: {replicas: 1, selector: a=b, conditions: [{type: Ready, status: "True"}]}
---
apiVersion: differential.example.com/v2
kind: Widget
metadata: {name: modern}
spec: {replicas: 3, modern: false, mode: slow, ports: [{port: 443, protocol: TCP, name: https}], pools: {b: {weight: 2}}}
---
apiVersion: differential.example.com/v1
kind: Gadget
metadata: {name: free}
spec: {a: 1, b: {c: [a, b], d: {e: 1.5}}, list: [{name: a, value: 1}]}
status: {ready: true}
other: text
---
apiVersion: v1
kind: Pod
metadata: {name: bound}
spec:
  nodeName: n1
  containers: [{name: a, image: "a:1", resources: {requests: {cpu: 100m}, limits: {cpu: "1"}}}]
status:
  phase: Running
  podIP: 10.244.1.5
  conditions: [{type: Ready, status: "True"}]
  containerStatuses: [{name: a, image: "a:1", imageID: a, ready: true, restartCount: 0, state: {running: {}}}]
---
apiVersion: v1
kind: Pod
metadata: {name: gated}
spec:
  schedulingGates: [{name: example.com/a}]
  containers: [{name: a, image: a, ports: [{containerPort: 80}], env: [{name: A, value: a}]}, {name: b, image: b}]
---
apiVersion: v1
kind: Service
metadata: {name: plain}
spec: {selector: {app: a}, ports: [{name: http, port: 80}]}
status: {loadBalancer: {ingress: [{ip: 192.0.2.7}]}}
---
# As `kubectl apply` without --server-side creates it.
apiVersion: apps/v1
kind: Deployment
metadata:
  name: applied
  annotations:
    kubectl.kubernetes.io/last-applied-configuration: '{"apiVersion":"apps/v1","kind":"Deployment","spec":{"replicas":2}}'
spec:
  replicas: 2
  selector: {matchLabels: {app: a}}
  template: {metadata: {labels: {app: a}}, spec: {containers: [{name: a, image: a, ports: [{containerPort: 80}]}]}}
status: {replicas: 2, readyReplicas: 1, conditions: [{type: Available, status: "False", reason: Starting}]}
---
apiVersion: certificates.k8s.io/v1
kind: ClusterTrustBundle
metadata: {name: roots}
spec:
  trustBundle: |
    -----BEGIN CERTIFICATE-----
    MIIBNDCB56ADAgECAhQ0RvOj11suDMx7XCn/7iH4upL4cDAFBgMrZXAwDzENMAsG
    A1UEAwwEcm9vdDAgFw0yNjEyMjkwODE0MzlaGA8yMTI2MTIwNTA4MTQzOVowDzEN
    MAsGA1UEAwwEcm9vdDAqMAUGAytlcAMhAB6/hjODUA6O28XY4OGbQNyIIHPxNRx7
    dFsn5jpxW5tTo1MwUTAdBgNVHQ4EFgQUDmLcKUpjO2IwDT4btjG2sKR1YTswHwYD
    VR0jBBgwFoAUDmLcKUpjO2IwDT4btjG2sKR1YTswDwYDVR0TAQH/BAUwAwEB/zAF
    BgMrZXADQQA8E5movldAUm06YMRYMq3rz+ScgV1A3SiXdXOtFgTlXvWwpi75T8ku
    bC4EIL5KXKG7dDgllDZ+q066dR4vA7QC
    -----END CERTIFICATE-----
---
apiVersion: certificates.k8s.io/v1
kind: PodCertificateRequest
metadata: {name: denied}
spec:
  signerName: example.com/signer
  podName: a
  podUID: uid-1
  serviceAccountName: default
  serviceAccountUID: uid-2
  nodeName: n1
  nodeUID: uid-3
  maxExpirationSeconds: 3600
  unverifiedUserAnnotations: {example.com/a: b}
  stubPKCS10Request: MH8wMwIBADAAMCowBQYDK2VwAyEAHr+GM4NQDo7bxdjg4ZtA3Iggc/E1HHt0WyfmOnFbm1OgADAFBgMrZXADQQDItt28tNZUqJDXYt9PyvCap2eQeXS95Kpj4rX4eZODl99mXMflhdicVhoH9L1rGDsuVu55c71exhW8uDIZtRgP
status: {conditions: [{type: Denied, status: "True", reason: Policy, message: a, lastTransitionTime: "2026-01-01T00:00:00Z"}]}
---
apiVersion: resource.k8s.io/v1
kind: DeviceTaintRule
metadata: {name: broken}
spec:
  deviceSelector: {driver: gpu.example.com, pool: a, device: gpu-0}
  taint: {key: example.com/broken, value: a, effect: NoExecute}
status: {conditions: [{type: EvictionInProgress, status: "False", reason: Completed, message: a, lastTransitionTime: "2026-01-01T00:00:00Z"}]}
---
apiVersion: storagemigration.k8s.io/v1
kind: StorageVersionMigration
metadata: {name: deployments}
spec: {resource: {group: apps, resource: deployments}}
status: {conditions: [{type: Running, status: "True", reason: Started, message: a, lastTransitionTime: "2026-01-01T00:00:00Z"}]}
