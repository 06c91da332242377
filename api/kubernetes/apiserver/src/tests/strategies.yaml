# A case creates its base with `create` merged into it, writes `status`, and sends `update` to the object or `through` a
# subresource. The last request is refused with `error`, or its response has the values of `result` by JSON pointer.
bases:
  pod:
    path: /api/v1/namespaces/default/pods
    object: {metadata: {}, spec: {containers: [{name: c, image: a}]}}
  volume:
    path: /api/v1/persistentvolumes
    object: {spec: {accessModes: [ReadWriteOnce], capacity: {storage: 1Gi}, csi: {driver: d, volumeHandle: a}}}
  claim:
    path: /api/v1/namespaces/default/persistentvolumeclaims
    object: {spec: {accessModes: [ReadWriteOnce], resources: {requests: {storage: 2Gi}}}}
  attachment:
    path: /apis/storage.k8s.io/v1/volumeattachments
    object: {spec: {attacher: d, nodeName: a, source: {persistentVolumeName: a}}}
  endpoints: {path: /api/v1/namespaces/default/endpoints, object: {}}
  slice: {path: /apis/discovery.k8s.io/v1/namespaces/default/endpointslices, object: {addressType: IPv6}}
  service: {path: /api/v1/namespaces/default/services, object: {spec: {ports: [{port: 80}]}}}
  policy: {path: /apis/networking.k8s.io/v1/namespaces/default/networkpolicies, object: {spec: {podSelector: {}}}}
  ingress:
    path: /apis/networking.k8s.io/v1/namespaces/default/ingresses
    object: {spec: {defaultBackend: {service: {name: a, port: {number: 80}}}}}
  event: {path: /api/v1/namespaces/default/events, object: {}}
  node: {path: /api/v1/nodes, object: {}}
  namespace: {path: /api/v1/namespaces, object: {}}
  quota: {path: /api/v1/namespaces/default/resourcequotas, object: {spec: {hard: {pods: "100"}}}}
  range: {path: /api/v1/namespaces/default/limitranges, object: {}}
  budget: {path: /apis/policy/v1/namespaces/default/poddisruptionbudgets, object: {spec: {}}}
  role: {path: /apis/rbac.authorization.k8s.io/v1/clusterroles, object: {}}
  runtime: {path: /apis/node.k8s.io/v1/runtimeclasses, object: {handler: h}}
  job:
    path: /apis/batch/v1/namespaces/default/jobs
    object: {spec: {template: {spec: {restartPolicy: Never, containers: [{name: c, image: a}]}}}}
  cron:
    path: /apis/batch/v1/namespaces/default/cronjobs
    object:
      spec:
        schedule: "@daily"
        jobTemplate: {spec: {template: {spec: {restartPolicy: Never, containers: [{name: c, image: a}]}}}}
  devices:
    path: /apis/resource.k8s.io/v1/namespaces/default/resourceclaims
    object: {spec: {devices: {requests: [{name: r, exactly: {deviceClassName: gpu}}]}}}

new pods:
- base: pod
  create:
    spec:
      volumes: [{name: v}]
      containers: [{name: c, image: a, volumeMounts: [{name: v, mountPath: /m, mountPropagation: Bidirectional}]}]
  error: Bidirectional mount propagation is available only to privileged containers
- base: pod
  create:
    spec:
      volumes: [{name: v}]
      containers: [{name: c, image: a, volumeMounts: [{name: v, mountPath: /m, recursiveReadOnly: Enabled}]}]
  error: may only be specified when readOnly is true
- base: pod
  create: {spec: {volumes: [{name: v}], containers: [{name: c, image: a, volumeDevices: [{name: v, devicePath: /d}]}]}}
  error: can only use volume source type of PersistentVolumeClaim or Ephemeral for block mode
- base: pod
  create: {spec: {securityContext: {seccompProfile: {type: Localhost, localhostProfile: ../p}}}}
  error: "localhostProfile: Invalid value: \"../p\": must not contain '..'"
