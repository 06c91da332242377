apiVersion: batch/v1
kind: Job
metadata: {name: expiring}
spec:
  ttlSecondsAfterFinished: 7200
  template:
    spec:
      restartPolicy: Never
      containers: [{name: job, image: busybox, command: [sleep, "3600"]}]
---
apiVersion: batch/v1
kind: Job
metadata: {name: failing}
spec:
  backoffLimit: 5
  template:
    spec:
      restartPolicy: Never
      initContainers: [{name: wait, image: busybox, command: [sleep, "600"]}]
      containers: [{name: job, image: busybox, command: ["false"]}]
---
apiVersion: v1
kind: Pod
metadata: {name: crashing}
spec:
  containers: [{name: crash, image: busybox, command: ["false"]}]
---
apiVersion: v1
kind: Pod
metadata: {name: tolerant}
spec:
  tolerations: [{key: repair, operator: Exists, effect: NoExecute, tolerationSeconds: 3600}]
  containers: [{name: web, image: nginx}]
---
# Its pods use half of their request, so the autoscaler halves their number once its window has passed.
apiVersion: apps/v1
kind: Deployment
metadata: {name: web}
spec:
  replicas: 4
  selector: {matchLabels: {app: web}}
  template:
    metadata: {labels: {app: web}}
    spec:
      containers: [{name: web, image: nginx, resources: {requests: {cpu: 100m}}}]
---
apiVersion: autoscaling/v2
kind: HorizontalPodAutoscaler
metadata: {name: web}
spec:
  scaleTargetRef: {apiVersion: apps/v1, kind: Deployment, name: web}
  maxReplicas: 4
  metrics: [{type: Resource, resource: {name: cpu, target: {type: Utilization, averageUtilization: 100}}}]
  behavior: {scaleDown: {stabilizationWindowSeconds: 3600}}
