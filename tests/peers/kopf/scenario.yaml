# The life of a Cache, for `kelson check`.
nodes: 0
controllers: [garbage-collector-controller]
setup:
- apply:
    apiVersion: apiextensions.k8s.io/v1
    kind: CustomResourceDefinition
    metadata: {name: caches.example.com}
    spec:
      group: example.com
      scope: Namespaced
      names: {kind: Cache, plural: caches}
      versions:
      - name: v1
        served: true
        storage: true
        subresources: {status: {}}
        schema: {openAPIV3Schema: {type: object, x-kubernetes-preserve-unknown-fields: true}}
steps:
- apply: {apiVersion: example.com/v1, kind: Cache, metadata: {name: shop}, spec: {size: 1, exposed: true}}
- wait: {object: cache/shop, fields: {status: {observedGeneration: 1}}}
- patch: {object: cache/shop, merge: {spec: {size: 2, exposed: false}}}
- delete: cache/shop
- wait: {object: cache/shop, absent: true}
