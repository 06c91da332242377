name: Kelson
description: Installs a package of Kelson and creates a Kubernetes cluster, or provides it as kind and setup-envtest.
inputs:
  package:
    description: Path or https URL of the .tar.gz that `make package` writes.
    required: true
  sha256:
    description: SHA-256 of the package. A URL needs it.
    default: ''
  cluster:
    description: Name of the cluster and of its context. Empty for no cluster.
    default: test
  config:
    description: File with pools, version and manifests of the cluster.
    default: ''
  nodes:
    description: Number of nodes of the first pool.
    default: ''
  kubernetes-version:
    description: Kubernetes version of the cluster.
    default: ''
  envtest:
    description: Sets KUBEBUILDER_ASSETS. `true` for the API server alone, or a value of KELSON_ENVTEST, such as `all`.
    default: 'false'
  tools:
    description: >-
      Provides Kelson as kind and setup-envtest: `real` or `simulated`, for the nodes of kind.
      Real nodes use sudo. Set `cluster` to '' if kind creates all clusters.
    default: 'false'
outputs:
  kubeconfig:
    description: Path of the cluster's kubeconfig. Later steps have it in KUBECONFIG.
    value: ${{ steps.run.outputs.kubeconfig }}
runs:
  using: composite
  steps:
    - id: run
      shell: bash
      run: bash "$GITHUB_ACTION_PATH/run.sh"
      # A shell never sees an input as code.
      env:
        INPUT_PACKAGE: ${{ inputs.package }}
        INPUT_SHA256: ${{ inputs.sha256 }}
        INPUT_CLUSTER: ${{ inputs.cluster }}
        INPUT_CONFIG: ${{ inputs.config }}
        INPUT_NODES: ${{ inputs.nodes }}
        INPUT_KUBERNETES_VERSION: ${{ inputs.kubernetes-version }}
        INPUT_ENVTEST: ${{ inputs.envtest }}
        INPUT_TOOLS: ${{ inputs.tools }}
