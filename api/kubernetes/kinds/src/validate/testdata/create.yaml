# Each document: a base object, what is merged into it (by the rules of a merge patch), and what is wrong then.
base: pod
merge: {metadata: {name: Web_1}}
errors: ["metadata.name: Invalid value: \"Web_1\": a lowercase RFC 1123 subdomain must consist of lower case alphanumeric characters, '-' or '.', and must start and end with an alphanumeric character (e.g. 'example.com', regex used for validation is '[a-z0-9]([-a-z0-9]*[a-z0-9])?(\\.[a-z0-9]([-a-z0-9]*[a-z0-9])?)*')"]
---
base: pod
merge: {metadata: {name: null}}
errors: ["metadata.name: Required value: name or generateName is required"]
---
base: node
merge: {metadata: {namespace: default}}
errors: ["metadata.namespace: Forbidden: not allowed on this type"]
---
base: serviceaccount
merge: {metadata: {namespace: null, labels: {"a b": x, ok: "-"}}}
errors:
- "metadata.namespace: Required value"
- "metadata.labels: Invalid value: \"a b\": name part must consist of alphanumeric characters, '-', '_' or '.', and must start and end with an alphanumeric character (e.g. 'MyName',  or 'my.name',  or '123-abc', regex used for validation is '([A-Za-z0-9][-A-Za-z0-9_.]*)?[A-Za-z0-9]')"
- "metadata.labels: Invalid value: \"-\": a valid label must be an empty string or consist of alphanumeric characters, '-', '_' or '.', and must start and end with an alphanumeric character (e.g. 'MyValue',  or 'my_value',  or '12345', regex used for validation is '(([A-Za-z0-9][-A-Za-z0-9_.]*)?[A-Za-z0-9])?')"
---
base: configmap
merge: {metadata: {finalizers: [mine], ownerReferences: [{apiVersion: v1, kind: Pod, name: a, uid: u, controller: true}, {apiVersion: v1, kind: "", name: b, uid: v, controller: true}]}}
errors:
- "metadata.ownerReferences.kind: Invalid value: \"\": must not be empty"
- "metadata.ownerReferences: Invalid value: [{\"apiVersion\":\"v1\",\"kind\":\"Pod\",\"name\":\"a\",\"uid\":\"u\",\"controller\":true},{\"apiVersion\":\"v1\",\"kind\":\"\",\"name\":\"b\",\"uid\":\"v\",\"controller\":true}]: Only one reference can have Controller set to true. Found \"true\" in references for Pod/a and /b"
- "metadata.finalizers[0]: Invalid value: \"mine\": name is neither a standard finalizer name nor is it fully qualified"
---
base: pod
merge: {spec: {containers: []}}
errors: ["spec.containers: Required value"]
---
base: pod
merge: {spec: {containers: [{name: c, image: a}, {name: c}, {name: C_, image: a}]}}
errors:
- "spec.containers[1].image: Required value"
- "spec.containers[1].name: Duplicate value: \"c\""
- "spec.containers[2].name: Invalid value: \"C_\": a lowercase RFC 1123 label must consist of lower case alphanumeric characters or '-', and must start and end with an alphanumeric character (e.g. 'my-name',  or '123-abc', regex used for validation is '[a-z0-9]([-a-z0-9]*[a-z0-9])?')"
---
base: pod
merge: {spec: {containers: [{name: c, image: a, ports: [{containerPort: 0}, {containerPort: 70000, protocol: HTTP}, {containerPort: 80, name: UP}, {containerPort: 81, name: a, hostPort: 81}, {containerPort: 82, name: a, hostPort: 81}]}]}}
errors:
- "spec.containers[0].ports[0].containerPort: Required value"
- "spec.containers[0].ports[1].containerPort: Invalid value: 70000: must be between 1 and 65535, inclusive"
- "spec.containers[0].ports[1].protocol: Unsupported value: \"HTTP\": supported values: \"SCTP\", \"TCP\", \"UDP\""
- "spec.containers[0].ports[2].name: Invalid value: \"UP\": must contain only alpha-numeric characters (a-z, 0-9), and hyphens (-)"
- "spec.containers[0].ports[2].name: Invalid value: \"UP\": must contain at least one letter (a-z)"
- "spec.containers[0].ports[4].name: Duplicate value: \"a\""
- "spec.containers[0].ports[4].hostPort: Duplicate value: \"TCP//81\""
---
base: pod
merge: {spec: {containers: [{name: c, image: a, imagePullPolicy: Sometimes, terminationMessagePolicy: Nowhere, volumeMounts: [{name: gone, mountPath: /a}, {name: gone, mountPath: /a, subPath: ../x}]}], restartPolicy: Maybe, dnsPolicy: None}}
errors:
- "spec.containers[0].terminationMessagePolicy: Unsupported value: \"Nowhere\": supported values: \"File\", \"FallbackToLogsOnError\""
- "spec.containers[0].volumeMounts[0].name: Not found: \"gone\""
- "spec.containers[0].volumeMounts[1].name: Not found: \"gone\""
- "spec.containers[0].volumeMounts[1].mountPath: Invalid value: \"/a\": must be unique"
- "spec.containers[0].volumeMounts.subPath: Invalid value: \"../x\": must not contain '..'"
- "spec.containers[0].imagePullPolicy: Unsupported value: \"Sometimes\": supported values: \"Always\", \"IfNotPresent\", \"Never\""
- "spec.restartPolicy: Unsupported value: \"Maybe\": supported values: \"Always\", \"OnFailure\", \"Never\""
- "spec.dnsConfig: Required value: must provide `dnsConfig` when `dnsPolicy` is None"
---
base: pod
merge: {spec: {containers: [{name: c, image: a, resources: {requests: {cpu: 2, memory: -1, apples: 1, example.com/gpu: 1}, limits: {cpu: 1, example.com/gpu: 500m}}}]}}
errors:
- "spec.containers[0].resources.limits[example.com/gpu]: Invalid value: \"500m\": must be an integer"
- "spec.containers[0].resources.requests[apples]: Invalid value: \"apples\": must be a standard resource type or fully qualified"
- "spec.containers[0].resources.requests[apples]: Invalid value: \"apples\": must be a standard resource for containers"
- "spec.containers[0].resources.requests: Invalid value: \"2\": must be less than or equal to cpu limit of 1"
- "spec.containers[0].resources.requests: Invalid value: \"1\": must be equal to example.com/gpu limit of 500m"
- "spec.containers[0].resources.requests[memory]: Invalid value: \"-1\": must be greater than or equal to 0"
---
base: pod
merge: {spec: {containers: [{name: c, image: a, env: [{name: "A=B"}, {value: x}, {name: C, valueFrom: {}}, {name: D, value: x, valueFrom: {fieldRef: {fieldPath: spec.foo}}}, {name: E, valueFrom: {configMapKeyRef: {name: "", key: a/b}}}, {name: F, valueFrom: {fieldRef: {fieldPath: "metadata.labels['a']"}}}], envFrom: [{}, {configMapRef: {name: UP}}]}]}}
errors:
- "spec.containers[0].env[0].name: Invalid value: \"A=B\": a valid environment variable name must consist only of printable ASCII characters other than '='"
- "spec.containers[0].env[1].name: Required value"
- "spec.containers[0].env[2].valueFrom: Invalid value: \"\": must specify one of: `fieldRef`, `resourceFieldRef`, `configMapKeyRef`, `secretKeyRef` or `fileKeyRef`"
- "spec.containers[0].env[3].valueFrom.fieldRef.fieldPath: Invalid value: \"spec.foo\": error converting fieldPath: field label not supported: spec.foo"
- "spec.containers[0].env[3].valueFrom: Invalid value: \"\": may not be specified when `value` is not empty"
- "spec.containers[0].env[4].valueFrom.configMapKeyRef.name: Invalid value: \"\": a lowercase RFC 1123 subdomain must consist of lower case alphanumeric characters, '-' or '.', and must start and end with an alphanumeric character (e.g. 'example.com', regex used for validation is '[a-z0-9]([-a-z0-9]*[a-z0-9])?(\\.[a-z0-9]([-a-z0-9]*[a-z0-9])?)*')"
- "spec.containers[0].env[4].valueFrom.configMapKeyRef.key: Invalid value: \"a/b\": a valid config key must consist of alphanumeric characters, '-', '_' or '.' (e.g. 'key.name',  or 'KEY_NAME',  or 'key-name', regex used for validation is '[-._a-zA-Z0-9]+')"
- "spec.containers[0].envFrom: Invalid value: \"\": must specify one of: `configMapRef` or `secretRef`"
- "spec.containers[0].envFrom[1].configMapRef.name: Invalid value: \"UP\": a lowercase RFC 1123 subdomain must consist of lower case alphanumeric characters, '-' or '.', and must start and end with an alphanumeric character (e.g. 'example.com', regex used for validation is '[a-z0-9]([-a-z0-9]*[a-z0-9])?(\\.[a-z0-9]([-a-z0-9]*[a-z0-9])?)*')"
---
base: pod
merge: {spec: {containers: [{name: c, image: a, livenessProbe: {}, readinessProbe: {httpGet: {port: 0, scheme: FTP}, exec: {command: [a]}, terminationGracePeriodSeconds: 5}, startupProbe: {exec: {}, successThreshold: 2, periodSeconds: -1}, lifecycle: {preStop: {sleep: {seconds: 60}}}}]}}
errors:
- "spec.containers[0].lifecycle.preStop.sleep: Invalid value: 60: must be non-negative and less than terminationGracePeriodSeconds (30)"
- "spec.containers[0].livenessProbe: Required value: must specify a handler type"
- "spec.containers[0].readinessProbe.httpGet: Forbidden: may not specify more than 1 handler type"
- "spec.containers[0].readinessProbe.terminationGracePeriodSeconds: Invalid value: 5: must not be set for readinessProbes"
- "spec.containers[0].startupProbe.exec.command: Required value"
- "spec.containers[0].startupProbe.periodSeconds: Invalid value: -1: must be greater than or equal to 0"
- "spec.containers[0].startupProbe.successThreshold: Invalid value: 2: must be 1"
---
base: pod
merge: {spec: {containers: [{name: c, image: a, livenessProbe: {httpGet: {port: 0, scheme: FTP, httpHeaders: [{name: "X Y", value: z}]}}, securityContext: {runAsUser: -1, privileged: true, allowPrivilegeEscalation: false}}], securityContext: {fsGroup: 5000000000}}}
errors:
- "spec.containers[0].securityContext.runAsUser: Invalid value: -1: must be between 0 and 2147483647, inclusive"
- "spec.containers[0].securityContext: Invalid value: {\"Capabilities\":null,\"Privileged\":true,\"SELinuxOptions\":null,\"WindowsOptions\":null,\"RunAsUser\":-1,\"RunAsGroup\":null,\"RunAsNonRoot\":null,\"ReadOnlyRootFilesystem\":null,\"AllowPrivilegeEscalation\":false,\"ProcMount\":null,\"SeccompProfile\":null,\"AppArmorProfile\":null}: cannot set `allowPrivilegeEscalation` to false and `privileged` to true"
- "spec.containers[0].livenessProbe.httpGet.port: Invalid value: 0: must be between 1 and 65535, inclusive"
- "spec.containers[0].livenessProbe.httpGet.scheme: Unsupported value: \"FTP\": supported values: \"HTTP\", \"HTTPS\""
- "spec.containers[0].livenessProbe.httpGet.httpHeaders: Invalid value: \"X Y\": a valid HTTP header must consist of alphanumeric characters or '-' (e.g. 'X-Header-Name', regex used for validation is '[-A-Za-z0-9]+')"
- "spec.securityContext.fsGroup: Invalid value: 5000000000: must be between 0 and 2147483647, inclusive"
---
base: pod
merge: {spec: {initContainers: [{name: c, image: a, livenessProbe: {exec: {command: [a]}}}, {name: s, image: a, restartPolicy: Always, livenessProbe: {exec: {command: [a]}}}], ephemeralContainers: [{name: c, image: a}], nodeName: "n", schedulingGates: [{name: x/y}, {name: x/y}]}}
errors:
- "spec.initContainers[0].name: Duplicate value: \"c\""
- "spec.initContainers[0].livenessProbe: Forbidden: may not be set for init containers without restartPolicy=Always"
- "spec.ephemeralContainers[0].name: Duplicate value: \"c\""
- "spec.schedulingGates[1]: Duplicate value: \"x/y\""
- "spec.ephemeralContainers: Forbidden: cannot be set on create"
- "spec.nodeName: Forbidden: cannot be set until all schedulingGates have been cleared"
---
base: pod
merge: {spec: {volumes: [{name: a, secret: {}}, {name: b, configMap: {name: c, defaultMode: 5000}, emptyDir: {}}, {name: c, hostPath: {path: /a/../b, type: Odd}}, {name: ok}, {name: ok, persistentVolumeClaim: {}}, {name: p, projected: {sources: [{serviceAccountToken: {expirationSeconds: 5}}]}}]}}
errors:
- "spec.volumes[0].secret.secretName: Required value"
- "spec.volumes[1].configMap: Forbidden: may not specify more than 1 volume type"
- "spec.volumes[2].hostPath.path: Invalid value: \"/a/../b\": must not contain '..'"
- "spec.volumes[2].hostPath.type: Unsupported value: \"Odd\": supported values: \"\", \"BlockDevice\", \"CharDevice\", \"Directory\", \"DirectoryOrCreate\", \"File\", \"FileOrCreate\", \"Socket\""
- "spec.volumes[4].persistentVolumeClaim.claimName: Required value"
- "spec.volumes[4].name: Duplicate value: \"ok\""
- "spec.volumes[5].projected.sources[0].serviceAccountToken.expirationSeconds: Invalid value: 5: may not specify a duration less than 10 minutes"
- "spec.volumes[5].projected.path: Required value"
- "spec.volumes[5].projected.sources[0].serviceAccountToken: Forbidden: must not be specified when serviceAccountName is not set"
---
base: pod
merge: {spec: {tolerations: [{operator: Equal}, {key: a, operator: Exists, value: x}, {key: a, operator: Sometimes, effect: NoWay}, {key: a, effect: NoSchedule, tolerationSeconds: 3}], nodeSelector: {"/": x}, activeDeadlineSeconds: 0, hostname: a.b, priorityClassName: A, preemptionPolicy: Sometimes}}
errors:
- "spec.nodeSelector: Invalid value: \"/\": prefix part must be non-empty"
- "spec.nodeSelector: Invalid value: \"/\": name part must be non-empty"
- "spec.nodeSelector: Invalid value: \"/\": name part must consist of alphanumeric characters, '-', '_' or '.', and must start and end with an alphanumeric character (e.g. 'MyName',  or 'my.name',  or '123-abc', regex used for validation is '([A-Za-z0-9][-A-Za-z0-9_.]*)?[A-Za-z0-9]')"
- "spec.tolerations[0].operator: Invalid value: \"Equal\": operator must be Exists when `key` is empty, which means \"match all values and all keys\""
- "spec.tolerations[1].operator: Invalid value: \"x\": value must be empty when `operator` is 'Exists'"
- "spec.tolerations[2].operator: Unsupported value: \"Sometimes\": supported values: \"Equal\", \"Exists\""
- "spec.tolerations[2].effect: Unsupported value: \"NoWay\": supported values: \"NoSchedule\", \"PreferNoSchedule\", \"NoExecute\""
- "spec.tolerations[3].effect: Invalid value: \"NoSchedule\": effect must be 'NoExecute' when `tolerationSeconds` is set"
- "spec.priorityClassName: Invalid value: \"A\": a lowercase RFC 1123 subdomain must consist of lower case alphanumeric characters, '-' or '.', and must start and end with an alphanumeric character (e.g. 'example.com', regex used for validation is '[a-z0-9]([-a-z0-9]*[a-z0-9])?(\\.[a-z0-9]([-a-z0-9]*[a-z0-9])?)*')"
- "spec.hostname: Invalid value: \"a.b\": must not contain dots"
- "spec.activeDeadlineSeconds: Invalid value: 0: must be between 1 and 2147483647, inclusive"
- "spec.preemptionPolicy: Unsupported value: \"Sometimes\": supported values: \"PreemptLowerPriority\", \"Never\""
---
base: pod
merge:
  spec:
    affinity:
      nodeAffinity:
        requiredDuringSchedulingIgnoredDuringExecution: {nodeSelectorTerms: [{matchExpressions: [{key: a, operator: In}, {key: a, operator: Exists, values: [x]}, {key: a, operator: Gt, values: []}, {key: a, operator: Like}], matchFields: [{key: spec.x, operator: In, values: [a]}]}]}
        preferredDuringSchedulingIgnoredDuringExecution: [{weight: 0, preference: {}}]
      podAntiAffinity:
        requiredDuringSchedulingIgnoredDuringExecution: [{topologyKey: zone, labelSelector: {matchExpressions: [{key: a, operator: Like}]}}]
    topologySpreadConstraints:
    - {maxSkew: 0, topologyKey: zone, whenUnsatisfiable: DoNotSchedule, labelSelector: {}}
    - {maxSkew: 1, topologyKey: zone, whenUnsatisfiable: DoNotSchedule, minDomains: 0}
    - {maxSkew: 1, topologyKey: "", whenUnsatisfiable: Perhaps}
