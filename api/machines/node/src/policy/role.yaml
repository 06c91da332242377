# What a node reads to enforce NetworkPolicies. Nodes use the account of kube-proxy for it.
apiVersion: rbac.authorization.k8s.io/v1
kind: ClusterRole
metadata: {name: "kelson:network-policy"}
rules:
- {apiGroups: [""], resources: [namespaces, pods], verbs: [list, watch]}
- {apiGroups: [networking.k8s.io], resources: [networkpolicies], verbs: [list, watch]}
---
apiVersion: rbac.authorization.k8s.io/v1
kind: ClusterRoleBinding
metadata: {name: "kelson:network-policy"}
roleRef: {apiGroup: rbac.authorization.k8s.io, kind: ClusterRole, name: "kelson:network-policy"}
subjects:
- {kind: ServiceAccount, name: kube-proxy, namespace: kube-system}
