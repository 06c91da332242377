apiVersion: apiextensions.k8s.io/v1
kind: CustomResourceDefinition
metadata: {name: shops.example.com}
spec:
  group: example.com
  scope: Namespaced
  names: {plural: shops, kind: Shop}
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
              size: {type: integer, default: 1}
              disk: {type: string}
              # The webhook refuses `true`.
              closed: {type: boolean}
              city: {type: string, x-kubernetes-validations: [{rule: self == oldSelf}]}
              floor: {type: integer, x-kubernetes-validations: [{rule: self >= oldSelf}]}
---
apiVersion: apiextensions.k8s.io/v1
kind: CustomResourceDefinition
metadata: {name: vans.example.com}
spec:
  group: example.com
  scope: Cluster
  names: {plural: vans, kind: Van}
  versions:
  - {name: v1, served: true, storage: true, schema: {openAPIV3Schema: {type: object}}}
