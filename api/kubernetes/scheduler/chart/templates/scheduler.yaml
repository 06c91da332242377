{{- $name := include "kelson.name" . }}
{{- /* Two schedulers with one name would place the same pods, and give away the same room. */}}
{{- if eq .Values.schedulerName "default-scheduler" }}
{{- fail "kube-scheduler has the name default-scheduler; set another schedulerName" }}
{{- end }}
{{- if .Capabilities.APIVersions.Has "kai.scheduler/v1/Config" }}
{{- range (lookup "kai.scheduler/v1" "Config" "" "").items }}
{{- if eq (dig "spec" "global" "schedulerName" "kai-scheduler" .) $.Values.schedulerName }}
{{- fail (printf "KAI Scheduler runs here as %s; uninstall it, or set another schedulerName" $.Values.schedulerName) }}
{{- end }}
{{- end }}
{{- end }}
apiVersion: v1
kind: ConfigMap
metadata:
  {{- include "kelson.metadata" . | nindent 2 }}
data:
  scheduler.yaml: |
    {{- include "kelson.configuration" . | nindent 4 }}
---
apiVersion: apps/v1
kind: Deployment
metadata:
  {{- include "kelson.metadata" . | nindent 2 }}
spec:
  replicas: {{ .Values.replicas }}
  # An old replica ends only when a new one is ready.
  strategy:
    rollingUpdate: {maxUnavailable: 0, maxSurge: 1}
  selector:
    matchLabels:
      {{- include "kelson.selector" . | nindent 6 }}
  template:
    metadata:
      labels:
        {{- include "kelson.selector" . | nindent 8 }}
      annotations:
        # The scheduler reads its configuration only at its start.
        checksum/configuration: {{ include "kelson.configuration" . | sha256sum | quote }}
        {{- if not .Values.metrics.serviceMonitor.enabled }}
        prometheus.io/scrape: "true"
        prometheus.io/port: {{ quote .Values.metrics.port }}
        {{- end }}
    spec:
      serviceAccountName: {{ $name }}
      enableServiceLinks: false
      {{- range $field := list "imagePullSecrets" "nodeSelector" "priorityClassName" "tolerations" }}
      {{- with get $.Values $field }}
      {{ $field }}: {{ toJson . }}
      {{- end }}
      {{- end }}
      affinity:
        podAntiAffinity:
          preferredDuringSchedulingIgnoredDuringExecution:
          - weight: 100
            podAffinityTerm:
              topologyKey: kubernetes.io/hostname
              labelSelector:
                matchLabels:
                  {{- include "kelson.selector" . | nindent 18 }}
      securityContext:
        runAsNonRoot: true
        seccompProfile: {type: RuntimeDefault}
      containers:
      - name: scheduler
        image: {{ printf "%s:%s" .Values.image.repository (.Values.image.tag | default .Chart.AppVersion) | quote }}
        imagePullPolicy: {{ .Values.image.pullPolicy }}
        command:
        - kelson
        - scheduler
        - --config=/etc/kelson/scheduler.yaml
        - --leader-elect-resource-namespace={{ .Release.Namespace }}
        - --leader-elect-resource-name={{ $name }}
        - --metrics-listen={{ .Values.metrics.address }}:{{ .Values.metrics.port }}
        {{- range $gate, $isOn := .Values.featureGates }}
        - {{ printf "--feature-gates=%s=%t" $gate $isOn | quote }}
        {{- end }}
        env:
        - {name: KELSON_LOG, value: {{ .Values.logLevel | default "info" | quote }}}
        ports:
        - {name: metrics, containerPort: {{ .Values.metrics.port }}}
        readinessProbe:
          httpGet: {path: /readyz, port: metrics}
          periodSeconds: 5
          timeoutSeconds: 5
        livenessProbe:
          httpGet: {path: /livez, port: metrics}
          periodSeconds: 10
          timeoutSeconds: 10
          failureThreshold: 6
        resources: {{ toJson (.Values.resources | default dict) }}
        securityContext:
          allowPrivilegeEscalation: false
          readOnlyRootFilesystem: true
          capabilities: {drop: [ALL]}
        terminationMessagePolicy: FallbackToLogsOnError
        volumeMounts:
        - {name: configuration, mountPath: /etc/kelson, readOnly: true}
      volumes:
      - name: configuration
        configMap: {name: {{ $name }}}
