# Makes a draft of a GitHub release for a tag such as v1.2.3, in the repository that runs it.
# `make lint` checks it with actionlint; it has not run on GitHub.
name: Publish
on:
  push:
    tags: ['v[0-9]*']
permissions:
  contents: read
jobs:
  build:
    runs-on: ubuntu-24.04
    # The packages need the glibc of the system that builds them. The check in a bare root needs mounts.
    container:
      image: rust:1-bookworm
      options: --privileged
    env:
      CARGO_TARGET_DIR: /tmp/target
    steps:
      - uses: actions/checkout@v5
        with:
          persist-credentials: false
      - name: Check that Cargo.toml and the changelog have the tag's version
        run: |
          grep -Fx "version = \"${GITHUB_REF_NAME#v}\"" Cargo.toml
          grep -E "^## ${GITHUB_REF_NAME#v} \([0-9]{4}-" CHANGELOG.md
      - uses: actions/setup-go@v6
        with:
          go-version-file: tests/upstream/go.mod
          cache: false
      - run: git config --global --add safe.directory "$PWD"
      - name: Check the dependencies for security advisories
        run: make advisories
      - run: make release CHECK=1
      - uses: actions/upload-artifact@v4
        with:
          name: release
          path: /tmp/target/releases
          if-no-files-found: error
  # Only this job may write, and it runs no code of the repository or its dependencies.
  publish:
    needs: build
    runs-on: ubuntu-24.04
    permissions:
      contents: write
    env:
      GH_TOKEN: ${{ github.token }}
      GH_REPO: ${{ github.repository }}
    steps:
      - uses: actions/download-artifact@v5
        with:
          name: release
      - run: |
          cd "${GITHUB_REF_NAME#v}"
          sha256sum --check --strict SHA256SUMS
          gh release create "$GITHUB_REF_NAME" ./* --draft --verify-tag --title "Kelson ${GITHUB_REF_NAME#v}" \
            --notes "Read the [changelog]($GITHUB_SERVER_URL/$GH_REPO/blob/$GITHUB_REF_NAME/CHANGELOG.md) before you upgrade."
