about: containers merge by name, new ones go first, env merges by name and null deletes
kind: apps/v1 Deployment
object:
  metadata: {name: web, annotations: {a: "1", b: "2"}}
  spec:
    replicas: 3
    template:
      spec:
        containers:
        - {name: app, image: "nginx:1", args: [-a, -b], env: [{name: A, value: "1"}, {name: B, value: "2"}]}
        - {name: log, image: "fluent:1"}
patch:
  metadata: {annotations: {a: null}}
  spec:
    template:
      spec:
        containers:
        - {name: app, image: "nginx:2", args: [-c], env: [{name: B, value: "3"}, {name: C, value: "4"}]}
        - {name: new, image: "busybox:1"}
result:
  metadata: {name: web, annotations: {b: "2"}}
  spec:
    replicas: 3
    template:
      spec:
        containers:
        - {name: app, image: "nginx:2", args: [-c], env: [{name: A, value: "1"}, {name: B, value: "3"}, {name: C, value: "4"}]}
        - {name: new, image: "busybox:1"}
        - {name: log, image: "fluent:1"}
---
about: kubectl apply names the order of a merged list
kind: v1 Pod
object:
  spec: {containers: [{name: a, image: i}, {name: server, image: i}, {name: b, image: i}]}
patch:
  spec:
    $setElementOrder/containers: [{name: b}, {name: c}, {name: a}]
    containers: [{name: c, image: new}, {name: a, image: changed}]
result:
  spec: {containers: [{name: server, image: i}, {name: b, image: i}, {name: c, image: new}, {name: a, image: changed}]}
---
about: an order alone rearranges
kind: v1 Pod
object: {spec: {containers: [{name: a}, {name: b}]}}
patch: {spec: {$setElementOrder/containers: [{name: b}, {name: a}]}}
result: {spec: {containers: [{name: b}, {name: a}]}}
---
about: an order that the patch does not follow is refused
kind: v1 Pod
object: {spec: {containers: [{name: a}, {name: b}]}}
patch:
  spec:
    $setElementOrder/containers: [{name: b}, {name: a}]
    containers: [{name: a, image: x}, {name: b, image: x}]
error: "500 The order in patch list:\n[map[image:x name:a] map[image:x name:b]]\n doesn't match $setElementOrder list:\n[map[name:b] map[name:a]]\n"
---
about: elements can be deleted by key
kind: v1 Pod
object: {spec: {containers: [{name: a}, {name: b}], tolerations: [{key: x}]}}
patch: {spec: {containers: [{name: a, $patch: delete}]}}
result: {spec: {containers: [{name: b}], tolerations: [{key: x}]}}
---
about: a whole list can be replaced
kind: v1 Pod
object: {spec: {containers: [{name: a}, {name: b}]}}
patch: {spec: {containers: [{name: b, image: x}, {name: a}, {$patch: replace}]}}
result: {spec: {containers: [{name: b, image: x}, {name: a}]}}
---
about: a map can be replaced or emptied
kind: apps/v1 Deployment
object: {metadata: {labels: {a: "1"}}, spec: {selector: {matchLabels: {a: "1"}}, paused: true}}
patch: {metadata: {labels: {$patch: delete}}, spec: {selector: {$patch: replace, matchLabels: {b: "2"}}}}
result: {metadata: {labels: {}}, spec: {selector: {matchLabels: {b: "2"}}, paused: true}}
---
about: retainKeys clears the members of a union
kind: apps/v1 Deployment
object: {spec: {strategy: {type: RollingUpdate, rollingUpdate: {maxSurge: 1}}}}
patch: {spec: {strategy: {$retainKeys: [type], type: Recreate}}}
result: {spec: {strategy: {type: Recreate}}}
---
about: retainKeys inside a merged list
kind: v1 Pod
object: {spec: {volumes: [{name: v, emptyDir: {}}, {name: w, emptyDir: {}}]}}
patch: {spec: {volumes: [{name: v, $retainKeys: [name, configMap], configMap: {name: c}}]}}
result: {spec: {volumes: [{name: v, configMap: {name: c}}, {name: w, emptyDir: {}}]}}
---
about: retainKeys must name what the patch sets
kind: apps/v1 Deployment
object: {spec: {strategy: {type: Recreate}}}
patch: {spec: {strategy: {$retainKeys: [type], type: Recreate, rollingUpdate: {}}}}
error: 400 invalid patch format of retainKeys
---
about: finalizers are a set of scalars
kind: v1 Pod
object: {metadata: {finalizers: [a/a, b/b, c/c]}}
patch: {metadata: {$deleteFromPrimitiveList/finalizers: [b/b], finalizers: [d/d, a/a]}}
result: {metadata: {finalizers: [d/d, a/a, c/c]}}
---
about: deleting from a list that is not there does nothing
kind: v1 Pod
object: {metadata: {name: x}}
patch: {metadata: {$deleteFromPrimitiveList/finalizers: [b/b]}}
result: {metadata: {name: x}}
---
about: conditions merge by type, owner references by uid
kind: v1 Node
object:
  metadata: {ownerReferences: [{uid: u1, name: a}]}
  status: {conditions: [{type: Ready, status: "True"}, {type: DiskPressure, status: "False"}]}
