# 1, 3, 5 or 7. Change it with `helm upgrade`, which removes members before it stops their pods.
replicas: 3

# The store's image of `make package`. Import it on the nodes, or push it to your registry and name it here.
image:
  repository: localhost/kelson-store
  # Empty for the version of the chart.
  tag: ""
  pullPolicy: IfNotPresent
imagePullSecrets: []

# The prefix of all names; by default RELEASE-store. Neither it nor the domain can change later.
fullnameOverride: ""
clusterDomain: cluster.local
# "[::]" for pods with IPv6.
listenAddress: 0.0.0.0

# With `new`, members found a cluster once, and wait if all volumes are lost later.
# With `existing` they never found one.
initialClusterState: new
quotaBytes: 2147483648
# History to keep. Use "0" if a client compacts, as kube-apiserver does.
autoCompactionRetention: 1h
logLevel: info
# Further flags of etcd, such as --max-txn-ops=1024.
extraArgs: []
extraEnv: []

persistence:
  # At least three times the quota.
  size: 8Gi
  # Empty for the default class.
  storageClassName: ""

# Members always use mutual TLS with each other.
tls:
  # mutual: clients need a certificate. server: TLS without client certificates. none: plain text.
  clients: mutual
  # Further DNS names and IP addresses in the generated server certificate.
  extraNames: []
  extraAddresses: []
  # Secrets with tls.crt, tls.key and ca.crt, in place of generated ones. `admin` is the client certificate for backups.
  existingSecrets: {server: "", peer: "", admin: ""}
  # Only certificates with this common name count as members. By default NAME-peer.NAMESPACE.
  peerCommonName: ""

# A continuous backup, from which any recorded revision can be restored.
backup:
  # s3://BUCKET/PREFIX?endpoint=URL&region=NAME, or a folder in existingClaim. Empty for no backups.
  location: ""
  existingClaim: ""
  # A Secret whose entry `key` encrypts the backup. Keep a copy outside the cluster.
  keySecret: ""
  # A Secret with variables for the recorder, such as AWS_ACCESS_KEY_ID and AWS_SECRET_ACCESS_KEY.
  credentialsSecret: ""
  interval: 10s
  snapshotInterval: 6h
  retention: 48h
  # Such as --user=root, with ETCDCTL_PASSWORD in credentialsSecret.
  extraArgs: []
  resources:
    requests: {cpu: 20m, memory: 64Mi}

# The data with which a new cluster begins. It is used only when all volumes are empty. After the first
# installation it is used again only if it is the same as `backup`, without extraArgs.
restore:
  # As for `backup`. Without keySecret, it is the path of an etcd snapshot in existingClaim.
  location: ""
  # All members mount it read-only.
  existingClaim: ""
  keySecret: ""
  credentialsSecret: ""
  # --to-time, --to-revision or --history. The default is the newest point.
  extraArgs: []

service:
  type: ClusterIP
  port: 2379
  annotations: {}

# A ServiceMonitor and a PrometheusRule, for the Prometheus Operator.
monitoring:
  enabled: false
  labels: {}

serviceAccount:
  annotations: {}

resources:
  requests: {cpu: 100m, memory: 256Mi}
# For volumes that ignore fsGroup and belong to root, set runAsUser to 0 and runAsNonRoot to false.
podSecurityContext:
  runAsNonRoot: true
  runAsUser: 65532
  runAsGroup: 65532
  fsGroup: 65532
  fsGroupChangePolicy: OnRootMismatch
  seccompProfile: {type: RuntimeDefault}
# The pause between two members in an upgrade. DNS caches may have the previous address of a pod for this long.
minReadySeconds: 30
podLabels: {}
podAnnotations: {}
priorityClassName: ""
nodeSelector:
  kubernetes.io/os: linux
tolerations: []
# Whether members must run on different nodes: preferred or required.
antiAffinity: preferred
affinity: {}
topologySpreadConstraints: []
# For members and the recorder, for example with the CA of an S3 endpoint.
extraVolumes: []
extraVolumeMounts: []
