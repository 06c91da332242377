# Pods choose this scheduler by spec.schedulerName. The default is that of manifests for KAI Scheduler.
schedulerName: kai-scheduler

# The image of `make package`. Import it on the nodes, or push it to your registry and name it here.
image:
  repository: localhost/kelson
  # Empty for the version of the chart.
  tag: ""
  pullPolicy: IfNotPresent
imagePullSecrets: []

# One replica schedules, and the others wait for its lease.
replicas: 2

# Which of the CRDs and PriorityClasses are installed. None is deleted with the release.
#   missing  those that the cluster lacks or that this release has installed. None if Helm cannot read the cluster
#   all      all, without a check. They would replace those of KAI
#   none
kinds: missing

# The arguments of the plugin Queues, such as defaultQueue.
queues: {}
# Further plugins of the profile, and their entries of pluginConfig.
plugins: [GPUPacking, SmallestTopologyDomain]
pluginConfig: []
# Gates that differ from the defaults of the cluster's version, such as {GenericWorkload: true}.
featureGates: {}
# Further kinds that own pods, which the scheduler may then read: [{apiGroup: example.com, resources: [trainings]}].
ownerKinds: []
logLevel: info

# Fractions of GPUs on real nodes. The other fields are those of the argument gpuSharing of the plugin Queues.
gpuSharing:
  enabled: false
  image: debian:stable-slim
  runtimeClassName: nvidia
  cdi: false

metrics:
  # "[::]" for pods with IPv6.
  address: 0.0.0.0
  port: 10259
  # For the Prometheus Operator. Its Prometheus may select monitors by labels.
  serviceMonitor:
    enabled: false
    labels: {}

resources:
  requests: {cpu: 100m, memory: 256Mi}
priorityClassName: ""
nodeSelector:
  kubernetes.io/os: linux
tolerations: []
