{{/* The name of all objects. It follows the scheduler's name, so Helm refuses a second release for the same pods. */}}
{{- define "kelson.name" -}}
kelson-{{ .Values.schedulerName }}
{{- end }}

{{/* The name of the objects for shared GPUs. */}}
{{- define "kelson.reservations" -}}
{{ include "kelson.name" . }}-gpus
{{- end }}

{{/* The API version of MutatingAdmissionPolicies, or nothing if the cluster has none. */}}
{{- define "kelson.policyVersion" }}
{{- if semverCompare ">=1.36.0-0" .Capabilities.KubeVersion.Version -}}
admissionregistration.k8s.io/v1
{{- else if .Capabilities.APIVersions.Has "admissionregistration.k8s.io/v1beta1/MutatingAdmissionPolicy" -}}
admissionregistration.k8s.io/v1beta1
{{- end }}
{{- end }}

{{/* The annotations of an object that is not deleted with the release. */}}
{{- define "kelson.keep" -}}
{"helm.sh/resource-policy": "keep", "argocd.argoproj.io/sync-options": "Prune=false,Delete=false"}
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
{{- $queues := deepCopy (.Values.queues | default dict) }}
{{- if .Values.gpuSharing.enabled }}
{{- $names := dict "namespace" (include "kelson.reservations" .) "priorityClassName" (include "kelson.reservations" .) }}
{{- $_ := set $queues "gpuSharing" (merge (omit .Values.gpuSharing "enabled") $names) }}
{{- end -}}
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
    args: {{ toJson $queues }}
  {{- range .Values.pluginConfig }}
  - {{ toJson . }}
  {{- end }}
{{- end }}
