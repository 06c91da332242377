# What runs in the cluster before its adoption. adoption_workload.py fills in the image and the authority.
apiVersion: apiextensions.k8s.io/v1
kind: CustomResourceDefinition
metadata: {name: widgets.example.com}
spec:
  group: example.com
  scope: Namespaced
  names: {kind: Widget, plural: widgets}
  versions:
    - name: v1
      served: true
      storage: true
      schema:
        openAPIV3Schema:
          type: object
          properties:
            data: {type: object, additionalProperties: {type: string}}
---
# The webhook refuses a Widget named `forbidden`, and gives the others a label.
apiVersion: v1
kind: ConfigMap
metadata: {name: webhook}
data:
  haproxy.cfg: |
    global
      maxconn 200
    frontend webhook
      bind :8443 ssl crt /keys/pair.pem alpn h2,http/1.1
      mode http
      timeout client 5m
      option http-buffer-request
      http-request set-var(txn.allowed) str(true)
      http-request set-var(txn.allowed) str(false) if { req.body,json_query('$.request.name') -m str forbidden }
      http-request set-var-fmt(txn.patch) '[{"op":"add","path":"/metadata/labels","value":{"admitted":"yes"}}]'
      http-request return status 200 content-type application/json lf-file /config/review.json
  review.json: |
    {"apiVersion": "admission.k8s.io/v1", "kind": "AdmissionReview", "response": {
      "uid": "%[req.body,json_query('$.request.uid')]", "allowed": %[var(txn.allowed)],
      "patchType": "JSONPatch", "patch": "%[var(txn.patch),base64]"}}
---
apiVersion: apps/v1
kind: Deployment
metadata: {name: webhook}
spec:
  replicas: 2
  selector: {matchLabels: {app: webhook}}
  template:
    metadata: {labels: {app: webhook}}
    spec:
      affinity:
        nodeAffinity:
          requiredDuringSchedulingIgnoredDuringExecution:
            nodeSelectorTerms:
              - matchExpressions: [{key: node-role.kubernetes.io/control-plane, operator: DoesNotExist}]
      containers:
        - name: webhook
          image: $image
          command: [haproxy, -f, /config/haproxy.cfg]
          readinessProbe: {tcpSocket: {port: 8443}}
          volumeMounts: [{name: config, mountPath: /config}, {name: keys, mountPath: /keys}]
      volumes: [{name: config, configMap: {name: webhook}}, {name: keys, secret: {secretName: webhook}}]
---
apiVersion: v1
kind: Service
metadata: {name: webhook}
spec:
  selector: {app: webhook}
  ports: [{port: 443, targetPort: 8443}]
---
apiVersion: admissionregistration.k8s.io/v1
kind: MutatingWebhookConfiguration
metadata: {name: widgets}
webhooks:
  - name: widgets.example.com
    admissionReviewVersions: [v1]
    sideEffects: None
    clientConfig: {service: {namespace: default, name: webhook}, caBundle: $authority}
    rules: [{apiGroups: [example.com], apiVersions: [v1], resources: [widgets], operations: [CREATE, UPDATE]}]
---
# A controller that computes another hash of the template would replace this pod, and those of kube-proxy.
apiVersion: apps/v1
kind: StatefulSet
metadata: {name: database}
spec:
  selector: {matchLabels: {app: database}}
  template:
    metadata: {labels: {app: database}}
    spec:
      serviceAccountName: writer
      containers: [{name: database, image: "$image", command: [sh, -c, "echo started; exec sleep infinity"]}]
---
apiVersion: v1
kind: ServiceAccount
metadata: {name: writer}
---
apiVersion: v1
kind: Secret
type: kubernetes.io/service-account-token
metadata: {name: writer, annotations: {kubernetes.io/service-account.name: writer}}
---
apiVersion: rbac.authorization.k8s.io/v1
kind: Role
metadata: {name: writer}
rules: [{apiGroups: ["", example.com], resources: [configmaps, secrets, widgets], verbs: ["*"]}]
---
apiVersion: rbac.authorization.k8s.io/v1
kind: RoleBinding
metadata: {name: writer}
roleRef: {apiGroup: rbac.authorization.k8s.io, kind: Role, name: writer}
subjects: [{kind: ServiceAccount, name: writer, namespace: default}]
