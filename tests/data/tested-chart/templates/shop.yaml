apiVersion: v1
kind: Pod
metadata: {name: shop, labels: {app: shop}}
spec:
  containers: [{name: shop, image: nginx}]
---
apiVersion: v1
kind: Service
metadata: {name: shop}
spec:
  selector: {app: "{{ .Values.selects }}"}
  ports: [{port: 80}]
---
apiVersion: batch/v1
kind: Job
metadata: {name: password, annotations: {helm.sh/hook: pre-install}}
spec:
  template:
    spec:
      restartPolicy: OnFailure
      containers: [{name: write, image: example.com/write-password}]
---
apiVersion: v1
kind: Pod
metadata: {name: shop-test, annotations: {helm.sh/hook: test}}
spec:
  restartPolicy: Never
  containers:
  - name: curl
    image: curlimages/curl
    command: [sh, -c, "curl -s $SHOP/api | grep version"]
    env: [{name: SHOP, value: "shop.{{ .Release.Namespace }}:80"}]
