{{ include "kelson.deployment" (list . "router") }}
        readinessProbe:
          tcpSocket: {port: 8081}
          periodSeconds: 2
---
{{- $service := .Values.router.service }}
apiVersion: v1
kind: Service
metadata:
  name: kelson-router
  namespace: {{ .Release.Namespace | quote }}
  annotations: {{ toJson $service.annotations }}
spec:
  type: {{ $service.type }}
  {{- with $service.externalIPs }}
  externalIPs: {{ toJson . }}
  {{- end }}
  {{- if or (ne $service.type "ClusterIP") $service.externalIPs }}
  externalTrafficPolicy: {{ $service.externalTrafficPolicy }}
  {{- end }}
  selector: {{ include "kelson.labels" "router" }}
  ports:
  - name: tls
    port: {{ .Values.port }}
    targetPort: 8443
    {{- with $service.nodePort }}
    nodePort: {{ . }}
    {{- end }}
---
# API servers call the region's webhooks here. This port leads to no cluster.
apiVersion: v1
kind: Service
metadata:
  name: kelson-webhooks
  namespace: {{ .Release.Namespace | quote }}
spec:
  selector: {{ include "kelson.labels" "router" }}
  ports:
  - {name: tls, port: 8444}
---
apiVersion: networking.k8s.io/v1
kind: NetworkPolicy
metadata:
  name: kelson-router
  namespace: {{ .Release.Namespace | quote }}
spec:
  podSelector:
    matchLabels: {{ include "kelson.labels" "router" }}
  ingress:
  - ports: [{port: 8443}, {port: 8444}]
  - ports: [{port: 8081}]
    from:
    - podSelector:
        matchLabels: {{ include "kelson.labels" "region" }}
---
apiVersion: policy/v1
kind: PodDisruptionBudget
metadata:
  name: kelson-router
  namespace: {{ .Release.Namespace | quote }}
spec:
  maxUnavailable: 1
  selector:
    matchLabels: {{ include "kelson.labels" "router" }}