errors:
- "spec.affinity.nodeAffinity.requiredDuringSchedulingIgnoredDuringExecution.nodeSelectorTerms[0].matchExpressions[0].values: Required value: must be specified when `operator` is 'In' or 'NotIn'"
- "spec.affinity.nodeAffinity.requiredDuringSchedulingIgnoredDuringExecution.nodeSelectorTerms[0].matchExpressions[1].values: Forbidden: may not be specified when `operator` is 'Exists' or 'DoesNotExist'"
- "spec.affinity.nodeAffinity.requiredDuringSchedulingIgnoredDuringExecution.nodeSelectorTerms[0].matchExpressions[2].values: Required value: must be specified single value when `operator` is 'Lt' or 'Gt'"
- "spec.affinity.nodeAffinity.requiredDuringSchedulingIgnoredDuringExecution.nodeSelectorTerms[0].matchExpressions[3].operator: Invalid value: \"Like\": not a valid selector operator"
- "spec.affinity.nodeAffinity.requiredDuringSchedulingIgnoredDuringExecution.nodeSelectorTerms[0].matchFields[0].key: Invalid value: \"spec.x\": not a valid field selector key"
- "spec.affinity.nodeAffinity.preferredDuringSchedulingIgnoredDuringExecution[0].weight: Invalid value: 0: must be in the range 1-100"
- "spec.affinity.podAntiAffinity.requiredDuringSchedulingIgnoredDuringExecution[0].labelSelector.matchExpressions[0].operator: Invalid value: \"Like\": not a valid selector operator"
- "spec.topologySpreadConstraints[0].maxSkew: Invalid value: 0: must be greater than zero"
- "spec.topologySpreadConstraints[0].{topologyKey, whenUnsatisfiable}: Duplicate value: \"{zone, DoNotSchedule}\""
- "spec.topologySpreadConstraints[1].minDomains: Invalid value: 0: must be greater than zero"
- "spec.topologySpreadConstraints[2].topologyKey: Required value: can not be empty"
- "spec.topologySpreadConstraints[2].whenUnsatisfiable: Unsupported value: \"Perhaps\": supported values: \"DoNotSchedule\", \"ScheduleAnyway\""
---
base: pod
merge: {spec: {hostNetwork: true, containers: [{name: c, image: a, ports: [{containerPort: 80, hostPort: 81}]}], hostAliases: [{ip: nowhere, hostnames: [A]}], dnsConfig: {nameservers: [a]}}}
errors:
- "spec.containers[0].ports[0].hostPort: Invalid value: 81: must match `containerPort` when `hostNetwork` is true"
- "spec.dnsConfig.nameservers[0]: Invalid value: \"a\": must be a valid IP address, (e.g. 10.9.8.7 or 2001:db8::ffff)"
- "spec.hostAliases[0].ip: Invalid value: \"nowhere\": must be a valid IP address, (e.g. 10.9.8.7 or 2001:db8::ffff)"
- "spec.hostAliases[0].hostnames[0]: Invalid value: \"A\": a lowercase RFC 1123 subdomain must consist of lower case alphanumeric characters, '-' or '.', and must start and end with an alphanumeric character (e.g. 'example.com', regex used for validation is '[a-z0-9]([-a-z0-9]*[a-z0-9])?(\\.[a-z0-9]([-a-z0-9]*[a-z0-9])?)*')"
---
base: deployment
merge: {spec: {replicas: -1, minReadySeconds: 700, selector: {matchLabels: {app: other}}, strategy: {rollingUpdate: {maxSurge: 0, maxUnavailable: 0%}}}}
errors:
- "spec.replicas: Invalid value: -1: must be greater than or equal to 0"
- "spec.template.metadata.labels: Invalid value: {\"app\":\"web\"}: `selector` does not match template `labels`"
- "spec.strategy.rollingUpdate.maxUnavailable: Invalid value: \"0%\": may not be 0 when `maxSurge` is 0"
- "spec.progressDeadlineSeconds: Invalid value: 600: must be greater than minReadySeconds"
---
base: deployment
merge: {spec: {selector: null, strategy: {type: Recreate, rollingUpdate: {}}, template: {spec: {restartPolicy: Never, activeDeadlineSeconds: 5}}}}
errors:
- "spec.selector: Required value"
- "spec.template.metadata.labels: Invalid value: {\"app\":\"web\"}: `selector` does not match template `labels`"
- "spec.template.spec.restartPolicy: Unsupported value: \"Never\": supported values: \"Always\""
- "spec.template.spec.activeDeadlineSeconds: Forbidden: activeDeadlineSeconds in ReplicaSet is not Supported"
- "spec.strategy.rollingUpdate: Forbidden: may not be specified when strategy `type` is 'Recreate'"
---
base: deployment
merge: {spec: {selector: {matchLabels: null}, strategy: {type: Sideways}}}
errors:
- "spec.selector: Invalid value: {}: empty selector is invalid for deployment"
- "spec.strategy: Unsupported value: {\"Type\":\"Sideways\",\"RollingUpdate\":null}: supported values: \"Recreate\", \"RollingUpdate\""
---
base: deployment
merge: {spec: {strategy: {rollingUpdate: {maxUnavailable: 150%, maxSurge: lots}}}}
errors:
- "spec.strategy.rollingUpdate.maxSurge: Invalid value: \"lots\": a valid percent string must be a numeric string followed by an ending '%' (e.g. '1%',  or '93%', regex used for validation is '[0-9]+%')"
- "spec.strategy.rollingUpdate.maxUnavailable: Invalid value: \"150%\": must not be greater than 100%"
---
base: replicaset
merge: {spec: {selector: {matchExpressions: [{key: app, operator: NotIn, values: [web]}], matchLabels: null}}}
errors: ["spec.template.metadata.labels: Invalid value: {\"app\":\"web\"}: `selector` does not match template `labels`"]
---
base: daemonset
merge: {spec: {updateStrategy: {rollingUpdate: {maxSurge: 1, maxUnavailable: 1}}, template: {metadata: {labels: {app: x}}}}}
errors:
- "spec.template.metadata.labels: Invalid value: {\"app\":\"x\"}: `selector` does not match template `labels`"
- "spec.updateStrategy.rollingUpdate.maxSurge: Invalid value: 1: may not be set when maxUnavailable is non-zero"
---
base: daemonset
merge: {spec: {updateStrategy: {rollingUpdate: {maxUnavailable: 0}}}}
errors: ["spec.updateStrategy.rollingUpdate.maxUnavailable: Required value: cannot be 0 when maxSurge is 0"]
---
base: job
merge: {spec: {parallelism: -1, completionMode: Indexed, completions: null, template: {spec: {restartPolicy: Always}}}}
errors:
- "spec.parallelism: Invalid value: -1: must be greater than or equal to 0"
- "spec.completions: Required value: when completion mode is Indexed"
- "spec.template.spec.restartPolicy: Required value: valid values: \"OnFailure\", \"Never\""
---
base: job
merge: {spec: {template: {metadata: {labels: {job-name: other}}}, backoffLimitPerIndex: 1, selector: {matchLabels: {x: "y"}}}}
errors:
- "spec.template.metadata.labels[job-name]: Invalid value: {\"batch.kubernetes.io/controller-uid\":\"u1\",\"batch.kubernetes.io/job-name\":\"j\",\"controller-uid\":\"u1\",\"job-name\":\"other\"}: must be 'j'"
- "spec.selector: Invalid value: {\"matchLabels\":{\"batch.kubernetes.io/controller-uid\":\"u1\",\"x\":\"y\"}}: `selector` not auto-generated"
- "spec.backoffLimitPerIndex: Invalid value: 1: requires indexed completion mode"
- "spec.template.metadata.labels: Invalid value: {\"batch.kubernetes.io/controller-uid\":\"u1\",\"batch.kubernetes.io/job-name\":\"j\",\"controller-uid\":\"u1\",\"job-name\":\"other\"}: `selector` does not match template `labels`"
---
base: service
merge: {spec: {ports: []}}
errors: ["spec.ports: Required value"]
---
base: service
merge: {spec: {type: Magic, sessionAffinity: Sticky, ports: [{port: 0, name: a}, {port: 80, protocol: ICMP}, {port: 81, name: a, nodePort: 3, targetPort: -5}]}}
errors:
- "spec.ports[0].port: Invalid value: 0: must be between 1 and 65535, inclusive"
- "spec.ports[0].targetPort: Invalid value: 0: must be between 1 and 65535, inclusive"
- "spec.ports[1].name: Required value"
- "spec.ports[1].protocol: Unsupported value: \"ICMP\": supported values: \"SCTP\", \"TCP\", \"UDP\""
- "spec.ports[2].name: Duplicate value: \"a\""
- "spec.ports[2].targetPort: Invalid value: -5: must be between 1 and 65535, inclusive"
- "spec.sessionAffinity: Unsupported value: \"Sticky\": supported values: \"ClientIP\", \"None\""
- "spec.type: Unsupported value: \"Magic\": supported values: \"ClusterIP\", \"ExternalName\", \"LoadBalancer\", \"NodePort\""
---
base: service
merge: {spec: {type: ExternalName, externalName: null, clusterIP: null}}
errors:
- "spec.clusterIPs: Forbidden: may not be set for ExternalName services"
- "spec.externalName: Required value"
---
base: service
merge: {spec: {type: NodePort, clusterIP: None, clusterIPs: [None]}}
errors: ["spec.clusterIPs[0]: Invalid value: \"None\": may not be set to 'None' for NodePort services"]
---
base: service
merge: {spec: {clusterIP: 10.0.0.2, externalIPs: [127.0.0.1], ports: [{port: 80, nodePort: 30000, name: a}, {port: 80, name: b}], ipFamilies: [IPv6]}}
errors:
- "spec.clusterIPs: Invalid value: [\"10.0.0.1\"]: first value must match `clusterIP`"
- "spec.clusterIPs[0]: Invalid value: \"10.0.0.1\": expected an IPv6 value as indicated by `ipFamilies[0]`"
- "spec.externalIPs[0]: Invalid value: \"127.0.0.1\": may not be in the loopback range (127.0.0.0/8, ::1/128)"
- "spec.ports[0].nodePort: Forbidden: may not be used when `type` is 'ClusterIP'"
- "spec.ports[1]: Duplicate value: {\"Name\":\"\",\"Protocol\":\"TCP\",\"AppProtocol\":null,\"Port\":80,\"TargetPort\":0,\"NodePort\":0}"
---
base: secret
merge: {data: {"a/b": AA==}, type: kubernetes.io/tls}
errors:
- "data[a/b]: Invalid value: \"a/b\": a valid config key must consist of alphanumeric characters, '-', '_' or '.' (e.g. 'key.name',  or 'KEY_NAME',  or 'key-name', regex used for validation is '[-._a-zA-Z0-9]+')"
- "data[tls.crt]: Required value"
- "data[tls.key]: Required value"
---
base: secret
merge: {type: kubernetes.io/dockerconfigjson, data: {.dockerconfigjson: AA==}}
errors: ["data[.dockerconfigjson]: Invalid value: \"<secret contents redacted>\": invalid character '\\x00' looking for beginning of value"]
---
base: configmap
merge: {data: {"..": x}, binaryData: {a: AA==}}
errors:
- "data[..]: Invalid value: \"..\": must not be '..'"
- "data[a]: Invalid value: \"a\": duplicate of key present in binaryData"
---
base: node
merge: {spec: {taints: [{key: a, effect: NoSchedule}, {key: a, effect: NoSchedule}, {key: "", effect: ""}], podCIDR: x}, status: {capacity: {cpu: -1, example.com/gpu: 1500m}}}
errors:
- "metadata.taints[1]: Duplicate value: {\"Key\":\"a\",\"Value\":\"\",\"Effect\":\"NoSchedule\",\"TimeAdded\":null}: taints must be unique by key and effect pair"
- "metadata.taints[2].key: Invalid value: \"\": name part must be non-empty"
- "metadata.taints[2].key: Invalid value: \"\": name part must consist of alphanumeric characters, '-', '_' or '.', and must start and end with an alphanumeric character (e.g. 'MyName',  or 'my.name',  or '123-abc', regex used for validation is '([A-Za-z0-9][-A-Za-z0-9_.]*)?[A-Za-z0-9]')"
- "metadata.taints[2].effect: Required value"
- "status.capacity.cpu: Invalid value: \"-1\": must be greater than or equal to 0"
- "status.capacity.example.com/gpu: Invalid value: \"1500m\": must be an integer"
- "status.allocatable.cpu: Invalid value: \"-1\": must be greater than or equal to 0"
- "status.allocatable.example.com/gpu: Invalid value: \"1500m\": must be an integer"
- "spec.podCIDRs[0]: Invalid value: \"x\": must be a valid CIDR value, (e.g. 10.9.8.0/24 or 2001:db8::/64)"
---
base: namespace
merge: {metadata: {name: a.b}}
errors:
- "metadata.name: Invalid value: \"a.b\": must not contain dots"
---
base: lease
merge: {spec: {leaseDurationSeconds: 0, leaseTransitions: -1}}
errors:
- "spec.leaseDurationSeconds: Invalid value: 0: must be greater than 0"
- "spec.leaseTransitions: Invalid value: -1: must be greater than or equal to 0"
---
base: event
merge: {involvedObject: {namespace: other}}
errors: ["involvedObject.namespace: Invalid value: \"other\": does not match event.namespace"]
---
base: event
merge: {eventTime: "2026-01-01T00:00:00Z", reportingComponent: x, reason: r, action: a}
errors: ["reportingInstance: Required value"]
---
base: endpointslice
merge: {addressType: IPX, ports: [{name: a}, {name: a, protocol: X}], endpoints: [{}]}
errors:
- "addressType: Unsupported value: \"IPX\": supported values: \"FQDN\", \"IPv4\", \"IPv6\""
- "ports[1].name: Duplicate value: \"a\""
- "ports[1].protocol: Unsupported value: \"X\": supported values: \"SCTP\", \"TCP\", \"UDP\""
- "endpoints[0].addresses: Required value: must contain at least 1 address"
---
base: endpointslice
merge: {endpoints: [{addresses: ["2001:db8::1", x, 169.254.0.1]}]}
errors:
- "endpoints[0].addresses: Invalid value: \"2001:db8::1\": must be an IPv4 address"
- "endpoints[0].addresses[1]: Invalid value: \"x\": must be a valid IP address, (e.g. 10.9.8.7 or 2001:db8::ffff)"
- "endpoints[0].addresses[2]: Invalid value: \"169.254.0.1\": may not be in the link-local range (169.254.0.0/16, fe80::/10)"
---
base: endpoints
merge: {subsets: [{ports: [{port: 0}]}]}
errors:
- "subsets[0]: Required value: must specify `addresses` or `notReadyAddresses`"
- "subsets[0].ports[0].port: Invalid value: 0: must be between 1 and 65535, inclusive"
---
base: controllerrevision
merge: {data: null, revision: -1}
errors:
- "revision: Invalid value: -1: must be greater than or equal to 0"
- "data: Required value: data is mandatory"
---
base: binding
merge: {target: {kind: Pod, name: null}}
errors:
- "target.kind: Unsupported value: \"Pod\": supported values: \"Node\", \"<empty>\""
- "target.name: Required value"
---
base: apiservice
merge: {metadata: {name: v2.example.com}, spec: {groupPriorityMinimum: 0, versionPriority: 2000, insecureSkipTLSVerify: true, caBundle: YWE=, service: {name: "", port: 70000}}}
errors:
- "metadata.name: Invalid value: \"v2.example.com\": must be `spec.version+\".\"+spec.group`: \"v1.example.com\""
- "spec.groupPriorityMinimum: Invalid value: 0: must be positive and less than 20000"
- "spec.versionPriority: Invalid value: 2000: must be positive and less than 1000"
- "spec.service.name: Required value"
- "spec.service.port: Invalid value: 70000: port is not valid: must be between 1 and 65535, inclusive"
- "spec.insecureSkipTLSVerify: Invalid value: true: may not be true if caBundle is present"
---
base: apiservice
merge: {metadata: {name: "1."}, spec: {group: null, version: "1", service: null, insecureSkipTLSVerify: true}}
errors:
- "spec.group: Required value: only v1 may have an empty group and it better be legacy kube"
- "spec.version: Invalid value: \"1\": a DNS-1035 label must consist of lower case alphanumeric characters or '-', start with an alphabetic character, and end with an alphanumeric character (e.g. 'my-name',  or 'abc-123', regex used for validation is '[a-z]([-a-z0-9]*[a-z0-9])?')"
- "spec.insecureSkipTLSVerify: Invalid value: true: local APIServices may not have insecureSkipTLSVerify"
---
base: pod
merge: {spec: {hostNetwork: true, hostIPC: true, securityContext: {sysctls: [{name: foo-, value: a}, {name: kernel.shmmax, value: a}, {name: safe-and_unsafe, value: a}, {name: bar.., value: a}, {name: net/ipv4/tcp_x, value: a}, {name: safe-and_unsafe, value: a}]}}}
errors:
- "spec.securityContext.sysctls[0].name: Invalid value: \"foo-\": must have at most 253 characters and match regex ^([a-z0-9]([-_a-z0-9]*[a-z0-9])?[\\./])*[a-z0-9]([-_a-z0-9]*[a-z0-9])?$"
- "spec.securityContext.sysctls[1].name: Invalid value: \"kernel.shmmax\": may not be specified when 'hostIPC' is true"
- "spec.securityContext.sysctls[3].name: Invalid value: \"bar..\": must have at most 253 characters and match regex ^([a-z0-9]([-_a-z0-9]*[a-z0-9])?[\\./])*[a-z0-9]([-_a-z0-9]*[a-z0-9])?$"
- "spec.securityContext.sysctls[4].name: Invalid value: \"net/ipv4/tcp_x\": may not be specified when 'hostNetwork' is true"
- "spec.securityContext.sysctls[5].name: Duplicate value: \"safe-and_unsafe\""
---
base: ipaddress
merge: {metadata: {name: "fe80::0042"}}
errors: ["metadata.name: Invalid value: \"fe80::0042\": must be in canonical form (\"fe80::42\")"]
---
base: ipaddress
merge: {metadata: {name: 010.0.0.1}}
errors: ["metadata.name: Invalid value: \"010.0.0.1\": must not have leading 0s"]
---
base: clusterrolebinding
merge: {subjects: [{kind: ServiceAccount, name: app}]}
errors: ["subjects[0].namespace: Required value"]
