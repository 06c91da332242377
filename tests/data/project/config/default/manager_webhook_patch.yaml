apiVersion: apps/v1
kind: Deployment
metadata: {name: controller-manager, namespace: system}
spec:
  template:
    spec:
      containers:
      - name: manager
        args: [--certificates=/tmp/serving-certs]
        volumeMounts: [{name: certificates, mountPath: /tmp/serving-certs}]
      volumes: [{name: certificates, secret: {secretName: webhook-server-cert}}]
