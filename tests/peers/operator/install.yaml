apiVersion: v1
kind: Namespace
metadata: {name: gateway}
---
apiVersion: apiextensions.k8s.io/v1
kind: CustomResourceDefinition
metadata: {name: sites.example.com}
spec:
  group: example.com
  scope: Namespaced
  names: {kind: Site, plural: sites}
  versions:
  - name: v1
    served: true
    storage: true
    subresources: {status: {}}
    schema:
      openAPIV3Schema:
        type: object
        required: [spec]
        properties:
          spec:
            type: object
            required: [image, host]
            properties:
              image: {type: string}
              host: {type: string}
          status:
            type: object
            properties:
              observedGeneration: {type: integer}
              ready: {type: boolean}
              tokenSecret: {type: string}
              error: {type: string}
              recoveries: {type: integer}
