apiVersion: storage.k8s.io/v1
kind: StorageClass
metadata:
  name: local-path
  annotations: {storageclass.kubernetes.io/is-default-class: "true"}
provisioner: kelson.dev/local-path
volumeBindingMode: WaitForFirstConsumer
reclaimPolicy: Delete
allowedTopologies:
- matchLabelExpressions:
  - {key: kelson.dev/containers, values: [real]}
---
# Nodes watch their volumes with the account of kube-proxy.
apiVersion: rbac.authorization.k8s.io/v1
kind: ClusterRole
metadata: {name: "kelson:local-volumes"}
rules:
- {apiGroups: [""], resources: [persistentvolumes], verbs: [list, watch]}
---
apiVersion: rbac.authorization.k8s.io/v1
kind: ClusterRoleBinding
metadata: {name: "kelson:local-volumes"}
roleRef: {apiGroup: rbac.authorization.k8s.io, kind: ClusterRole, name: "kelson:local-volumes"}
subjects:
- {kind: ServiceAccount, name: kube-proxy, namespace: kube-system}