- base: pod
  create: {metadata: {annotations: {seccomp.security.alpha.kubernetes.io/pod: localhost/../p}}}
  error: must not contain '..'
- base: pod
  create:
    metadata: {annotations: {container.apparmor.security.beta.kubernetes.io/c: unconfined}}
    spec: {containers: [{name: c, image: a, securityContext: {appArmorProfile: {type: RuntimeDefault}}}]}
  error: apparmor type in annotation and field must match
- base: pod
  create: {metadata: {annotations: {container.apparmor.security.beta.kubernetes.io/c: localhost/p}}}
  result: {/spec/containers/0/securityContext/appArmorProfile: {type: Localhost, localhostProfile: p}}
- base: pod
  create: {metadata: {annotations: {container.apparmor.security.beta.kubernetes.io/later: unconfined}}}
  error: container not found
- base: pod
  create: {metadata: {annotations: {kubernetes.io/config.mirror: x}}}
  error: must set spec.nodeName if mirror pod annotation is set
- base: pod
  create: {spec: {volumes: [{name: v, downwardAPI: {items: [{path: ../x, fieldRef: {fieldPath: metadata.name}}]}}]}}
  error: must not contain '..'
- base: pod
  create:
    spec:
      volumes: [{name: v, projected: {sources: [{downwardAPI: {items: [{path: /x, fieldRef: {fieldPath: metadata.uid}}]}}]}}]
  error: must be a relative path
- base: pod
  create: {spec: {volumes: [{name: v, projected: {sources: [{serviceAccountToken: {path: t}}]}}]}}
  error: must not be specified when serviceAccountName is not set
- base: pod
  create: {spec: {volumes: [{name: v, projected: {sources: [{clusterTrustBundle: {name: b, path: ../x}}]}}]}}
  error: must not contain '..'
- base: pod
  create: {spec: {volumes: [{name: v, gitRepo: {repository: r, directory: ../x}}]}}
  error: must not contain '..'
- base: pod
  create: {spec: {volumes: [{name: v, flexVolume: {driver: d, options: {kubernetes.io/pod.name: other}}}]}}
  error: kubernetes.io and k8s.io namespaces are reserved
- base: pod
  create: {spec: {volumes: [{name: v, ephemeral: {volumeClaimTemplate: {metadata: {namespace: other}, spec: {}}}}]}}
  error: "metadata.namespace: Forbidden: cannot be set"
- base: pod
  create:
    spec:
      volumes: [{name: v, secret: {secretName: s}}]
      containers: [{name: c, image: a, env: [{name: A, valueFrom: {fileKeyRef: {volumeName: v, path: ../p, key: k}}}]}]
  error: referenced volume must be of type emptyDir
- base: pod
  create: {spec: {containers: [{name: c, image: a, securityContext: {procMount: Unmasked}}]}}
  error: "`hostUsers` must be false to use `Unmasked`"
- base: pod
  create: {spec: {hostUsers: false, hostPID: true}}
  error: "spec.HostPID: Forbidden: when `hostUsers` is false"
- base: pod
  create: {spec: {os: {name: windows}, containers: [{name: c, image: a, securityContext: {runAsUser: 0}}]}}
  error: cannot be set for a windows pod
- base: pod
  create: {spec: {securityContext: {windowsOptions: {hostProcess: true}}}}
  error: hostNetwork must be true if pod contains any hostProcess containers
- base: pod
  create: {spec: {securityContext: {supplementalGroups: [4294967296]}}}
  error: must be between 0 and 2147483647, inclusive
- base: pod
  create: {spec: {dnsConfig: {searches: ["a\nnameserver 10.0.0.1"]}}}
  error: spec.dnsConfig.searches[0]
- base: pod
  create: {spec: {resources: {requests: {cpu: 1m}}, containers: [{name: c, image: a, resources: {requests: {cpu: "64"}}}]}}
  error: must be greater than or equal to aggregate container requests of 64
