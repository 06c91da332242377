# The life of a Site, for `kelson check`.
setup:
- apply: install.yaml
steps:
- name: create
  apply:
    apiVersion: example.com/v1
    kind: Site
    metadata: {name: shop}
    spec: {image: "nginx:1.28", host: beta}
- wait: {object: site/shop, fields: {status: {ready: true}}}
- name: change
  patch: {object: site/shop, merge: {spec: {image: "nginx:1.29", host: www}}}
- wait: {object: site/shop, fields: {status: {ready: true, observedGeneration: 2}}}
- delete: site/shop
- wait: {object: site/shop, absent: true}
