apiVersion: apiextensions.k8s.io/v1
kind: CustomResourceDefinition
metadata: {name: blogs.example.com}
spec:
  group: example.com
  scope: Namespaced
  names: {plural: blogs, kind: Blog}
  versions:
  - name: v1
    served: true
    storage: true
    schema:
      openAPIV3Schema:
        type: object
        properties:
          spec:
            type: object
            properties:
              theme: {type: object}
---
apiVersion: rbac.authorization.k8s.io/v1
kind: ClusterRole
metadata: {name: blogs}
rules:
- {apiGroups: [example.com], resources: [blogs, blogs/status], verbs: [list, watch, patch]}
- {apiGroups: [""], resources: [configmaps, secrets, services, pods], verbs: [get, watch, create, patch, delete]}
---
apiVersion: rbac.authorization.k8s.io/v1
kind: ClusterRoleBinding
metadata: {name: blogs}
roleRef: {apiGroup: rbac.authorization.k8s.io, kind: ClusterRole, name: blogs}
subjects: [{kind: ServiceAccount, name: default, namespace: blogs}]
---
apiVersion: apps/v1
kind: Deployment
metadata: {name: manager, namespace: blogs}
spec:
  selector: {matchLabels: {app: blogs}}
  template:
    metadata: {labels: {app: blogs}}
    spec:
      containers:
      - {name: manager, image: example.com/blogs, env: []}
