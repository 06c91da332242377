{{- define "kelson-store.name" -}}
{{- $name := .Values.fullnameOverride | default (printf "%s-store" .Release.Name) }}
{{- if gt (len $name) 52 }}{{ fail "the name has more than 52 characters: set a shorter fullnameOverride" }}{{ end }}
{{- $name }}
{{- end }}

{{/* The DNS domain of the members' pods. */}}
{{- define "kelson-store.domain" -}}
{{ include "kelson-store.name" . }}-members.{{ .Release.Namespace }}.svc.{{ .Values.clusterDomain }}
{{- end }}

{{- define "kelson-store.scheme" -}}
{{ eq .Values.tls.clients "none" | ternary "http" "https" }}
{{- end }}

{{- define "kelson-store.endpoint" -}}
{{ include "kelson-store.scheme" . }}://{{ include "kelson-store.name" . }}.{{ .Release.Namespace }}.svc:{{ .Values.service.port }}
{{- end }}

{{/* All members, in the form of --initial-cluster. */}}
{{- define "kelson-store.members" }}
{{- range $ordinal := until (int .Values.replicas) }}
{{- $pod := printf "%s-%d" (include "kelson-store.name" $) $ordinal }}
{{- if $ordinal }},{{ end }}{{ $pod }}=https://{{ $pod }}.{{ include "kelson-store.domain" $ }}:2380
{{- end }}
{{- end }}

{{/* Not empty if members must wait after the loss of all volumes. Only their own backup may replace them. */}}
{{- define "kelson-store.foundsOnce" }}
{{- $restore := pick .Values.restore "location" "existingClaim" }}
{{- $isOwn := and $restore.location (deepEqual $restore (pick .Values.backup "location" "existingClaim")) }}
{{- if or (not $isOwn) .Values.restore.extraArgs }}true{{ end }}
{{- end }}

{{- define "kelson-store.peerCommonName" -}}
{{ .Values.tls.peerCommonName | default (printf "%s-peer.%s" (include "kelson-store.name" .) .Release.Namespace) }}
{{- end }}

{{/* The Secret of a certificate: (list $ "peer"). Its name changes with the names in the certificate. */}}
{{- define "kelson-store.secret" }}
{{- $root := first . }}
{{- $tls := $root.Values.tls }}
{{- $name := printf "%s-%s" (include "kelson-store.name" $root) (last .) }}
{{- $extras := get (dict "server" (concat $tls.extraNames $tls.extraAddresses) "peer" $tls.peerCommonName) (last .) }}
{{- with $extras }}{{ $name = printf "%s-%s" $name (toJson . | sha256sum | trunc 8) }}{{ end }}
{{- get $tls.existingSecrets (last .) | default $name }}
{{- end }}

{{- define "kelson-store.labels" -}}
app.kubernetes.io/name: kelson-store
app.kubernetes.io/instance: {{ include "kelson-store.name" . | quote }}
{{- end }}

{{/* The labels of a component: (list $ "member"). */}}
{{- define "kelson-store.selector" -}}
{{ include "kelson-store.labels" (first .) }}
app.kubernetes.io/component: {{ last . }}
{{- end }}

{{/* The metadata of an object, with the suffix of its name: (list $ "-backup"). */}}
{{- define "kelson-store.metadata" -}}
name: {{ include "kelson-store.name" (first .) }}{{ last . }}
namespace: {{ (first .).Release.Namespace | quote }}
labels:
  {{- include "kelson-store.labels" (first .) | nindent 2 }}
{{- end }}

{{/* The metadata of a component's pods: (list $ "member"). */}}
{{- define "kelson-store.podMetadata" -}}
labels: {{ merge (include "kelson-store.selector" . | fromYaml) (first .).Values.podLabels | toJson }}
annotations: {{ toJson (first .).Values.podAnnotations }}
{{- end }}

{{- define "kelson-store.pod" -}}
automountServiceAccountToken: false
# The variables of a Service named etcd would look like flags.
enableServiceLinks: false
securityContext: {{ toJson .Values.podSecurityContext }}
{{- range $field := list "imagePullSecrets" "priorityClassName" "nodeSelector" "tolerations" }}
{{- with get $.Values $field }}
{{ $field }}: {{ toJson . }}
{{- end }}
{{- end }}
{{- end }}

{{- define "kelson-store.container" -}}
image: {{ printf "%s:%s" .Values.image.repository (.Values.image.tag | default .Chart.AppVersion) | quote }}
imagePullPolicy: {{ .Values.image.pullPolicy }}
terminationMessagePolicy: FallbackToLogsOnError
securityContext:
  allowPrivilegeEscalation: false
  readOnlyRootFilesystem: true
  capabilities: {drop: [ALL]}
{{- end }}

{{- define "kelson-store.peerEnv" -}}
- {name: ETCD_PEER_CERT_FILE, value: /tls/peer/tls.crt}
- {name: ETCD_PEER_KEY_FILE, value: /tls/peer/tls.key}
- {name: ETCD_PEER_TRUSTED_CA_FILE, value: /tls/peer/ca.crt}
{{- end }}

{{/* The location of `backup` or `restore` as its container sees it. Empty if there is none. */}}
{{- define "kelson-store.location" }}
{{- if not .location }}
{{- if or .existingClaim .keySecret .credentialsSecret .extraArgs }}{{ fail "a backup or restore needs a location" }}{{ end }}
{{- else if eq (hasPrefix "s3://" .location) (not (empty .existingClaim)) }}
{{- fail "the location of a backup or restore is either an s3:// URL, or a path in its existingClaim" }}
{{- else if .existingClaim }}/backup{{ printf "/%s" .location | clean }}
{{- else }}{{ .location }}
{{- end }}
{{- end }}

{{/* The mounts and the volumes for `backup` or `restore`: (list $ "backup"). */}}
{{- define "kelson-store.backupMounts" -}}
{{- $source := get (first .).Values (last .) -}}
- {name: scratch, mountPath: /tmp}
{{- if $source.keySecret }}
- {name: backup-key, mountPath: /backup-key, readOnly: true}
{{- end }}
{{- if $source.existingClaim }}
- {name: backup, mountPath: /backup}
{{- end }}
{{- range (first .).Values.extraVolumeMounts }}
- {{ toJson . }}
{{- end }}
{{- end }}

{{- define "kelson-store.backupVolumes" -}}
{{- $source := get (first .).Values (last .) -}}
- {name: scratch, emptyDir: {}}
{{- with $source.keySecret }}
- {name: backup-key, secret: {secretName: {{ quote . }}}}
{{- end }}
{{- if $source.existingClaim }}
- name: backup
  persistentVolumeClaim: {claimName: {{ quote $source.existingClaim }}, readOnly: {{ eq (last .) "restore" }}}
{{- end }}
{{- range (first .).Values.extraVolumes }}
- {{ toJson . }}
{{- end }}
{{- end }}
