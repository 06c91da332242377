apiVersion: v1
kind: Service
metadata:
  {{- include "kelson.metadata" . | nindent 2 }}
spec:
  clusterIP: None
  # A replica that is not ready has metrics too.
  publishNotReadyAddresses: true
  selector:
    {{- include "kelson.selector" . | nindent 4 }}
  ports:
  - {name: metrics, port: {{ .Values.metrics.port }}, targetPort: metrics}
{{- if .Values.metrics.serviceMonitor.enabled }}
---
apiVersion: monitoring.coreos.com/v1
kind: ServiceMonitor
metadata:
  {{- include "kelson.metadata" . | nindent 2 }}
    {{- with .Values.metrics.serviceMonitor.labels }}
    {{- toYaml . | nindent 4 }}
    {{- end }}
spec:
  selector:
    matchLabels:
      {{- include "kelson.selector" . | nindent 6 }}
  endpoints:
  - port: metrics
{{- end }}
