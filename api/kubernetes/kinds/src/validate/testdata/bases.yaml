pod:
  apiVersion: v1
  kind: Pod
  metadata: {name: web, namespace: default}
  spec:
    containers: [{name: c, image: "nginx:1"}]
deployment:
  apiVersion: apps/v1
  kind: Deployment
  metadata: {name: web, namespace: default}
  spec:
    selector: {matchLabels: {app: web}}
    template: {metadata: {labels: {app: web}}, spec: {containers: [{name: c, image: "nginx:1"}]}}
replicaset:
  apiVersion: apps/v1
  kind: ReplicaSet
  metadata: {name: web, namespace: default}
  spec:
    selector: {matchLabels: {app: web}}
    template: {metadata: {labels: {app: web}}, spec: {containers: [{name: c, image: "nginx:1"}]}}
daemonset:
  apiVersion: apps/v1
  kind: DaemonSet
  metadata: {name: d, namespace: default}
  spec:
    selector: {matchLabels: {app: d}}
    template: {metadata: {labels: {app: d}}, spec: {containers: [{name: c, image: "nginx:1"}]}}
job:
  apiVersion: batch/v1
  kind: Job
  metadata: {name: j, namespace: default, uid: u1}
  spec:
    template: {spec: {restartPolicy: Never, containers: [{name: c, image: busybox}]}}
service:
  apiVersion: v1
  kind: Service
  metadata: {name: web, namespace: default}
  spec: {clusterIP: 10.0.0.1, clusterIPs: [10.0.0.1], ports: [{port: 80}], selector: {app: web}}
secret:
  apiVersion: v1
  kind: Secret
  metadata: {name: s, namespace: default}
  data: {a: AA==}
configmap:
  apiVersion: v1
  kind: ConfigMap
  metadata: {name: c, namespace: default}
  data: {a: "1"}
node:
  apiVersion: v1
  kind: Node
  metadata: {name: n1}
  spec: {podCIDR: 10.0.0.0/24, providerID: "sim://1"}
namespace:
  apiVersion: v1
  kind: Namespace
  metadata: {name: "n"}
lease:
  apiVersion: coordination.k8s.io/v1
  kind: Lease
  metadata: {name: l, namespace: default}
event:
  apiVersion: v1
  kind: Event
  metadata: {name: e, namespace: default}
  involvedObject: {kind: Pod, name: p, namespace: default}
endpointslice:
  apiVersion: discovery.k8s.io/v1
  kind: EndpointSlice
  metadata: {name: e, namespace: default}
  addressType: IPv4
  endpoints: [{addresses: [10.0.0.1]}]
endpoints:
  apiVersion: v1
  kind: Endpoints
  metadata: {name: e, namespace: default}
  subsets: [{addresses: [{ip: 10.0.0.1}], ports: [{port: 80}]}]
controllerrevision:
  apiVersion: apps/v1
  kind: ControllerRevision
  metadata: {name: r, namespace: default}
  data: {a: 1}
  revision: 1
binding:
  apiVersion: v1
  kind: Binding
  metadata: {name: web, namespace: default}
  target: {kind: Node, name: n1}
serviceaccount:
  apiVersion: v1
  kind: ServiceAccount
  metadata: {name: a, namespace: default}
apiservice:
  apiVersion: apiregistration.k8s.io/v1
  kind: APIService
  metadata: {name: v1.example.com}
  spec: {group: example.com, version: v1, groupPriorityMinimum: 1, versionPriority: 1, service: {name: a, namespace: b}}
ipaddress:
  apiVersion: networking.k8s.io/v1
  kind: IPAddress
  metadata: {name: "fe80::42"}
  spec: {parentRef: {resource: services, name: a, namespace: b}}
rolebinding:
  apiVersion: rbac.authorization.k8s.io/v1
  kind: RoleBinding
  metadata: {name: readers, namespace: default}
  roleRef: {apiGroup: rbac.authorization.k8s.io, kind: Role, name: reader}
  subjects: [{kind: ServiceAccount, name: app}]
clusterrolebinding:
  apiVersion: rbac.authorization.k8s.io/v1
  kind: ClusterRoleBinding
  metadata: {name: readers}
  roleRef: {apiGroup: rbac.authorization.k8s.io, kind: ClusterRole, name: reader}
  subjects: [{kind: ServiceAccount, name: app, namespace: default}]
