# Each document: an object, its row as kubectl prints it. The clock stands at 2026-01-02T00:00:00Z.
about: running
row: [web, 1/1, Running, "0", 5m, 10.0.0.1, n1, <none>, <none>]
object:
  metadata: {name: web, creationTimestamp: "2026-01-01T23:55:00Z"}
  spec: {nodeName: n1, containers: [{name: c}]}
  status:
    phase: Running
    podIP: 10.0.0.1
    podIPs: [{ip: 10.0.0.1}]
    conditions: [{type: Ready, status: "True"}]
    containerStatuses: [{name: c, ready: true, restartCount: 0, state: {running: {}}}]
---
about: just created
row: [web, 0/2, Pending, "0", 0s, <none>, <none>, <none>, <none>]
object:
  metadata: {name: web, creationTimestamp: "2026-01-02T00:00:00Z"}
  spec: {containers: [{name: a}, {name: b}]}
  status: {phase: Pending}
---
about: gated, and nominated
row: [web, 0/1, SchedulingGated, "0", 0s, <none>, <none>, n2, 1/2]
object:
  metadata: {name: web, creationTimestamp: "2026-01-02T00:00:00Z"}
  spec: {containers: [{name: a}], readinessGates: [{conditionType: A}, {conditionType: B}]}
  status:
    phase: Pending
    nominatedNodeName: n2
    conditions: [{type: PodScheduled, status: "False", reason: SchedulingGated}, {type: A, status: "True"}, {type: B, status: "False"}]
---
about: pulling
row: [web, 0/1, ContainerCreating, "0", 10s, <none>, n1, <none>, <none>]
object:
  metadata: {name: web, creationTimestamp: "2026-01-01T23:59:50Z"}
  spec: {nodeName: n1, containers: [{name: c}]}
  status: {phase: Pending, containerStatuses: [{name: c, state: {waiting: {reason: ContainerCreating}}}]}
---
about: crashing
row: [web, 0/1, CrashLoopBackOff, 2 (5m ago), 10m, 10.0.0.1, n1, <none>, <none>]
object:
  metadata: {name: web, creationTimestamp: "2026-01-01T23:50:00Z"}
  spec: {nodeName: n1, containers: [{name: c}]}
  status:
    phase: Running
    podIP: 10.0.0.1
    containerStatuses:
    - name: c
      restartCount: 2
      state: {waiting: {reason: CrashLoopBackOff}}
      lastState: {terminated: {exitCode: 1, reason: Error, finishedAt: "2026-01-01T23:55:00Z"}}
---
about: completed
row: [job, 0/1, Completed, "0", 60m, 10.0.0.1, n1, <none>, <none>]
conditions: [{type: Completed, status: "True", reason: Succeeded, message: The pod has completed successfully.}]
object:
  metadata: {name: job, creationTimestamp: "2026-01-01T23:00:00Z"}
  spec: {nodeName: n1, containers: [{name: c}]}
  status: {phase: Succeeded, podIP: 10.0.0.1, containerStatuses: [{name: c, state: {terminated: {exitCode: 0, reason: Completed}}}]}
---
about: failed without a reason
row: [job, 0/2, "ExitCode:3", "0", 60m, <none>, n1, <none>, <none>]
conditions: [{type: Completed, status: "True", reason: Failed, message: The pod failed.}]
object:
  metadata: {name: job, creationTimestamp: "2026-01-01T22:59:59Z", labels: {odd: "\"quoted\""}}
  spec: {nodeName: n1, containers: [{name: a}, {name: b}]}
  status:
    phase: Failed
    containerStatuses:
    - {name: a, state: {terminated: {exitCode: 3}}}
    - {name: b, state: {terminated: {exitCode: 0, signal: 9}}}
---
about: one of two containers has completed
row: [web, 1/2, NotReady, "0", 60m, <none>, n1, <none>, <none>]
object:
  metadata: {name: web, creationTimestamp: "2026-01-01T23:00:00Z"}
  spec: {nodeName: n1, containers: [{name: a}, {name: b}]}
  status:
    phase: Running
    conditions: [{type: Ready, status: "False"}]
    containerStatuses:
    - {name: a, state: {terminated: {exitCode: 0, reason: Completed}}}
    - {name: b, ready: true, state: {running: {startedAt: "2026-01-01T23:00:00Z"}}}