- base: pod
  create:
    spec:
      resources: {limits: {memory: 1Gi}}
      containers: [{name: c, image: a, resources: {requests: {memory: 1Mi}, limits: {memory: 2Gi}}}]
  error: must be less than or equal to pod limits of 1Gi
- base: pod
  create: {spec: {resources: {limits: {example.com/gpu: "1"}}}}
  error: "Unsupported value: \"example.com/gpu\""
- base: pod
  create: {spec: {containers: [{name: c, image: a, resources: {claims: [{name: gpu}]}}]}}
  error: must be one of the names in pod.spec.resourceClaims which is empty
- base: pod
  create:
    metadata: {labels: {tenant: a}}
    spec:
      affinity:
        podAntiAffinity:
          requiredDuringSchedulingIgnoredDuringExecution: [{topologyKey: h, labelSelector: {}, mismatchLabelKeys: [tenant]}]
  result:
    /spec/affinity/podAntiAffinity/requiredDuringSchedulingIgnoredDuringExecution/0/labelSelector/matchExpressions:
    - {key: tenant, operator: NotIn, values: [a]}

changed pods:
- base: pod
  update: {metadata: {annotations: {container.apparmor.security.beta.kubernetes.io/c: unconfined}}}
  error: may not add AppArmor annotations
- base: pod
  through: status
  update: {metadata: {annotations: {container.apparmor.security.beta.kubernetes.io/c: unconfined}}}
  error: may not add AppArmor annotations
- base: pod
  create: {spec: {nodeName: a}}
  update: {metadata: {annotations: {kubernetes.io/config.mirror: x}}}
  error: may not add mirror pod annotation
- base: pod
  create: {metadata: {annotations: {kubernetes.io/config.mirror: x}}, spec: {nodeName: a}}
  update: {metadata: {annotations: null}}
  error: may not remove or update mirror pod annotation
- base: pod
  create: {spec: {schedulingGates: [{name: g}], nodeSelector: {pool: a}}}
  update: {spec: {nodeSelector: {pool: b}}}
  error: only additions to spec.nodeSelector are allowed
- base: pod
  create: {spec: {schedulingGates: [{name: g}], nodeSelector: {pool: a}}}
  update: {spec: {nodeSelector: {zone: b}}}
  result: {/spec/nodeSelector: {pool: a, zone: b}}
- base: pod
  create:
    spec:
      schedulingGates: [{name: g}]
      affinity:
        nodeAffinity:
          requiredDuringSchedulingIgnoredDuringExecution: {nodeSelectorTerms: [{matchExpressions: [{key: a, operator: Exists}]}]}
  update: {spec: {affinity: null}}
  error: no additions/deletions to non-empty NodeSelectorTerms list are allowed
- base: pod
  create: {spec: {schedulingGates: [{name: g}]}}
  update: {spec: {affinity: {podAntiAffinity: {requiredDuringSchedulingIgnoredDuringExecution: [{topologyKey: h}]}}}}
  error: pod updates may not change fields other than
- base: pod
  create: {spec: {volumes: [{name: v}]}}
  through: ephemeralcontainers
  update: {spec: {ephemeralContainers: [{name: d, image: a, volumeMounts: [{name: v, mountPath: /m, subPath: s}]}]}}
  error: "subPath: Forbidden: cannot be set for an Ephemeral Container"
- base: pod
  through: ephemeralcontainers
  update: {spec: {ephemeralContainers: [{name: d, image: a, targetContainerName: absent}]}}
  error: "targetContainerName: Not found"
- base: pod
  create: {spec: {resources: {requests: {cpu: "1"}}, containers: [{name: c, image: a, resources: {requests: {cpu: "1"}}}]}}
  through: resize
  update: {spec: {containers: [{name: c, image: a, resources: {requests: {cpu: "64"}}}]}}
  error: must be greater than or equal to aggregate container requests of 64
