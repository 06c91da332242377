# Scenarios of names.rs. A step creates objects, or runs kubectl until its output matches a pattern.
#
# $SEGMENT is "plain" followed by the syntax of URLs and selectors. $SUBDOMAIN, $VALUE and $LABEL are the longest DNS
# subdomain, label value and DNS label. The namespaces have the names of a subresource and of verbs.

# The kinds whose names only have to be path segments.
segments:
- create:
  - {apiVersion: v1, kind: Namespace, metadata: {name: status}}
  - {apiVersion: rbac.authorization.k8s.io/v1, kind: ClusterRole, metadata: {name: plain, labels: {part: a}},
     rules: [{apiGroups: [""], resources: [pods], verbs: [get]}]}
  - {apiVersion: rbac.authorization.k8s.io/v1, kind: ClusterRole, metadata: {name: $SEGMENT},
     aggregationRule: {clusterRoleSelectors: [{matchLabels: {part: a}}]}}
  - {apiVersion: policy/v1, kind: PodDisruptionBudget, metadata: {name: $SEGMENT, namespace: status},
     spec: {minAvailable: 1, selector: {}}}
  - {apiVersion: certificates.k8s.io/v1, kind: CertificateSigningRequest, metadata: {name: $SEGMENT},
     spec: {request: $REQUEST, signerName: kubernetes.io/kube-apiserver-client, usages: [client auth]}}
  - {apiVersion: rbac.authorization.k8s.io/v1, kind: Role, metadata: {name: plain, namespace: status}}
  - apiVersion: rbac.authorization.k8s.io/v1
    kind: Role
    metadata: &dependent
      name: $SEGMENT
      namespace: status
      ownerReferences: [{apiVersion: rbac.authorization.k8s.io/v1, kind: ClusterRole, name: gone-$SEGMENT, uid: "1"}]
  - {apiVersion: rbac.authorization.k8s.io/v1, kind: RoleBinding, metadata: *dependent,
     roleRef: {kind: Role, name: $SEGMENT}}
  - {apiVersion: v1, kind: Event, metadata: {name: $SEGMENT, namespace: status}, involvedObject: {namespace: status}}
- {run: [get, clusterrole, $SEGMENT, "-ojsonpath={.rules}"], until: pods}
- {run: [get, -nstatus, pdb, $SEGMENT, "-ojsonpath={.status.observedGeneration}"], until: "1"}
- {run: [certificate, approve, $SEGMENT]}
- {run: [get, csr], until: Issued}
- {run: [get, -nstatus, "roles,rolebindings", "-ojsonpath={..metadata.name}"], until: ^plain$}
- {run: [delete, clusterrole, $SEGMENT, --cascade=foreground, --wait=false]}
- {run: [delete, csr, $SEGMENT, --cascade=orphan, --wait=false]}
- {run: [get, "clusterrole,csr", $SEGMENT, --ignore-not-found], until: ^$}
- {run: [get, clusterrole, plain]}
- {run: [delete, namespace, status, --timeout=60s]}

# References are not validated as names.
references:
- {run: [create, deployment, plain, --image=nginx]}
- {run: [get, serviceaccount, default]}
- create:
  - {apiVersion: v1, kind: ConfigMap, metadata: {name: kept, labels: {test: a},
     ownerReferences: [{apiVersion: apps/v1, kind: Deployment, name: plain/scale, uid: "1"}]}}
  - {apiVersion: autoscaling/v2, kind: HorizontalPodAutoscaler, metadata: {name: query},
     spec: {maxReplicas: 3, scaleTargetRef: {apiVersion: apps/v1, kind: Deployment, name: "plain?"}}}
  - {apiVersion: v1, kind: ConfigMap, metadata: {name: collected, labels: {test: a},
     ownerReferences: [{apiVersion: apps/v1, kind: Deployment, name: $SEGMENT, uid: "2"}]}}
- {run: [get, hpa, query, "-ojsonpath={.status.conditions[*].message}"], until: '"plain\?" not found'}
- {run: [get, configmaps, -ltest, "-ojsonpath={.items[*].metadata.name}"], until: ^kept$}

