{{- $values := dict
  "domain" (required "Set domain to a DNS domain whose names all lead to the Service kelson-router." .Values.domain)
  "port" (int .Values.port)
  "coreQuota" (int64 .Values.region.coreQuota)
  "image" (include "kelson.image" .)
  "imagePullPolicy" .Values.image.pullPolicy
  "imagePullSecrets" .Values.imagePullSecrets
  "storageUrl" (required "Set storage.url to s3://BUCKET/PREFIX for backups and logs." .Values.storage.url)
  "resourceNamespaces" .Values.clusterResources.namespaces
  "controlPlanes" .Values.controlPlanes
-}}
{{ include "kelson.deployment" (list . "region") }}
        - {name: KELSON_REGION, value: {{ toJson $values | quote }}}
        {{- with .Values.storage.credentialsSecret }}
        envFrom:
        - secretRef: {name: {{ quote . }}}
        {{- end }}
---
apiVersion: networking.k8s.io/v1
kind: NetworkPolicy
metadata:
  name: kelson-region
  namespace: {{ .Release.Namespace | quote }}
spec:
  podSelector:
    matchLabels: {{ include "kelson.labels" "region" }}
  ingress:
  - from:
    - podSelector:
        matchLabels: {{ include "kelson.labels" "router" }}
