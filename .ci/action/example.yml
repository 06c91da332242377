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