- base: pod
  create: {spec: {resourceClaims: [{name: gpu, resourceClaimName: a}]}}
  through: resize
  update: {spec: {containers: [{name: c, image: a, resources: {claims: [{name: gpu}]}}]}}
  error: only cpu and memory resources are mutable

storage:
- {base: volume, update: {spec: {csi: {volumeHandle: b}}}, error: spec.persistentvolumesource is immutable after creation}
- base: volume
  update: {spec: {csi: {controllerExpandSecretRef: {name: s, namespace: a}}}}
  result: {/spec/csi/controllerExpandSecretRef/name: s}
- base: volume
  create: {spec: {nodeAffinity: {required: {nodeSelectorTerms: [{matchExpressions: [{key: a, operator: Exists}]}]}}}}
  update: {spec: {nodeAffinity: null}}
  error: field is immutable, except for updating from beta label to GA
- {base: volume, create: {spec: {csi: null, hostPath: {path: /a/../etc}}}, error: must not contain '..'}
- base: volume
  create: {spec: {csi: null, hostPath: {path: //.}, persistentVolumeReclaimPolicy: Recycle}}
  error: may not be 'recycle' for a hostPath mount of '/'
- {base: claim, create: {spec: {resources: {requests: {storage: -1Gi}}}}, error: must be greater than zero}
- {base: claim, update: {spec: {resources: {requests: {storage: 1Gi}}}}, error: spec is immutable after creation}
- base: claim
  status: {phase: Bound, capacity: {storage: 2Gi}}
  update: {spec: {resources: {requests: {storage: 1Gi}}}}
  error: field can not be less than status.capacity
- base: claim
  update: {metadata: {annotations: {volume.beta.kubernetes.io/storage-class: other}}}
  error: field is immutable
- {base: claim, update: {spec: {storageClassName: late}}, result: {/spec/storageClassName: late}}
- base: claim
  create: {spec: {dataSourceRef: {kind: PersistentVolumeClaim, name: a, namespace: other}}}
  result: {/spec/dataSourceRef: null, /spec/dataSource: null}
- {base: attachment, update: {spec: {nodeName: b}}, error: field is immutable}

addresses:
- {base: endpoints, create: {subsets: [{addresses: [{ip: "::ffff:127.0.0.1"}]}]}, error: may not be in the loopback range}
- {base: slice, create: {endpoints: [{addresses: [127.0.0.1]}]}, error: may not be in the loopback range}
- {base: slice, create: {endpoints: [{addresses: [169.254.0.1]}]}, error: may not be in the link-local range}
- {base: slice, create: {endpoints: [{addresses: ["::ffff:127.0.0.1"]}]}, error: must not be an IPv4-mapped IPv6 address}
- {base: service, create: {spec: {externalIPs: ["::ffff:127.0.0.1"]}}, error: must not be an IPv4-mapped IPv6 address}
- base: service
  create: {spec: {type: LoadBalancer, loadBalancerSourceRanges: [10.0.0.1/8]}}
  error: must not have bits set beyond the prefix length
- base: service
  create: {spec: {type: LoadBalancer}}
  update: {metadata: {annotations: {service.beta.kubernetes.io/load-balancer-source-ranges: office}}}
  error: must be a valid CIDR value
- base: service
  create: {spec: {type: LoadBalancer, loadBalancerClass: a}}
  update: {spec: {loadBalancerClass: b}}
  error: may not change once set
- base: policy
  create: {spec: {egress: [{to: [{ipBlock: {cidr: 10.0.0.0/8, except: [11.0.0.0/16]}}]}]}}
  error: must be a strict subset of `cidr`
- {base: node, create: {spec: {podCIDRs: [10.0.0.0/24, 10.1.0.0/24]}}, error: no more than one CIDR for each IP family}
- {base: node, create: {spec: {podCIDR: 10.0.0.0/24}}, update: {spec: {podCIDR: 10.1.0.0/24}}, error: may not change podCIDR}
- base: pod
  through: status
  update: {status: {podIP: internal.example.com, podIPs: [{ip: 10.0.0.1}]}}
  error: must be a valid IP address
- {base: ingress, create: {spec: {tls: [{secretName: other/s}]}}, error: "spec.tls[0].secretName: Invalid value"}

limits:
- {base: event, create: {metadata: {labels: {a: "b c"}}}, error: "metadata.labels: Invalid value"}
- {base: quota, create: {spec: {hard: {request.cpu: "1"}}}, error: must be a standard resource for quota}
- {base: quota, create: {spec: {scopes: [Besteffort]}}, error: unsupported scope}
- {base: quota, update: {spec: {scopes: [BestEffort]}}, error: field is immutable}
- base: quota
  create: {spec: {scopeSelector: {matchExpressions: [{scopeName: PriorityClass, operator: In}]}}}
  error: must be at least one value
- {base: range, create: {spec: {limits: [{type: container, max: {cpu: "1"}}]}}, error: must be a standard limit type}
- base: range
  create: {spec: {limits: [{type: Container, max: {cpu: "1"}, default: {cpu: "2"}}]}}
  error: default value 2 is greater than max value 1
- {base: budget, create: {spec: {maxUnavailable: 200%}}, error: must not be greater than 100%}
- {base: role, create: {aggregationRule: {}}, error: at least one clusterRoleSelector required}
- {base: runtime, create: {overhead: {podFixed: {cpu: "-64"}}}, error: must be greater than or equal to 0}
- base: job
  create: {spec: {selector: {matchLabels: {app: web}}, template: {metadata: {labels: {app: web}}}}}
  error: "`selector` not auto-generated"
- base: job
  create: {spec: {podFailurePolicy: {rules: [{action: Stop, onExitCodes: {operator: In, values: [1]}}]}}}
  error: "Unsupported value: \"Stop\""
- base: job
  create: {spec: {completionMode: Indexed, completions: 2, successPolicy: {rules: [{succeededIndexes: 0-2000000000}]}}}
  error: too large index
- {base: cron, create: {spec: {jobTemplate: {spec: {manualSelector: true}}}}, error: "manualSelector: Unsupported value"}
- {base: cron, create: {spec: {timeZone: ../../etc/passwd}}, error: unknown time zone}

statuses:
- base: pod
  through: status
  update: {status: {resourceClaimStatuses: [{name: gpu, resourceClaimName: foreign}]}}
  error: must match the name of an entry in `spec.resourceClaims`
- base: pod
  status: {ephemeralContainerStatuses: [{name: d, state: {terminated: {exitCode: 0}}}]}
  through: status
  update: {status: {ephemeralContainerStatuses: [{name: d, state: {running: {}}}]}}
  error: may not be transitioned to non-terminated state
- {base: namespace, through: status, update: {status: {phase: Terminating}}, error: may only be 'Active'}
- {base: quota, through: status, update: {status: {used: {pods: "-5"}}}, error: must be greater than or equal to 0}
- {base: budget, through: status, update: {status: {desiredHealthy: -1}}, error: must be greater than or equal to 0}
- base: service
  through: status
  update: {status: {loadBalancer: {ingress: [{ip: 10.0.0.1}]}}}
  error: may only be used when `spec.type` is 'LoadBalancer'
- base: attachment
  create: {metadata: {finalizers: [example.com/a]}}
  through: status
  update: {metadata: {finalizers: null, labels: {a: b}}}
  result: {/metadata/finalizers: [example.com/a], /metadata/labels: null}
- base: devices
  status: {allocation: {devices: {results: [{request: r, driver: d, pool: p, device: a}]}}}
  through: status
  update: {status: {allocation: {devices: {results: [{request: r, driver: d, pool: p, device: b}]}}}}
  error: field cannot be modified once set
- base: devices
  through: status
  update: {status: {reservedFor: [{resource: pods, name: a, uid: a}]}}
  error: may not be specified when `allocated` is not set