workloads:
- create:
  - {apiVersion: v1, kind: Namespace, metadata: {name: watch}}
  - apiVersion: apps/v1
    kind: Deployment
    metadata: &long {name: $SUBDOMAIN, namespace: watch}
    spec: &workload
      selector: {matchLabels: {app: $VALUE}}
      template: &template
        metadata: {labels: {app: $VALUE}}
        spec: {terminationGracePeriodSeconds: 0, containers: [{name: $LABEL, image: nginx}]}
  - {apiVersion: apps/v1, kind: DaemonSet, metadata: *long, spec: *workload}
  - {apiVersion: v1, kind: ReplicationController, metadata: *long, spec: {template: *template}}
  # The name of a revision must fit into a label.
  - {apiVersion: apps/v1, kind: StatefulSet, spec: *workload,
     metadata: {name: 0--xxxxxxxxxxxxxxxxxxxxxxxxxxxxxxxxxxxxxxxxxxxxxxx-0, namespace: watch}}
  - apiVersion: batch/v1
    kind: Job
    metadata: {name: $VALUE, namespace: watch}
    spec: &job
      template: {spec: {restartPolicy: Never, containers: [{name: main, image: busybox, command: ["true"]}]}}
  - {apiVersion: batch/v1, kind: CronJob, spec: {schedule: "@every 1s", concurrencyPolicy: Forbid,
     jobTemplate: {spec: *job}}, metadata: {name: 0.status.xxxxxxxxxxxxxxxxxxxxxxxxxxxxxxxxxxxxxxxxxxx, namespace: watch}}
  - {apiVersion: autoscaling/v2, kind: HorizontalPodAutoscaler, metadata: *long,
     spec: {minReplicas: 2, maxReplicas: 2, scaleTargetRef: {apiVersion: apps/v1, kind: Deployment, name: $SUBDOMAIN}}}
  - {apiVersion: v1, kind: Service, metadata: {name: $LABEL, namespace: watch},
     spec: {selector: {app: $VALUE}, ports: [{port: 80}]}}
- {run: [get, -nwatch, "deploy,rc,sts,ds", "-ojsonpath={..readyReplicas} {..numberReady}"], until: ^2 1 1 1$}
- {run: [get, -nwatch, "endpoints,endpointslices", "-ojsonpath={..targetRef.kind}"], until: "(Pod ?){10}"}
- {run: [logs, -nwatch, deployment/$SUBDOMAIN]}
- {run: [get, -nwatch, cronjobs, "-ojsonpath={..status.lastScheduleTime}"], until: Z}
- {run: [get, -nwatch, job, $VALUE], until: Complete}
- {run: [patch, -nwatch, job, $VALUE, -p, '{"spec":{"ttlSecondsAfterFinished":0}}']}
- {run: [get, -nwatch, job, $VALUE, --ignore-not-found], until: ^$}
- {run: [delete, namespace, watch, --timeout=60s]}

infrastructure:
- {run: [create, namespace, proxy]}
- {run: [get, -nproxy, serviceaccount/default, configmap/kube-root-ca.crt]}
- create:
  - {apiVersion: v1, kind: ServiceAccount, metadata: &namespaced {name: $SUBDOMAIN, namespace: proxy}}
  - {apiVersion: v1, kind: Secret, type: kubernetes.io/service-account-token,
     metadata: {name: $SUBDOMAIN, namespace: proxy, annotations: {kubernetes.io/service-account.name: $SUBDOMAIN}}}
  - {apiVersion: v1, kind: ResourceQuota, metadata: *namespaced, spec: {hard: {secrets: 5}}}
  - {apiVersion: v1, kind: Node, metadata: &global {name: $SUBDOMAIN}, spec: {unschedulable: true}}
  - {apiVersion: v1, kind: PersistentVolume, metadata: *global, spec: {capacity: {storage: 1Gi},
     accessModes: [ReadWriteOnce], storageClassName: $SUBDOMAIN, csi: {driver: $VALUE, volumeHandle: $SEGMENT}}}
  - {apiVersion: v1, kind: PersistentVolumeClaim, metadata: *namespaced,
     spec: &claim {accessModes: [ReadWriteOnce], storageClassName: $SUBDOMAIN, resources: {requests: {storage: 1Gi}}}}
  - {apiVersion: storage.k8s.io/v1, kind: VolumeAttributesClass, metadata: *global, driverName: a, parameters: {a: b}}
  - {apiVersion: resource.k8s.io/v1, kind: ResourceClaimTemplate, metadata: *namespaced,
     spec: {spec: {devices: {requests: [{name: $LABEL, exactly: {deviceClassName: $SUBDOMAIN}}]}}}}
  - {apiVersion: resource.k8s.io/v1, kind: DeviceTaintRule, metadata: *global,
     spec: {deviceSelector: {}, taint: {key: a, effect: NoExecute}}}
  - {apiVersion: v1, kind: Pod, metadata: *namespaced, spec: {containers: &containers [{name: main, image: nginx}],
     resourceClaims: [{name: $LABEL, resourceClaimTemplateName: $SUBDOMAIN}]}}
  - {apiVersion: v1, kind: Service, metadata: {name: $LABEL, namespace: proxy}, spec: {ports: [{port: 80}]}}
  - {apiVersion: v1, kind: Endpoints, metadata: {name: $LABEL, namespace: proxy},
     subsets: [{addresses: [{ip: 192.0.2.1}], ports: [{port: 80}]}]}
  - {apiVersion: networking.k8s.io/v1, kind: ServiceCIDR, metadata: *global, spec: {cidrs: [10.200.0.0/24]}}
  - {apiVersion: admissionregistration.k8s.io/v1, kind: ValidatingAdmissionPolicy, metadata: *global,
     spec: {validations: [{expression: "true"}], matchConstraints: {resourceRules: [
       {apiGroups: [""], apiVersions: [v1], operations: [CREATE], resources: [pods]}]}}}
  - {apiVersion: storagemigration.k8s.io/v1, kind: StorageVersionMigration, metadata: *global,
     spec: {resource: {group: "", resource: secrets}}}
