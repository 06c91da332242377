{{- if .Values.monitoring.enabled }}
{{- $name := include "kelson-store.name" . }}
{{- $metadata := merge (include "kelson-store.metadata" (list . "") | fromYaml) (dict "labels" .Values.monitoring.labels) }}
{{- $members := printf "{namespace=%q, job=\"%s-members\"}" .Release.Namespace $name }}
{{- $recorder := printf "{namespace=%q, job=\"%s-backup\"}" .Release.Namespace $name }}
{{- $labels := printf "namespace: %q, store: %q" .Release.Namespace $name -}}
apiVersion: monitoring.coreos.com/v1
kind: ServiceMonitor
metadata: {{ toJson $metadata }}
spec:
  selector:
    matchLabels:
      {{- include "kelson-store.labels" . | nindent 6 }}
  endpoints:
  - port: metrics
---
apiVersion: monitoring.coreos.com/v1
kind: PrometheusRule
metadata: {{ toJson $metadata }}
spec:
  groups:
  - name: {{ $name }}
    rules:
    - alert: KelsonStoreNoQuorum
      expr: (sum(etcd_server_has_leader{{ $members }}) or vector(0)) < {{ div .Values.replicas 2 | add1 }}
      for: 2m
      labels: {severity: critical, {{ $labels }}}
      annotations: {summary: Most members are down or have no leader. Check their pods and logs.}
    - alert: KelsonStoreMemberDown
      expr: (sum(etcd_server_has_leader{{ $members }}) or vector(0)) < {{ .Values.replicas }}
      for: 10m
      labels: {severity: warning, {{ $labels }}}
      annotations: {summary: A member is down. Delete its claim and its pod if its volume is lost.}
    - alert: KelsonStoreNearlyFull
      expr: etcd_mvcc_db_total_size_in_bytes{{ $members }} / etcd_server_quota_backend_bytes > 0.8
      for: 5m
      labels: {severity: critical, {{ $labels }}}
      annotations: {summary: The store has used 80% of its quota. Keep less history or raise quotaBytes.}
    - alert: KelsonStoreAlarm
      expr: etcd_debugging_server_alarms{{ $members }} > 0
      for: 1m
      labels: {severity: critical, {{ $labels }}}
      annotations: {summary: An alarm refuses writes. Remove its cause and run etcdctl alarm disarm.}
    - alert: KelsonStoreSlowDisk
      expr: histogram_quantile(0.99, rate(etcd_disk_wal_fsync_duration_seconds_bucket{{ $members }}[5m])) > 0.5
      for: 10m
      labels: {severity: warning, {{ $labels }}}
      annotations: {summary: Syncs take more than half a second. Use a faster storage class.}
    - alert: KelsonStoreDamaged
      expr: kelson_store_damaged{{ $members }} > 0
      for: 5m
      labels: {severity: critical, {{ $labels }}}
      annotations: {summary: A member has damaged data that it has not repaired. Its log names the remedy.}
    {{- if .Values.backup.location }}
    - alert: KelsonStoreBackupFailing
      expr: (max(kelson_recorder_healthy{{ $recorder }}) or vector(0)) == 0
      for: 10m
      labels: {severity: critical, {{ $labels }}}
      annotations: {summary: The recorder is down or cannot store changes. Check its pod and log.}
    {{- end }}
{{- end }}
