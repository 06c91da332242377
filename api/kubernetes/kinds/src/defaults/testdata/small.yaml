apiVersion: v1
kind: Secret
metadata: {name: s}
stringData: {user: admin}
data: {user: eA==, password: eA==}
---
apiVersion: v1
kind: Secret
metadata: {name: s}
type: Opaque
data: {user: YWRtaW4=, password: eA==}
---
apiVersion: v1
kind: ConfigMap
metadata: {name: c}
data: {}
---
apiVersion: v1
kind: ConfigMap
metadata: {name: c}
---
apiVersion: v1
kind: Namespace
metadata: {name: "n"}
---
apiVersion: v1
kind: Namespace
metadata: {name: "n", labels: {kubernetes.io/metadata.name: "n"}}
spec: {}
status: {phase: Active}
---
apiVersion: v1
kind: Endpoints
metadata: {name: e}
subsets: [{addresses: [{ip: 192.0.2.1}], ports: [{port: 80}]}]
---
apiVersion: v1
kind: Endpoints
metadata: {name: e}
subsets: [{addresses: [{ip: 192.0.2.1}], ports: [{port: 80, protocol: TCP}]}]
---
apiVersion: discovery.k8s.io/v1
kind: EndpointSlice
metadata: {name: e}
addressType: IPv4
endpoints: [{addresses: [192.0.2.1]}]
ports: [{port: 80}]
---
apiVersion: discovery.k8s.io/v1
kind: EndpointSlice
metadata: {name: e}
addressType: IPv4
endpoints: [{addresses: [192.0.2.1], conditions: {}}]
ports: [{name: "", port: 80, protocol: TCP}]
---
apiVersion: v1
kind: Node
metadata: {name: "n"}
spec: {podCIDR: 192.0.2.0/24, unschedulable: false}
status:
  capacity: {cpu: 4}
  daemonEndpoints: {kubeletEndpoint: {Port: 0}}
  nodeInfo: {machineID: "", systemUUID: "", bootID: "", kernelVersion: "", osImage: "", containerRuntimeVersion: "", kubeletVersion: "", kubeProxyVersion: "", operatingSystem: "", architecture: ""}
---
apiVersion: v1
kind: Node
metadata: {name: "n"}
spec: {podCIDR: 192.0.2.0/24, podCIDRs: [192.0.2.0/24]}
status:
  allocatable: {cpu: "4"}
  capacity: {cpu: "4"}
  daemonEndpoints: {kubeletEndpoint: {Port: 0}}
  nodeInfo: {machineID: "", systemUUID: "", bootID: "", kernelVersion: "", osImage: "", containerRuntimeVersion: "", kubeletVersion: "", kubeProxyVersion: "", operatingSystem: "", architecture: ""}
---
apiVersion: coordination.k8s.io/v1
kind: Lease
metadata: {name: l}
spec: {holderIdentity: a, renewTime: "2026-01-02T03:04:05.6Z"}
---
apiVersion: coordination.k8s.io/v1
kind: Lease
metadata: {name: l}
spec: {holderIdentity: a, renewTime: "2026-01-02T03:04:05.600000Z"}
