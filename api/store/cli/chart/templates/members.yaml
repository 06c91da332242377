{{- $name := include "kelson-store.name" . }}
{{- $scheme := include "kelson-store.scheme" . }}
{{- $host := printf "$(ETCD_NAME).%s" (include "kelson-store.domain" .) }}
{{- $selector := include "kelson-store.selector" (list . "member") | fromYaml -}}
apiVersion: v1
kind: ServiceAccount
metadata:
  {{- include "kelson-store.metadata" (list . "") | nindent 2 }}
  annotations: {{ toJson .Values.serviceAccount.annotations }}
---
# Only a starting member needs these, so scaling restarts no pod.
apiVersion: v1
kind: ConfigMap
metadata:
  {{- include "kelson-store.metadata" (list . "") | nindent 2 }}
data:
  ETCD_INITIAL_CLUSTER: {{ include "kelson-store.members" . | quote }}
  ETCD_INITIAL_CLUSTER_STATE: {{ .Values.initialClusterState }}
---
apiVersion: apps/v1
kind: StatefulSet
metadata:
  {{- include "kelson-store.metadata" (list . "") | nindent 2 }}
spec:
  replicas: {{ .Values.replicas }}
  serviceName: {{ $name }}-members
  # No member becomes ready without others.
  podManagementPolicy: Parallel
  minReadySeconds: {{ .Values.minReadySeconds }}
  selector:
    matchLabels: {{ toJson $selector }}
  template:
    metadata:
      {{- include "kelson-store.podMetadata" (list . "member") | nindent 6 }}
    spec:
      {{- include "kelson-store.pod" . | nindent 6 }}
      serviceAccountName: {{ $name }}
      {{- $apart := dict "topologyKey" "kubernetes.io/hostname" "labelSelector" (dict "matchLabels" $selector) }}
      {{- if eq .Values.antiAffinity "preferred" }}{{ $apart = dict "weight" 100 "podAffinityTerm" $apart }}{{ end }}
      {{- $rule := printf "%sDuringSchedulingIgnoredDuringExecution" .Values.antiAffinity }}
      {{- $terms := append (dig "podAntiAffinity" $rule list .Values.affinity) $apart }}
      affinity: {{ merge (dict "podAntiAffinity" (dict $rule $terms)) .Values.affinity | toJson }}
      {{- with .Values.topologySpreadConstraints }}
      topologySpreadConstraints: {{ toJson . }}
      {{- end }}
      containers:
      - name: store
        {{- include "kelson-store.container" . | nindent 8 }}
        command: [kelson-store, cluster, run]
        args:
        {{- with include "kelson-store.location" .Values.restore }}
        - {{ printf "--restore-from=%s" . | quote }}
        {{- if $.Values.restore.keySecret }}
        - --key-file=/backup-key/key
        {{- else if hasPrefix "s3://" . }}{{ fail "a restore from S3 needs restore.keySecret" }}
        {{- end }}
        {{- end }}
        {{- range concat .Values.restore.extraArgs (list "--") .Values.extraArgs }}
        - {{ quote . }}
        {{- end }}
        envFrom:
        - configMapRef: {name: {{ $name }}}
        {{- if include "kelson-store.foundsOnce" . }}
        # It overrides the initial cluster state at each start of the container.
        - configMapRef: {name: {{ $name }}-founded, optional: true}
        {{- end }}
        {{- with .Values.restore.credentialsSecret }}
        - secretRef: {name: {{ quote . }}}
        {{- end }}
        env:
        - {name: ETCD_NAME, valueFrom: {fieldRef: {fieldPath: metadata.name}}}
        - {name: ETCD_DATA_DIR, value: /var/lib/kelson/store}
        - {name: ETCD_LISTEN_CLIENT_URLS, value: "{{ $scheme }}://{{ .Values.listenAddress }}:2379"}
        - {name: ETCD_LISTEN_PEER_URLS, value: "https://{{ .Values.listenAddress }}:2380"}
        - {name: ETCD_LISTEN_METRICS_URLS, value: "http://{{ .Values.listenAddress }}:2381"}
        - {name: ETCD_ADVERTISE_CLIENT_URLS, value: "{{ $scheme }}://{{ $host }}:2379"}
        - {name: ETCD_INITIAL_ADVERTISE_PEER_URLS, value: "https://{{ $host }}:2380"}
        - {name: ETCD_QUOTA_BACKEND_BYTES, value: {{ int64 .Values.quotaBytes | quote }}}
        - {name: ETCD_AUTO_COMPACTION_RETENTION, value: {{ quote .Values.autoCompactionRetention }}}
        - {name: ETCD_LOG_LEVEL, value: {{ .Values.logLevel }}}
        {{- include "kelson-store.peerEnv" . | nindent 8 }}
        - {name: ETCD_PEER_CLIENT_CERT_AUTH, value: "true"}
        # The common name identifies a member. Reverse lookups of pod addresses are ambiguous.
        - {name: ETCD_PEER_CERT_ALLOWED_CN, value: {{ include "kelson-store.peerCommonName" . | quote }}}
        - {name: ETCD_PEER_SKIP_CLIENT_SAN_VERIFICATION, value: "true"}
        {{- if eq $scheme "https" }}
        - {name: ETCD_CERT_FILE, value: /tls/server/tls.crt}
        - {name: ETCD_KEY_FILE, value: /tls/server/tls.key}
        - {name: ETCDCTL_CACERT, value: /tls/server/ca.crt}
        {{- end }}
        {{- if eq .Values.tls.clients "mutual" }}
        - {name: ETCD_CLIENT_CERT_AUTH, value: "true"}
        - {name: ETCD_TRUSTED_CA_FILE, value: /tls/server/ca.crt}
        - {name: ETCDCTL_CERT, value: /tls/server/tls.crt}
        - {name: ETCDCTL_KEY, value: /tls/server/tls.key}
        {{- end }}
        - {name: ETCDCTL_ENDPOINTS, value: $(ETCD_ADVERTISE_CLIENT_URLS)}
        {{- range .Values.extraEnv }}
        - {{ toJson . }}
        {{- end }}
        ports:
        - {name: client, containerPort: 2379}
        - {name: peer, containerPort: 2380}
        - {name: metrics, containerPort: 2381}
        startupProbe:
          httpGet: {path: /livez, port: metrics}
          periodSeconds: 2
          timeoutSeconds: 2
          failureThreshold: 900
        livenessProbe:
          httpGet: {path: /livez, port: metrics}
          timeoutSeconds: 10
          failureThreshold: 12
        readinessProbe:
          httpGet: {path: /readyz, port: metrics}
          periodSeconds: 3
          timeoutSeconds: 5
        resources: {{ toJson .Values.resources }}
        volumeMounts:
        - {name: data, mountPath: /var/lib/kelson}
        - {name: peer-tls, mountPath: /tls/peer, readOnly: true}
        {{- if eq $scheme "https" }}
        - {name: server-tls, mountPath: /tls/server, readOnly: true}
        {{- end }}
        {{- include "kelson-store.backupMounts" (list . "restore") | nindent 8 }}
      volumes:
      - {name: peer-tls, secret: {secretName: {{ include "kelson-store.secret" (list . "peer") }}}}
      {{- if eq $scheme "https" }}
      - {name: server-tls, secret: {secretName: {{ include "kelson-store.secret" (list . "server") }}}}
      {{- end }}
      {{- include "kelson-store.backupVolumes" (list . "restore") | nindent 6 }}
  volumeClaimTemplates:
  - metadata: {name: data}
    spec:
      accessModes: [ReadWriteOnce]
      {{- with .Values.persistence.storageClassName }}
      storageClassName: {{ quote . }}
      {{- end }}
      resources:
        requests: {storage: {{ quote .Values.persistence.size }}}
---
apiVersion: policy/v1
kind: PodDisruptionBudget
metadata:
  {{- include "kelson-store.metadata" (list . "") | nindent 2 }}
spec:
  maxUnavailable: 1
  selector:
    matchLabels: {{ toJson $selector }}
