# A workflow with every input and output of the action. `make lint` checks both with actionlint.
name: Test
on: push
jobs:
  test:
    runs-on: ubuntu-24.04
    steps:
      - uses: actions/checkout@v5
      - id: kelson
        uses: ./.ci/action
        with:
          package: ${{ vars.KELSON_PACKAGE_URL }}
          sha256: ${{ vars.KELSON_PACKAGE_SHA256 }}
          cluster: test
          config: test/cluster.yaml
          nodes: 50
          kubernetes-version: '1.36'
          envtest: all
          tools: real
      - run: kubectl --kubeconfig "$FILE" get nodes
        env:
          FILE: ${{ steps.kelson.outputs.kubeconfig }}
      - run: go test ./...
      - if: always()
        run: kelson cluster delete test --ignore-not-found
  in-place-of-helm-kind-action:
    runs-on: ubuntu-24.04
    steps:
      - uses: actions/checkout@v5
      - id: kind
        uses: ./.ci/action
        with:
          version: v0.32.0
          config: test/kind.yaml
          kubeconfig: test/kubeconfig
          node_image: kindest/node:v1.36.1
          cluster_name: e2e
          wait: 300s
          verbosity: 1
          kubectl_version: v1.36.1
          registry: true
          registry_image: registry:2
          registry_name: kind-registry
          registry_port: 5001
          registry_enable_delete: true
          install_only: false
          ignore_failed_clean: true
          cloud_provider: true
      - run: docker push "$REGISTRY/app:1"
        env:
          REGISTRY: ${{ steps.kind.outputs.LOCAL_REGISTRY }}
  in-place-of-setup-kind:
    runs-on: ubuntu-24.04
    steps:
      - uses: actions/checkout@v5
      - uses: ./.ci/action
        with:
          name: e2e
          image: kindest/node:v1.36.1
          skipClusterCreation: false
          skipClusterDeletion: true
          skipClusterLogsExport: true
          quiet: true
