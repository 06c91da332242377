name: Kelson
description: Installs Kelson and creates a Kubernetes cluster. It takes the inputs of helm/kind-action, or its own.
# run.sh chooses the kind of cluster by the inputs that are given, so their defaults are in the scripts.
inputs:
  package:
    description: >-
      Path or https URL of the .tar.gz that `make package` writes. Without it: the package of packages.txt, the kelson
      on the PATH, or a build of this repository.
  sha256:
    description: SHA-256 of the package. A URL needs it.
  config:
    description: Configuration file of kind, or Kelson's file with pools, version and manifests.
  envtest:
    description: Sets KUBEBUILDER_ASSETS. `true` for the API server alone, or a value of KELSON_ENVTEST, such as `all`.
    default: 'false'
  tools:
    description: >-
      Provides Kelson as kind and setup-envtest: `real` or `simulated`, for the nodes of kind.
      Real nodes use sudo. Set `cluster` to '' if later steps create all clusters.
    default: 'false'

  # A cluster of `kelson cluster create`.
  cluster:
    description: Name of the cluster and of its context, by default `test`. Empty for no cluster.
    default: (automatic)
  nodes:
    description: Number of nodes of the first pool.
  kubernetes-version:
    description: Kubernetes version of the cluster.

  # A cluster of kind, as in helm/kind-action.
  cluster_name:
    description: Name of the cluster, by default `chart-testing`.
  node_image:
    description: kindest/node with the version of Kubernetes as its tag.
  version:
    description: Release of kind whose default version of Kubernetes applies, by default v0.31.0. kind is not installed.
  kubeconfig:
    description: The kubeconfig that gets the context.
  wait:
    description: Time after which a slow start gives a warning, by default 60s. The nodes are always waited for.
  verbosity:
    description: From 1 on, the cluster file is printed; from 3 on, debug logs.
  kubectl_version:
    description: kubectl to download. By default the runner's is kept, and v1.35.0 is downloaded if it has none.
  install_only:
    description: With `true`, no cluster is created.
  ignore_failed_clean:
    description: With `true`, a failed deletion at the end does not fail the job.
  cloud_provider:
    description: With `true`, Services of the type LoadBalancer get addresses.
  registry:
    description: With `true`, Docker runs a registry without TLS, from which the nodes pull.
  registry_image:
    description: Image of the registry, by default registry:2.
  registry_name:
    description: Its container and host name, by default kind-registry.
  registry_port:
    description: Its port, by default 5000.
  registry_enable_delete:
    description: With `true`, it allows deletions.

  # The same, as in engineerd/setup-kind. With one of these inputs, the default name is `kind`.
  name:
    description: The same as cluster_name.
  image:
    description: The same as node_image.
  skipClusterCreation:
    description: The same as install_only.
  skipClusterDeletion:
    description: With `true`, the cluster stays at the end of the job.
  skipClusterLogsExport:
    description: Without effect. Logs are never uploaded.
  quiet:
    description: With `true`, kind prints nothing.
outputs:
  kubeconfig:
    description: Path of the cluster's kubeconfig.
  LOCAL_REGISTRY:
    description: Name and port of the registry.
# Only an action in JavaScript has a step at the end of the job.
runs:
  using: node24
  main: main.mjs
  post: post.mjs
