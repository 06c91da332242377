{{/* The name of all objects. It follows the scheduler's name, so Helm refuses a second release for the same pods. */}}
{{- define "kelson.name" -}}
kelson-{{ .Values.schedulerName }}
{{- end }}

{{- define "kelson.selector" -}}
app.kubernetes.io/name: {{ .Chart.Name }}
app.kubernetes.io/instance: {{ .Release.Name | quote }}
{{- end }}

{{- define "kelson.metadata" -}}
name: {{ include "kelson.name" . }}
namespace: {{ .Release.Namespace | quote }}
labels:
  {{- include "kelson.selector" . | nindent 2 }}
{{- end }}

{{/* The documents of queues.yaml, which `kelson scheduler --print-crds` prints, as a JSON array. */}}
{{- define "kelson.queueObjects" }}
{{- $objects := list }}
{{- range splitList "\n---\n" (.Files.Get "queues.yaml") }}
{{- $object := fromYaml . }}
{{- if $object.Error }}{{ fail (printf "queues.yaml: %s" $object.Error) }}{{ end }}
{{- $objects = append $objects $object }}
{{- end }}
{{- toJson $objects }}
{{- end }}

{{- define "kelson.configuration" -}}
apiVersion: kubescheduler.config.k8s.io/v1
kind: KubeSchedulerConfiguration
profiles:
- schedulerName: {{ .Values.schedulerName | quote }}
  plugins:
    multiPoint:
      enabled:
      - name: Queues
      {{- range .Values.plugins }}
      - name: {{ quote . }}
      {{- end }}
  pluginConfig:
  - name: Queues
    args: {{ toJson (.Values.queues | default dict) }}
  {{- range .Values.pluginConfig }}
  - {{ toJson . }}
  {{- end }}
{{- end }}
