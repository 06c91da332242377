#!/usr/bin/env bash
# The step of action.yml. Its inputs are in the variables INPUT_*.
set -euo pipefail
here=$(dirname "$(realpath "$0")")

fail() {
  echo "::error::$1"
  exit 1
}

# Prints the first of these inputs that is given.
first_given() {
  local name variable
  for name in "$@"; do
    variable=INPUT_${name^^}
    [ -z "${!variable:-}" ] || { echo "$name" && return; }
  done
}

# Sets $kelson, and puts it on the PATH of later steps.
install_kelson() {
  local package=${INPUT_PACKAGE:-} sha256=${INPUT_SHA256:-} found
  [ -n "$package" ] || [ -z "$sha256" ] || fail "the input sha256 needs the input package"
  [ -n "$package" ] || read -r _ package sha256 < <(grep "^$(uname -m) " "$here/packages.txt") || true

  kelson=$folder/bin/kelson
  if [ -n "$package" ]; then
    if [[ $package == *://* ]]; then
      [ -n "$sha256" ] || fail "a package from a URL needs the input sha256"
      curl --fail --silent --show-error --location --retry 3 --proto =https --output "$folder/package" --url "$package"
      package=$folder/package
    fi
    [ -f "$package" ] || fail "$package is not a file"
    if [ -n "$sha256" ]; then
      found=$(sha256sum <"$package" | cut -d' ' -f1)
      [ "$found" = "${sha256,,}" ] || fail "the SHA-256 of the package is $found"
    fi
    tar -C "$folder" --strip-components=1 --no-same-owner -xz <"$package"
  elif found=$(command -v kelson); then
    mkdir "$folder/bin"
    ln -s "$(realpath "$found")" "$kelson"
  elif [ -d "$here/../../api/testing/tools" ]; then
    echo "::warning::Kelson is compiled, which takes many minutes. Name a package in the input package, or in packages.txt"
    make -C "$here/../.." install PREFIX="$folder"
  else
    fail "there is no Kelson to install: set the input package"
  fi
  "$kelson" --version
  echo "$folder/bin" >>"$GITHUB_PATH"
}

for variable in "${!INPUT_@}"; do
  [[ ! $variable =~ ^[A-Z0-9_]+$ ]] || [[ ${!variable} != *$'\n'* ]] || fail "$variable must be one line"
done
envtest=${INPUT_ENVTEST:-false} tools=${INPUT_TOOLS:-false} config=${INPUT_CONFIG:-}
[[ $tools =~ ^(false|real|simulated)$ ]] || fail "the input tools must be real, simulated or false"
[ -z "$config" ] || [ -f "$config" ] || fail "the input config, $config, is not a file"

# The inputs choose between a cluster of `kelson cluster create` and one of kind.
cluster=${INPUT_CLUSTER-(automatic)}
own_input=$(first_given nodes kubernetes_version)
[ -z "$cluster" ] || [ "$cluster" = "(automatic)" ] || own_input=cluster
engineerd_input=$(first_given name image skipClusterCreation skipClusterDeletion skipClusterLogsExport quiet)
kind_input=$(first_given cluster_name node_image version kubeconfig wait verbosity kubectl_version install_only \
  ignore_failed_clean cloud_provider registry registry_image registry_name registry_port registry_enable_delete)
kind_input=${kind_input:-$engineerd_input}
if [ -n "$config" ]; then
  if grep -qE '^[^#]*kind\.x-k8s\.io/' "$config"; then kind_input=config; else own_input=config; fi
fi
if [ -n "$own_input" ] && [ -n "$kind_input" ]; then
  fail "the input $own_input is for a cluster of Kelson, and $kind_input for one of kind: use the action once for each"
fi
is_kind=false
# helm/kind-action needs no input at all.
if [ -n "$kind_input" ] || [ "$own_input${INPUT_PACKAGE:-}$cluster $envtest $tools" = "(automatic) false false" ]; then
  is_kind=true
  # shellcheck source=.ci/action/kind.sh
  source "$here/kind.sh"
  read_kind_inputs
fi

folder=$(mktemp -d "$RUNNER_TEMP/kelson.XXXXXX")
install_kelson

if [ "$envtest" != false ]; then
  [ "$envtest" != true ] || envtest=
  "$kelson" envtest "$folder/envtest" --with "$envtest" >/dev/null
  printf 'KUBEBUILDER_ASSETS=%s\nKELSON_ENVTEST=%s\n' "$folder/envtest" "$envtest" >>"$GITHUB_ENV"
fi

if [ "$tools" != false ] || $is_kind; then
  settings=$("$kelson" tools "$folder/tools")
  echo "$folder/tools" >>"$GITHUB_PATH"
  echo "kind=$folder/tools/kind" >>"$GITHUB_STATE"
  if [ "$tools" = false ]; then
    # The job has asked only for kind.
    rm "$folder"/tools/setup-envtest*
  else
    eval "$settings"
    export KELSON_KIND_NODES=$tools
    printf 'ENVTEST=%s\nENVTEST_VERSION=%s\nKELSON_KIND_NODES=%s\n' "${ENVTEST:?}" "${ENVTEST_VERSION:?}" "$tools" >>"$GITHUB_ENV"
  fi
fi

if $is_kind; then
  set_up_kind
elif [ -n "$cluster" ]; then
  # Several uses in one job share the file.
  kubeconfig=$RUNNER_TEMP/kelson.kubeconfig
  "$kelson" cluster create --kubeconfig "$kubeconfig" ${config:+"--config=$config"} \
    ${INPUT_NODES:+"--nodes=$INPUT_NODES"} ${INPUT_KUBERNETES_VERSION:+"--kubernetes-version=$INPUT_KUBERNETES_VERSION"} \
    -- "${cluster/#(automatic)/test}"
  echo "KUBECONFIG=$kubeconfig" >>"$GITHUB_ENV"
  echo "kubeconfig=$kubeconfig" >>"$GITHUB_OUTPUT"
fi