---
about: evicted
row: [web, 0/1, Evicted, "0", 3d, <none>, n1, <none>, <none>]
conditions: [{type: Completed, status: "True", reason: Failed, message: The pod failed.}]
object:
  metadata: {name: web, creationTimestamp: "2025-12-30T00:00:00Z"}
  spec: {nodeName: n1, containers: [{name: a}]}
  status: {phase: Failed, reason: Evicted}
---
about: init containers to go
row: [web, 0/1, "Init:1/2", "0", 5s, <none>, n1, <none>, <none>]
object:
  metadata: {name: web, creationTimestamp: "2026-01-01T23:59:55Z"}
  spec: {nodeName: n1, containers: [{name: c}], initContainers: [{name: i}, {name: j}]}
  status:
    phase: Pending
    initContainerStatuses:
    - {name: i, state: {terminated: {exitCode: 0, reason: Completed}}}
    - {name: j, state: {running: {}}}
    containerStatuses: [{name: c, state: {waiting: {reason: PodInitializing}}}]
---
about: an init container fails
row: [web, 0/1, "Init:CrashLoopBackOff", 4 (30s ago), 2m5s, <none>, n1, <none>, <none>]
object:
  metadata: {name: web, creationTimestamp: "2026-01-01T23:57:55Z"}
  spec: {nodeName: n1, containers: [{name: c}], initContainers: [{name: i}]}
  status:
    phase: Pending
    initContainerStatuses:
    - name: i
      restartCount: 4
      state: {waiting: {reason: CrashLoopBackOff}}
      lastState: {terminated: {exitCode: 1, finishedAt: "2026-01-01T23:59:30Z"}}
---
about: an init container ended badly
row: [web, 0/1, "Init:Error", "0", 5s, <none>, n1, <none>, <none>]
object:
  metadata: {name: web, creationTimestamp: "2026-01-01T23:59:55Z"}
  spec: {nodeName: n1, containers: [{name: c}], initContainers: [{name: i}]}
  status: {phase: Pending, initContainerStatuses: [{name: i, state: {terminated: {exitCode: 1, reason: Error}}}]}
---
about: a sidecar counts
row: [web, 2/2, Running, 1 (60s ago), 5m, <none>, n1, <none>, <none>]
object:
  metadata: {name: web, creationTimestamp: "2026-01-01T23:55:00Z"}
  spec: {nodeName: n1, containers: [{name: c}], initContainers: [{name: s, restartPolicy: Always}, {name: i}]}
  status:
    phase: Running
    conditions: [{type: Initialized, status: "True"}, {type: Ready, status: "True"}]
    initContainerStatuses:
    - {name: s, ready: true, started: true, restartCount: 1, state: {running: {}}, lastState: {terminated: {exitCode: 1, finishedAt: "2026-01-01T23:59:00Z"}}}
    - {name: i, restartCount: 3, state: {terminated: {exitCode: 0}}}
    containerStatuses: [{name: c, ready: true, state: {running: {}}}]
---
about: terminating
row: [web, 1/1, Terminating, "0", 5m, <none>, n1, <none>, <none>]
object:
  metadata: {name: web, creationTimestamp: "2026-01-01T23:55:00Z", deletionTimestamp: "2026-01-02T00:00:00Z"}
  spec: {nodeName: n1, containers: [{name: c}]}
  status: {phase: Running, containerStatuses: [{name: c, ready: true, state: {running: {}}}]}
---
about: lost with its node
row: [web, 1/1, Unknown, "0", 5m, <none>, n1, <none>, <none>]
object:
  metadata: {name: web, creationTimestamp: "2026-01-01T23:55:00Z", deletionTimestamp: "2026-01-02T00:00:00Z"}
  spec: {nodeName: n1, containers: [{name: c}]}
  status: {phase: Running, reason: NodeLost, containerStatuses: [{name: c, ready: true, state: {running: {}}}]}
