apiVersion: v1
kind: Pod
metadata: {name: web}
spec:
  serviceAccountName: bot
  containers:
  - name: app
    image: nginx:1.29
    ports: [{containerPort: 80}]
    resources: {limits: {cpu: 1, memory: 128Mi}, requests: {cpu: 500m}}
    readinessProbe: {httpGet: {port: 80}}
    livenessProbe: {grpc: {port: 81}, periodSeconds: 3}
    env: [{name: NODE, valueFrom: {fieldRef: {fieldPath: spec.nodeName}}}]
    volumeMounts: [{name: conf, mountPath: /conf}]
  volumes:
  - name: conf
    configMap: {name: conf}
  - name: scratch
  - name: token
    projected: {sources: [{serviceAccountToken: {path: token}}]}
---
apiVersion: v1
kind: Pod
metadata: {name: web}
spec:
  serviceAccount: bot
  serviceAccountName: bot
  restartPolicy: Always
  dnsPolicy: ClusterFirst
  schedulerName: default-scheduler
  securityContext: {}
  terminationGracePeriodSeconds: 30
  enableServiceLinks: true
  containers:
  - name: app
    image: nginx:1.29
    imagePullPolicy: IfNotPresent
    terminationMessagePath: /dev/termination-log
    terminationMessagePolicy: File
    ports: [{containerPort: 80, protocol: TCP}]
    resources: {limits: {cpu: "1", memory: 128Mi}, requests: {cpu: 500m, memory: 128Mi}}
    readinessProbe:
      httpGet: {port: 80, path: /, scheme: HTTP}
      timeoutSeconds: 1
      periodSeconds: 10
      successThreshold: 1
      failureThreshold: 3
    livenessProbe:
      grpc: {port: 81, service: ""}
      timeoutSeconds: 1
      periodSeconds: 3
      successThreshold: 1
      failureThreshold: 3
    env: [{name: NODE, valueFrom: {fieldRef: {apiVersion: v1, fieldPath: spec.nodeName}}}]
    volumeMounts: [{name: conf, mountPath: /conf}]
  volumes:
  - name: conf
    configMap: {name: conf, defaultMode: 420}
  - name: scratch
    emptyDir: {}
  - name: token
    projected:
      defaultMode: 420
      sources: [{serviceAccountToken: {path: token, expirationSeconds: 3600}}]
status: {}
---
apiVersion: v1
kind: Pod
metadata: {name: host}
spec:
  hostNetwork: true
  resources: {limits: {cpu: 2, memory: 1Gi}}
  initContainers: [{name: i, image: busybox, resources: {requests: {cpu: 1500m}}}]
  containers: [{name: c, image: busybox, ports: [{containerPort: 53, protocol: UDP}], resources: {requests: {cpu: 250m}}}]
---
apiVersion: v1
kind: Pod
metadata: {name: host}
spec:
  hostNetwork: true
  restartPolicy: Always
  dnsPolicy: ClusterFirst
  schedulerName: default-scheduler
  securityContext: {}
  terminationGracePeriodSeconds: 30
  enableServiceLinks: true
  resources: {limits: {cpu: "2", memory: 1Gi}, requests: {cpu: 1500m, memory: 1Gi}}
  initContainers:
  - name: i
    image: busybox
    imagePullPolicy: Always
    terminationMessagePath: /dev/termination-log
    terminationMessagePolicy: File
    resources: {requests: {cpu: 1500m}}
  containers:
  - name: c
    image: busybox
    imagePullPolicy: Always
    terminationMessagePath: /dev/termination-log
    terminationMessagePolicy: File
    ports: [{containerPort: 53, hostPort: 53, protocol: UDP}]
    resources: {requests: {cpu: 250m}}
status: {}
