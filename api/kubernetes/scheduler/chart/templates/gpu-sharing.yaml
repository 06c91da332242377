{{- if .Values.gpuSharing.enabled }}
{{- $name := include "kelson.name" . }}
{{- $reservations := include "kelson.reservations" . }}
{{- /* Reservations keep other pods off GPUs that are in use, so they outlive the release. */}}
apiVersion: v1
kind: Namespace
metadata:
  name: {{ $reservations }}
  labels: {pod-security.kubernetes.io/enforce: restricted}
  annotations: {{ include "kelson.keep" . }}
---
apiVersion: scheduling.k8s.io/v1
kind: PriorityClass
metadata:
  name: {{ $reservations }}
description: kube-scheduler does not preempt the pods that reserve shared GPUs.
value: 1000000000
preemptionPolicy: Never
---
apiVersion: rbac.authorization.k8s.io/v1
kind: Role
metadata: {name: {{ $name }}, namespace: {{ $reservations }}}
rules:
- {apiGroups: [""], resources: [pods], verbs: [create]}
---
apiVersion: rbac.authorization.k8s.io/v1
kind: RoleBinding
metadata: {name: {{ $name }}, namespace: {{ $reservations }}}
roleRef: {apiGroup: rbac.authorization.k8s.io, kind: Role, name: {{ $name }}}
subjects:
- {kind: ServiceAccount, name: {{ $name }}, namespace: {{ quote .Release.Namespace }}}
{{- with include "kelson.policyVersion" . }}
{{- $policy := $.Files.Get "gpu-policy.yaml" }}
{{- $policy = replace "admissionregistration.k8s.io/v1\n" (printf "%s\n" .) $policy }}
{{- $policy = replace "kelson-gpu-sharing" $reservations $policy }}
{{- $policy = replace "'nvidia'" (squote $.Values.gpuSharing.runtimeClassName) $policy }}
---
{{ replace "== 'kai-scheduler'" (printf "== '%s'" $.Values.schedulerName) $policy }}
{{- end }}
{{- end }}