patch:
  metadata: {ownerReferences: [{uid: u2, name: b}, {uid: u1, controller: true}]}
  status: {conditions: [{type: Ready, status: Unknown}]}
result:
  metadata: {ownerReferences: [{uid: u2, name: b}, {uid: u1, name: a, controller: true}]}
  status: {conditions: [{type: Ready, status: Unknown}, {type: DiskPressure, status: "False"}]}
---
about: lists without a merge key are replaced
kind: v1 Node
object: {spec: {taints: [{key: a, effect: NoSchedule}]}}
patch: {spec: {taints: [{key: b, effect: NoExecute}]}}
result: {spec: {taints: [{key: b, effect: NoExecute}]}}
---
about: a new map takes neither nulls nor directives along
kind: apps/v1 Deployment
object: {spec: {replicas: 1}}
patch: {spec: {template: {metadata: {labels: {a: "1", b: null}}, spec: {$setElementOrder/containers: [{name: a}], containers: [{name: a}, {name: b, $patch: delete}]}}}}
result: {spec: {replicas: 1, template: {metadata: {labels: {a: "1"}}, spec: {containers: [{name: a}]}}}}
---
about: elements need their key
kind: v1 Pod
object: {spec: {containers: [{name: a}]}}
patch: {spec: {containers: [{image: x}]}}
error: "500 map: map[image:x] does not contain declared merge key: name"
---
about: directives are checked
kind: v1 Pod
object: {spec: {containers: [{name: a}]}}
patch: {spec: {$patch: mangle, a: 1}}
error: "500 unknown patch type: mangle in map: map[$patch:mangle a:1]"
---
about: elements are of one type
kind: v1 Pod
object: {metadata: {finalizers: [a/a]}}
patch: {metadata: {finalizers: [1]}}
error: "500 list element types are not identical: [[a/a] [1]]"
---
about: a value of another type replaces
kind: v1 Service
object: {spec: {ports: [{port: 80, targetPort: 80}], selector: {a: "1"}}}
patch: {spec: {ports: [{port: 80, targetPort: http}], selector: {b: "2"}}}
result: {spec: {ports: [{port: 80, targetPort: http}], selector: {a: "1", b: "2"}}}
---
about: what kubectl apply sends when an image changes and a container goes
kind: apps/v1 Deployment
object: {metadata: {annotations: {a: "1"}}, spec: {replicas: 1, template: {spec: {containers: [{name: a, image: "x:1"}, {name: b, image: "y:1"}, {name: injected, image: "z:1"}]}}}}
patch: {metadata: {annotations: {a: "2"}}, spec: {template: {spec: {$setElementOrder/containers: [{name: a}], containers: [{image: "x:2", name: a}, {$patch: delete, name: b}]}}}}
result: {metadata: {annotations: {a: "2"}}, spec: {replicas: 1, template: {spec: {containers: [{name: a, image: "x:2"}, {name: injected, image: "z:1"}]}}}}
---
about: under an order, what the patch adds takes the place of what it deletes
kind: v1 Pod
object: {spec: {containers: [{name: b}, {name: d}, {name: a}]}}
patch: {spec: {$setElementOrder/containers: [{name: b}, {name: c}], containers: [{name: d, $patch: delete}, {name: b}, {name: c}]}}
result: {spec: {containers: [{name: b}, {name: a}, {name: c}]}}
---
about: a list that is empty in object and patch cannot be ordered
kind: v1 Pod
object: {metadata: {name: a}}
patch: {metadata: {$setElementOrder/finalizers: [], finalizers: []}}
error: "500 no elements in any of the given slices"
---
about: neither can a list that is written as null
kind: storage.k8s.io/v1 CSINode
object: {spec: {}}
patch: {spec: {$setElementOrder/drivers: [{name: a}], drivers: [{name: a}]}}
error: "500 expected a []interface {}, but received a %!s(<nil>)"
---
about: the outermost members of data without a schema can be set
kind: apps/v1 ControllerRevision
object: {data: {a: 1, b: {c: 1}}}
patch: {data: {a: 2, d: {e: 1}}}
result: {data: {a: 2, b: {c: 1}, d: {e: 1}}}
---
about: its maps cannot be merged
kind: apps/v1 ControllerRevision
object: {data: {b: {c: 1}}}
patch: {data: {b: {c: 2}}}
error: "500 unable to find api field in struct RawExtension for the json field \"b\""
---
about: nor can the lists in a map
kind: certificates.k8s.io/v1 CertificateSigningRequest
object: {spec: {extra: {a: [b]}}}
patch: {spec: {extra: {a: [c]}}}
error: "500 merging an object in json but data type is not struct, instead is: map"
