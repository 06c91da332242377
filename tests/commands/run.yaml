# An operator with all three kinds of calls. The test replaces the words between @.
apiVersion: v1
kind: ConfigMap
metadata: {name: settings}
data: {color: red}
---
apiVersion: apps/v1
kind: Deployment
metadata: {name: hook}
spec:
  selector: {matchLabels: {app: hook}}
  template:
    metadata: {labels: {app: hook}}
    spec:
      containers:
      - name: manager
        image: example.com/operator:1
        imagePullPolicy: Never
        command: [/manager]
        args: ["--shade=$(SHADE)"]
        ports: [{name: serving, containerPort: @PORT@}]
        env:
        - {name: COLOR, valueFrom: {configMapKeyRef: {name: settings, key: color}}}
        - {name: SHADE, value: dark-$(COLOR)}
        volumeMounts:
        - {name: serving, mountPath: /tmp/serving}
        - {name: settings, mountPath: /etc/played}
        - {name: settings, mountPath: /played-color, subPath: color}
        - {name: scratch, mountPath: /etc/played/scratch}
      volumes:
      - {name: serving, secret: {secretName: serving}}
      - {name: settings, configMap: {name: settings, defaultMode: 0750}}
      - {name: scratch, emptyDir: {}}
---
apiVersion: v1
kind: Service
metadata: {name: hook}
spec:
  selector: {app: hook}
  ports: [{port: 443, targetPort: serving}]
---
apiVersion: apiextensions.k8s.io/v1
kind: CustomResourceDefinition
metadata: {name: things.example.com}
spec:
  group: example.com
  scope: Cluster
  names: {plural: things, kind: Thing}
  versions:
  - {name: v1, served: true, storage: false, schema: &any {openAPIV3Schema: {type: object, x-kubernetes-preserve-unknown-fields: true}}}
  - {name: v2, served: true, storage: true, schema: *any}
  conversion:
    strategy: Webhook
    webhook:
      conversionReviewVersions: [v1]
      clientConfig: {service: {namespace: default, name: hook}, caBundle: "@CA@"}
---
apiVersion: admissionregistration.k8s.io/v1
kind: ValidatingWebhookConfiguration
metadata: {name: hook}
webhooks:
- name: quotas.example.com
  sideEffects: None
  admissionReviewVersions: [v1]
  clientConfig: {service: {namespace: default, name: hook}, caBundle: "@CA@"}
  rules: [{apiGroups: [""], apiVersions: [v1], operations: [CREATE], resources: [resourcequotas]}]
---
apiVersion: apiregistration.k8s.io/v1
kind: APIService
metadata: {name: v1.gauges.example.com}
spec:
  group: gauges.example.com
  version: v1
  groupPriorityMinimum: 100
  versionPriority: 100
  service: {namespace: default, name: hook}
  caBundle: "@CA@"
