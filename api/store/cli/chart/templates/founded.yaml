{{- $name := include "kelson-store.name" . }}
{{- $founded := lookup "v1" "ConfigMap" .Release.Namespace (printf "%s-founded" $name) }}
{{- if include "kelson-store.foundsOnce" . }}
{{- if and $founded .Release.IsInstall }}
{{- $hasClaim := false }}
{{- range $ordinal := until (int .Values.replicas) }}
{{- if lookup "v1" "PersistentVolumeClaim" $.Release.Namespace (printf "data-%s-%d" $name $ordinal) }}{{ $hasClaim = true }}{{ end }}
{{- end }}
{{- if not $hasClaim }}
{{- fail (printf "%s has had data, and its claims are gone. To begin a new cluster, run: kubectl -n %s delete configmap %s-founded" $name .Release.Namespace $name) }}
{{- end }}
{{- end }}
{{- end }}

{{- if and (not $founded) (eq .Values.initialClusterState "new") }}
# Helm may run the hooks before any pod has started.
apiVersion: batch/v1
kind: Job
metadata:
  {{- include "kelson-store.metadata" (list . "-wait") | nindent 2 }}
  annotations:
    helm.sh/hook: post-install,post-upgrade
    helm.sh/hook-delete-policy: before-hook-creation,hook-succeeded
spec:
  backoffLimit: 2
  ttlSecondsAfterFinished: 86400
  template:
    metadata:
      {{- include "kelson-store.podMetadata" (list . "wait") | nindent 6 }}
    spec:
      {{- include "kelson-store.pod" . | nindent 6 }}
      restartPolicy: Never
      containers:
      - name: wait
        {{- include "kelson-store.container" . | nindent 8 }}
        command: [kelson-store, cluster, wait, --timeout=1h, "--members={{ include "kelson-store.members" . }}"]
        env:
        {{- include "kelson-store.peerEnv" . | nindent 8 }}
        resources:
          requests: {cpu: 10m, memory: 32Mi}
          limits: {cpu: "1", memory: 256Mi}
        volumeMounts:
        - {name: peer-tls, mountPath: /tls/peer, readOnly: true}
      volumes:
      - {name: peer-tls, secret: {secretName: {{ include "kelson-store.secret" (list . "peer") }}}}
---
# Remembers outside of the volumes that the cluster exists. As a hook it outlasts the release, like the claims.
apiVersion: v1
kind: ConfigMap
metadata:
  {{- include "kelson-store.metadata" (list . "-founded") | nindent 2 }}
  annotations:
    helm.sh/hook: post-install,post-upgrade
    helm.sh/hook-weight: "1"
data:
  ETCD_INITIAL_CLUSTER_STATE: existing
{{- end }}
