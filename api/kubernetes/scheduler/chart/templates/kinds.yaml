{{/*
These objects are not in the folder crds, because Helm 4 applies that over existing CRDs, and no Helm upgrades it.
A replaced CRD of KAI would lose fields of its objects. A deleted CRD would take all its objects with it.
*/}}
{{- $readsCluster := not (empty (lookup "v1" "Namespace" "" "kube-system")) }}
{{- range include "kelson.queueObjects" . | fromJsonArray }}
{{- if has .kind (list "CustomResourceDefinition" "PriorityClass") }}
{{- $isInstalled := eq $.Values.kinds "all" }}
{{- if and (eq $.Values.kinds "missing") $readsCluster }}
{{- $existing := lookup .apiVersion .kind "" .metadata.name }}
{{- $marks := dig "metadata" "annotations" dict $existing }}
{{- $owner := list (get $marks "meta.helm.sh/release-namespace") (get $marks "meta.helm.sh/release-name") }}
{{- /* KAI writes its CRDs over existing ones, and leaves Helm's annotations. */}}
{{- $isReplaced := hasKey $marks "controller-gen.kubebuilder.io/version" }}
{{- $isOwn := and (deepEqual $owner (list $.Release.Namespace $.Release.Name)) (not $isReplaced) }}
{{- $isInstalled = or (empty $existing) $isOwn }}
{{- end }}
{{- if $isInstalled }}
{{- $keep := include "kelson.keep" $ | fromJson }}
---
{{ merge . (dict "metadata" (dict "annotations" $keep)) | toYaml }}
{{- end }}
{{- end }}
{{- end }}
