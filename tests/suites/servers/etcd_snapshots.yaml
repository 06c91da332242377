# The objects that etcd_snapshots.py moves, beside those of the API server and of kubeadm.
apiVersion: apiextensions.k8s.io/v1
kind: CustomResourceDefinition
metadata: {name: widgets.example.test}
spec:
  group: example.test
  scope: Namespaced
  names: {plural: widgets, kind: Widget}
  versions:
  - name: v1
    served: true
    storage: true
    schema: {openAPIV3Schema: {type: object, x-kubernetes-preserve-unknown-fields: true}}
---
apiVersion: example.test/v1
kind: Widget
metadata: {name: sample}
spec: {text: "<größer & kleiner>", large: 9007199254740993, ratio: 0.5}
---
apiVersion: v1
kind: ServiceAccount
metadata: {name: robot}
---
apiVersion: v1
kind: Secret
metadata: {name: robot, annotations: {kubernetes.io/service-account.name: robot}}
type: kubernetes.io/service-account-token
---
apiVersion: v1
kind: Secret
metadata: {name: sample}
data: {binary: AP8A/w==}
---
apiVersion: v1
kind: Service
metadata: {name: sample}
spec: {type: NodePort, selector: {app: sample}, ports: [{port: 80, targetPort: http}]}
---
apiVersion: apps/v1
kind: Deployment
metadata: {name: sample}
spec:
  selector: {matchLabels: {app: sample}}
  template:
    metadata: {labels: {app: sample}}
    spec: {containers: [{name: web, image: example.test/web, resources: {requests: {cpu: 100m}}}]}
---
apiVersion: autoscaling/v2
kind: HorizontalPodAutoscaler
metadata: {name: sample}
spec:
  maxReplicas: 3
  scaleTargetRef: {apiVersion: apps/v1, kind: Deployment, name: sample}
  metrics: [{type: Resource, resource: {name: memory, target: {type: AverageValue, averageValue: 1Gi}}}]
---
apiVersion: networking.k8s.io/v1
kind: Ingress
metadata: {name: sample}
spec: {ingressClassName: other, defaultBackend: {service: {name: sample, port: {number: 80}}}}
---
apiVersion: v1
kind: Node
metadata: {name: worker}
spec: {podCIDRs: [10.244.3.0/24], podCIDR: 10.244.3.0/24}
---
# Its key has a lease.
apiVersion: v1
kind: Event
metadata: {name: sample}
involvedObject: {kind: Service, name: sample, namespace: NAMESPACE}
reason: Tested
