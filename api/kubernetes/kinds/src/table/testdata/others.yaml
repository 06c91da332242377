resource: nodes
row: [n1, Ready, "control-plane,gpu", 24h, v1.36.3, 10.0.0.1, <none>, Kelson Linux, 6.12 (amd64), containerd://2.1]
object:
  metadata: {name: n1, creationTimestamp: "2026-01-01T00:00:00Z", labels: {node-role.kubernetes.io/control-plane: "", kubernetes.io/role: gpu, a: b}}
  status:
    conditions: [{type: Ready, status: "True"}]
    addresses: [{type: Hostname, address: n1}, {type: InternalIP, address: 10.0.0.1}]
    nodeInfo: {kubeletVersion: v1.36.3, osImage: Kelson Linux, kernelVersion: "6.12", architecture: amd64, containerRuntimeVersion: "containerd://2.1"}
---
resource: nodes
row: [n2, "NotReady,SchedulingDisabled", <none>, <unknown>, "", <none>, <none>, <unknown>, <unknown>, <unknown>]
object:
  metadata: {name: n2}
  spec: {unschedulable: true}
  status: {conditions: [{type: Ready, status: Unknown}]}
---
resource: namespaces
row: [default, Active, 24h]
object: {metadata: {name: default, creationTimestamp: "2026-01-01T00:00:00Z"}, status: {phase: Active}}
---
resource: services
row: [web, ClusterIP, 10.0.0.9, <none>, "80/TCP,443:30443/TCP", 24h, "app=web,tier=front"]
object:
  metadata: {name: web, creationTimestamp: "2026-01-01T00:00:00Z"}
  spec: {type: ClusterIP, clusterIP: 10.0.0.9, clusterIPs: [10.0.0.9], ports: [{port: 80, protocol: TCP}, {port: 443, nodePort: 30443, protocol: TCP}], selector: {tier: front, app: web}}
---
resource: services
row: [lb, LoadBalancer, None, "192.0.2.1,b.example,198.51.100.1", <none>, 24h, <none>]
object:
  metadata: {name: lb, creationTimestamp: "2026-01-01T00:00:00Z"}
  spec: {type: LoadBalancer, clusterIP: None, externalIPs: [198.51.100.1]}
  status: {loadBalancer: {ingress: [{hostname: b.example}, {ip: 192.0.2.1}]}}
---
resource: services
row: [lb, LoadBalancer, <none>, <pending>, <none>, 24h, <none>]
object: {metadata: {name: lb, creationTimestamp: "2026-01-01T00:00:00Z"}, spec: {type: LoadBalancer}}
---
resource: services
row: [alias, ExternalName, <none>, example.com, <none>, 24h, <none>]
object: {metadata: {name: alias, creationTimestamp: "2026-01-01T00:00:00Z"}, spec: {type: ExternalName, externalName: example.com}}
---
resource: endpoints
row: [web, "10.0.0.1:80,10.0.0.2:80,[2001:db8::1]:80 + 2 more...", 24h]
object:
  metadata: {name: web, creationTimestamp: "2026-01-01T00:00:00Z"}
  subsets: [{addresses: [{ip: 10.0.0.1}, {ip: 10.0.0.2}, {ip: "2001:db8::1"}, {ip: 10.0.0.4}], ports: [{port: 80}]}, {addresses: [{ip: 10.0.0.5}]}]
---
resource: endpoints
row: [web, <none>, 24h]
object: {metadata: {name: web, creationTimestamp: "2026-01-01T00:00:00Z"}}
---
resource: endpointslices.discovery.k8s.io
row: [web-x, IPv4, "80,http,* + 1 more...", "10.0.0.1,10.0.0.2,10.0.0.3 + 1 more...", 24h]
object:
  metadata: {name: web-x, creationTimestamp: "2026-01-01T00:00:00Z"}
  addressType: IPv4
  endpoints: [{addresses: [10.0.0.1]}, {addresses: [10.0.0.2]}, {addresses: [10.0.0.3]}, {addresses: [10.0.0.4]}]
  ports: [{port: 80}, {name: http}, {}, {port: 90}]
---
resource: endpointslices.discovery.k8s.io
row: [web-x, IPv4, <unset>, <unset>, 24h]
object: {metadata: {name: web-x, creationTimestamp: "2026-01-01T00:00:00Z"}, addressType: IPv4, endpoints: null}
---
resource: configmaps
row: [c, 3, 24h]
object: {metadata: {name: c, creationTimestamp: "2026-01-01T00:00:00Z"}, data: {a: "1", b: "2"}, binaryData: {c: AA==}}
---
resource: secrets
row: [s, Opaque, 1, 24h]
object: {metadata: {name: s, creationTimestamp: "2026-01-01T00:00:00Z"}, type: Opaque, data: {a: AA==}}
---
resource: serviceaccounts
row: [default, 24h]
object: {metadata: {name: default, creationTimestamp: "2026-01-01T00:00:00Z"}}
---
resource: events
row: [60s, Normal, Pulled, pod/web, "spec.containers{c}", "kubelet, n1", Image is there, 5m, 3, web.1]
object:
  metadata: {name: web.1}
  type: Normal
  reason: Pulled
  message: "Image is there\n"
  involvedObject: {kind: Pod, name: web, fieldPath: "spec.containers{c}"}
  source: {component: kubelet, host: n1}
  firstTimestamp: "2026-01-01T23:55:00Z"
  lastTimestamp: "2026-01-01T23:59:00Z"
  count: 3
---
resource: events
row: [30s, Warning, FailedScheduling, pod/web, "", default-scheduler, no nodes, 2m, 7, web.2]
object:
  metadata: {name: web.2}
  type: Warning
  reason: FailedScheduling
  message: no nodes
  involvedObject: {kind: Pod, name: web}
  reportingComponent: default-scheduler
  firstTimestamp: null
  eventTime: "2026-01-01T23:58:00.000000Z"
  series: {count: 7, lastObservedTime: "2026-01-01T23:59:30.000000Z"}
---
resource: deployments.apps
row: [web, 2/3, 1, 2, 24h, "a,b", "nginx:1,busybox", "app=web,tier in (x,y),!zgone,zhere"]
object:
  metadata: {name: web, creationTimestamp: "2026-01-01T00:00:00Z"}
  spec:
    replicas: 3
    selector:
      matchLabels: {app: web}
      matchExpressions: [{key: tier, operator: In, values: ["y", x]}, {key: zgone, operator: DoesNotExist}, {key: zhere, operator: Exists}]
    template: {spec: {containers: [{name: a, image: "nginx:1"}, {name: b, image: busybox}]}}
  status: {readyReplicas: 2, updatedReplicas: 1, availableReplicas: 2}
---
resource: replicasets.apps
row: [web-1, 3, 2, 1, 24h, a, "nginx:1", app=web]
object:
  metadata: {name: web-1, creationTimestamp: "2026-01-01T00:00:00Z"}
  spec: {replicas: 3, selector: {matchLabels: {app: web}}, template: {spec: {containers: [{name: a, image: "nginx:1"}]}}}
  status: {replicas: 2, readyReplicas: 1}
---
resource: daemonsets.apps
row: [d, 5, 4, 3, 2, 1, disk=ssd, 24h, a, "nginx:1", <none>]
object:
  metadata: {name: d, creationTimestamp: "2026-01-01T00:00:00Z"}
  spec: {selector: {}, template: {spec: {nodeSelector: {disk: ssd}, containers: [{name: a, image: "nginx:1"}]}}}
  status: {desiredNumberScheduled: 5, currentNumberScheduled: 4, numberReady: 3, updatedNumberScheduled: 2, numberAvailable: 1}
---
resource: controllerrevisions.apps
row: [d-1, daemonset.apps/d, 2, 24h]
object:
  metadata: {name: d-1, creationTimestamp: "2026-01-01T00:00:00Z", ownerReferences: [{apiVersion: apps/v1, kind: DaemonSet, name: d, controller: true}]}
  revision: 2
---
resource: jobs.batch
row: [j, Complete, 1/1, 65s, 24h, a, busybox, app=j]
object:
  metadata: {name: j, creationTimestamp: "2026-01-01T00:00:00Z"}
  spec: {completions: 1, selector: {matchLabels: {app: j}}, template: {spec: {containers: [{name: a, image: busybox}]}}}
  status: {succeeded: 1, startTime: "2026-01-01T00:00:00Z", completionTime: "2026-01-01T00:01:05Z", conditions: [{type: Complete, status: "True"}]}
---
resource: jobs.batch
row: [j, Running, 0/1 of 3, 24h, 24h, "", "", <none>]
object:
  metadata: {name: j, creationTimestamp: "2026-01-01T00:00:00Z"}
  spec: {parallelism: 3}
  status: {startTime: "2026-01-01T00:00:00Z"}
---
resource: jobs.batch
row: [j, Suspended, 0/2, "", 24h, "", "", <none>]
object:
  metadata: {name: j, creationTimestamp: "2026-01-01T00:00:00Z"}
  spec: {completions: 2}
  status: {conditions: [{type: Suspended, status: "True"}]}
---
resource: leases.coordination.k8s.io
row: [n1, n1, 24h]
object: {metadata: {name: n1, creationTimestamp: "2026-01-01T00:00:00Z"}, spec: {holderIdentity: n1}}
---
resource: podtemplates
row: [t, a, busybox, x=y]
object: {metadata: {name: t}, template: {metadata: {labels: {x: "y"}}, spec: {containers: [{name: a, image: busybox}]}}}
---
resource: widgets.example.com
row: [w, "2026-01-01T00:00:00Z"]
object: {metadata: {name: w, creationTimestamp: "2026-01-01T00:00:00Z"}}
---
resource: apiservices.apiregistration.k8s.io
row: [v1.apps, Local, "True", 24h]
object: {metadata: {name: v1.apps, creationTimestamp: "2026-01-01T00:00:00Z"}, status: {conditions: [{type: Available, status: "True"}]}}
---
resource: apiservices.apiregistration.k8s.io
row: [v1.x, n/s, False (MissingEndpoints), <unknown>]
object: {metadata: {name: v1.x}, spec: {service: {namespace: "n", name: s}}, status: {conditions: [{type: Available, status: "False", reason: MissingEndpoints}]}}
---
resource: leasecandidates.coordination.k8s.io
row: [a, l, 1.36.0, 1.35.0, 24h]
object:
  metadata: {name: a, creationTimestamp: "2026-01-01T00:00:00Z"}
  spec: {leaseName: l, binaryVersion: 1.36.0, emulationVersion: 1.35.0}
---
resource: clustertrustbundles.certificates.k8s.io
row: [a, <none>]
object: {metadata: {name: a}, spec: {}}
---
resource: podcertificaterequests.certificates.k8s.io
row: [a, p, s, n1, a.io/b, Denied, <none>]
object:
  metadata: {name: a}
  spec: {podName: p, serviceAccountName: s, nodeName: n1, signerName: a.io/b}
  status: {conditions: [{type: Denied, status: "True"}]}
---
resource: storageversionmigrations.storagemigration.k8s.io
row: [a, secrets, Succeeded]
object:
  metadata: {name: a}
  spec: {resource: {group: "", resource: secrets}}
  status: {conditions: [{type: Running, status: "False"}, {type: Succeeded, status: "True"}]}
