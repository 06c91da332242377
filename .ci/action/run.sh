#!/usr/bin/env bash
# The step of action.yml. Its inputs are in the variables INPUT_*.
set -euo pipefail

fail() {
  echo "::error::$1"
  exit 1
}

package=${INPUT_PACKAGE:-} envtest=${INPUT_ENVTEST:-false}
[ -n "$package" ] || fail "the input package is empty"
[[ $envtest != *$'\n'* ]] || fail "the input envtest must be one line"
tools=${INPUT_TOOLS:-false}
[[ $tools =~ ^(false|real|simulated)$ ]] || fail "the input tools must be real, simulated or false"
folder=$(mktemp -d "$RUNNER_TEMP/kelson.XXXXXX")

if [[ $package == *://* ]]; then
  [ -n "${INPUT_SHA256:-}" ] || fail "a package from a URL needs the input sha256"
  curl --fail --silent --show-error --location --retry 3 --proto =https --output "$folder/package" --url "$package"
  package=$folder/package
fi
[ -f "$package" ] || fail "$package is no file"
if [ -n "${INPUT_SHA256:-}" ]; then
  found=$(sha256sum <"$package" | cut -d' ' -f1)
  [ "$found" = "${INPUT_SHA256,,}" ] || fail "the SHA-256 of the package is $found"
fi
tar -C "$folder" --strip-components=1 --no-same-owner -xz <"$package"
kelson=$folder/bin/kelson
"$kelson" --version
echo "$folder/bin" >>"$GITHUB_PATH"

if [ "$envtest" != false ]; then
  [ "$envtest" != true ] || envtest=
  "$kelson" envtest "$folder/envtest" --with "$envtest" >/dev/null
  printf 'KUBEBUILDER_ASSETS=%s\nKELSON_ENVTEST=%s\n' "$folder/envtest" "$envtest" >>"$GITHUB_ENV"
fi

if [ "$tools" != false ]; then
  flags=()
  [ "$tools" = simulated ] || [ "$EUID" = 0 ] || flags=(--sudo)
  settings=$("$kelson" tools "${flags[@]}" "$folder/tools")
  eval "$settings"
  echo "$folder/tools" >>"$GITHUB_PATH"
  printf 'ENVTEST=%s\nENVTEST_VERSION=%s\nKELSON_KIND_NODES=%s\n' "${ENVTEST:?}" "${ENVTEST_VERSION:?}" "$tools" >>"$GITHUB_ENV"
fi

if [ -n "${INPUT_CLUSTER:-}" ]; then
  # Several uses in one job share the file.
  kubeconfig=$RUNNER_TEMP/kelson.kubeconfig
  "$kelson" cluster create --kubeconfig "$kubeconfig" ${INPUT_CONFIG:+"--config=$INPUT_CONFIG"} \
    ${INPUT_NODES:+"--nodes=$INPUT_NODES"} ${INPUT_KUBERNETES_VERSION:+"--kubernetes-version=$INPUT_KUBERNETES_VERSION"} \
    -- "$INPUT_CLUSTER"
  echo "KUBECONFIG=$kubeconfig" >>"$GITHUB_ENV"
  echo "kubeconfig=$kubeconfig" >>"$GITHUB_OUTPUT"
fi
