# Makes a draft of a GitHub release for a tag such as v1.2.3 from the files that pass the gate.
# `make lint` checks it with actionlint; it has not run on GitHub.
name: Publish
on:
  push:
    tags: ['v[0-9]*']
permissions:
  contents: read
jobs:
  build:
    # GitHub ends a job on its own runners after six hours, which the build and the gate can exceed. The variable
    # RELEASE_RUNNER names a self-hosted one.
    runs-on: ${{ vars.RELEASE_RUNNER || 'ubuntu-24.04' }}
    timeout-minutes: 720
    # The gate needs root, mounts and network namespaces. containerd cannot mount its layers on the container's own.
    container:
      image: rust:1-bookworm
      options: --privileged --volume /tmp
    env:
      XDG_CACHE_HOME: /tmp/cache
    steps:
      - uses: actions/checkout@v5
        with:
          persist-credentials: false
          # The gate compiles the last release.
          fetch-depth: 0
      - name: Check that Cargo.toml and the changelog have the tag's version
        run: |
          grep -Fx "version = \"${GITHUB_REF_NAME#v}\"" Cargo.toml
          grep -E "^## ${GITHUB_REF_NAME#v} \([0-9]{4}-" CHANGELOG.md
      - uses: actions/setup-go@v6
        with:
          go-version-file: tests/upstream/go.mod
          cache: false
      - uses: mamba-org/setup-micromamba@v2
        with:
          micromamba-binary-path: /usr/local/bin/micromamba
          init-shell: none
      - run: git config --global --add safe.directory "$PWD"
      - run: rustup component add llvm-tools && rustup target add aarch64-unknown-linux-gnu
      - name: Install Python and Node.js
        run: |
          micromamba create --yes --prefix /opt/tools --channel conda-forge "python=$(cat .python-version)" nodejs=26
          echo /opt/tools/bin >>"$GITHUB_PATH"
      - name: Check the dependencies for security advisories
        run: make advisories
      - name: Build the files, and run the gate on them
        run: make release-check AGAIN=1
      - run: cp -RL /tmp/cache/kelson/suites/approved /tmp/release
      - uses: actions/upload-artifact@v4
        with:
          name: release
          path: /tmp/release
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
          sha256sum --check --strict SHA256SUMS
          gh release create "$GITHUB_REF_NAME" ./* --draft --verify-tag --title "Kelson ${GITHUB_REF_NAME#v}" \
            --notes "Read the [changelog]($GITHUB_SERVER_URL/$GH_REPO/blob/$GITHUB_REF_NAME/CHANGELOG.md) before you upgrade."