- {run: [get, -nproxy, "secrets,quota", "-ojsonpath={..data.namespace} {..used.secrets}"], until: ^cHJveHk= 1$}
- {run: [get, node, $SUBDOMAIN, -oyaml], until: "(?s)podCIDR.*node.kubernetes.io/unschedulable"}
- {run: [get, -nproxy, "pvc,resourceclaims,endpointslices"], until: "(?s)Bound.*pending.*192.0.2.1"}
- {run: [get, "servicecidr,devicetaintrule,validatingadmissionpolicy,storageversionmigration", $SUBDOMAIN,
         "-ojsonpath={.items[*].status}"], until: Ready.*EvictionInProgress.*typeChecking.*Succeeded}
- create:
  - {apiVersion: v1, kind: Pod, metadata: {name: $VALUE, namespace: proxy}, spec: {containers: *containers,
     volumes: [{name: $LABEL, ephemeral: {volumeClaimTemplate: {spec: *claim}}}]}}
  - {apiVersion: v1, kind: Pod, metadata: {name: evicted.$VALUE, namespace: proxy},
     spec: {containers: *containers, nodeName: $SUBDOMAIN, terminationGracePeriodSeconds: 0}}
- {run: [get, -nproxy, pvc, $VALUE-$LABEL]}
- {run: [taint, node, $SUBDOMAIN, "a:NoExecute"]}
- {run: [get, -nproxy, pod, evicted.$VALUE, --ignore-not-found], until: ^$}
- {run: [delete, namespace/proxy, pv/$SUBDOMAIN, volumeattributesclass/$SUBDOMAIN, --timeout=60s]}

# The attach and detach controller, and the token cleaner.
housekeeping:
- {run: [get, serviceaccount, default]}
- create:
  - {apiVersion: v1, kind: Node, metadata: {name: $SUBDOMAIN,
     annotations: {volumes.kubernetes.io/controller-managed-attach-detach: "true"}}}
  - {apiVersion: v1, kind: Secret, metadata: {name: $SUBDOMAIN, namespace: kube-system},
     type: bootstrap.kubernetes.io/token, stringData: {expiration: "2001-01-01T00:00:00Z"}}
  - {apiVersion: v1, kind: PersistentVolume, metadata: {name: $SUBDOMAIN},
     spec: {accessModes: [ReadWriteOnce], capacity: {storage: 1Gi}, csi: {driver: example.com, volumeHandle: $SEGMENT}}}
  - {apiVersion: v1, kind: PersistentVolumeClaim, metadata: {name: $SUBDOMAIN},
     spec: {accessModes: [ReadWriteOnce], resources: {requests: {storage: 1Gi}}, storageClassName: "",
            volumeName: $SUBDOMAIN}}
  - {apiVersion: v1, kind: Pod, metadata: {name: $SUBDOMAIN},
     spec: {nodeName: $SUBDOMAIN, containers: [{name: a, image: nginx}],
            volumes: [{name: a, persistentVolumeClaim: {claimName: $SUBDOMAIN}}]}}
- {run: [get, pvc, $SUBDOMAIN, "-ojsonpath={.status.phase}"], until: Bound}
- {run: [get, volumeattachments, "-ojsonpath={..spec.nodeName}"], until: $SUBDOMAIN}
- {run: [delete, pod, $SUBDOMAIN, --force]}
- {run: [get, volumeattachments, "-ojsonpath={..spec.nodeName}"], until: ^$}
- {run: [get, -nkube-system, secret, $SUBDOMAIN, --ignore-not-found], until: ^$}
