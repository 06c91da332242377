# An application that is prepared for drains: a budget keeps one replica, and a pod serves until the proxies have left it.
apiVersion: apps/v1
kind: Deployment
metadata: {name: replicas}
spec:
  replicas: 2
  selector: {matchLabels: {app: replicas}}
  template:
    metadata: {labels: {app: replicas}}
    spec:
      terminationGracePeriodSeconds: 5
      topologySpreadConstraints:
      - topologyKey: kubernetes.io/hostname
        maxSkew: 1
        whenUnsatisfiable: ScheduleAnyway
        labelSelector: {matchLabels: {app: replicas}}
      containers:
      - name: server
        image: kelson.test/application:1
        imagePullPolicy: Never
        command: [sh, -c, "mkdir -p /www; echo replica > /www/index.html; exec httpd -f -p 8080 -h /www"]
        readinessProbe: {httpGet: {port: 8080}, periodSeconds: 1, timeoutSeconds: 5}
        lifecycle: {preStop: {sleep: {seconds: 3}}}
---
apiVersion: policy/v1
kind: PodDisruptionBudget
metadata: {name: replicas}
spec: {minAvailable: 1, selector: {matchLabels: {app: replicas}}}
---
apiVersion: v1
kind: Service
metadata: {name: replicas}
spec: {type: NodePort, selector: {app: replicas}, ports: [{port: 8080, nodePort: 30080}]}
