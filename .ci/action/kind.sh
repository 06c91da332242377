#!/usr/bin/env bash
# The part of run.sh for the inputs of helm/kind-action and engineerd/setup-kind. It records in $GITHUB_STATE what
# post.sh deletes.
# shellcheck disable=SC2154 # run.sh sets kelson, folder, config and engineerd_input.

# Checks the inputs before anything is installed.
read_kind_inputs() {
  local input variable
  for input in install_only ignore_failed_clean cloud_provider registry registry_enable_delete skipClusterCreation \
    skipClusterDeletion skipClusterLogsExport quiet; do
    variable=INPUT_${input^^}
    [[ ${!variable:-false} =~ ^(true|false)$ ]] || fail "the input $input must be true or false"
  done
  [ -z "${INPUT_NAME:-}" ] || [ -z "${INPUT_CLUSTER_NAME:-}" ] || fail "set only one of name and cluster_name"
  [ -z "${INPUT_IMAGE:-}" ] || [ -z "${INPUT_NODE_IMAGE:-}" ] || fail "set only one of image and node_image"

  name=chart-testing
  [ -z "$engineerd_input" ] || name=kind
  name=${INPUT_CLUSTER_NAME:-${INPUT_NAME:-$name}}
  image=${INPUT_NODE_IMAGE:-${INPUT_IMAGE:-}}
  creates=true
  [ "${INPUT_INSTALL_ONLY:-}" != true ] && [ "${INPUT_SKIPCLUSTERCREATION:-}" != true ] || creates=false

  registry='' registry_name=${INPUT_REGISTRY_NAME:-kind-registry} registry_port=${INPUT_REGISTRY_PORT:-5000}
  if [ "${INPUT_REGISTRY:-}" = true ]; then
    [[ $registry_name =~ ^[a-zA-Z0-9][a-zA-Z0-9_.-]*$ ]] || fail "the input registry_name must be a host name"
    [[ $registry_port =~ ^[0-9]{1,5}$ ]] || fail "the input registry_port must be a number"
    command -v docker >/dev/null || fail "the input registry needs Docker"
    registry=$registry_name:$registry_port
  fi
  if ! $creates && { [ -n "$registry" ] || [ "${INPUT_CLOUD_PROVIDER:-}" = true ]; }; then
    fail "the inputs registry and cloud_provider need a cluster: remove them, or create one"
  fi
}

# A release of kind has a default node image. It applies to the clusters of later steps, too.
set_default_image() {
  local release=${INPUT_VERSION:-v0.31.0} version
  case $release in
    v0.28.* | v0.29.*) version=1.33.1 ;;
    v0.30.*) version=1.34.0 ;;
    v0.31.*) version=1.35.0 ;;
    v0.32.*) version=1.36.1 ;;
    v0.33.*) version=1.37.0 ;;
    *)
      [ -n "$image" ] || echo "::warning::Kelson lacks the default node image of kind $release: set node_image"
      return
      ;;
  esac
  [ -n "${INPUT_VERSION:-}" ] || [ -z "${KELSON_KIND_IMAGE:-}" ] || return 0
  export KELSON_KIND_IMAGE=kindest/node:v$version
  echo "KELSON_KIND_IMAGE=$KELSON_KIND_IMAGE" >>"$GITHUB_ENV"
}

install_kubectl() {
  [ -n "${INPUT_KUBECTL_VERSION:-}" ] || ! command -v kubectl >/dev/null || return 0
  "$kelson" node download --kubectl="${INPUT_KUBECTL_VERSION:-v1.35.0}" --to "$folder/bin"
  PATH=$folder/bin:$PATH
}

# Adds the settings that kind's file has no field for.
write_cluster_file() {
  local lines=() line
  [ "${INPUT_CLOUD_PROVIDER:-}" != true ] || lines+=("kindCluster: {loadBalancers: true}")
  if [ -n "$registry" ] && [ "${KELSON_KIND_NODES:-}" != simulated ]; then
    lines+=("registryMirrors: {'$registry': ['http://localhost:$registry_port']}")
  fi
  [ ${#lines[@]} != 0 ] || return 0

  if [ -n "${KELSON_KIND_CLUSTER_FILE:-}" ]; then
    for line in "${lines[@]}"; do
      grep -qF "$line" "$KELSON_KIND_CLUSTER_FILE" || fail "add this line to KELSON_KIND_CLUSTER_FILE: $line"
    done
  else
    export KELSON_KIND_CLUSTER_FILE=$folder/cluster.yaml
    printf '%s\n' "${lines[@]}" >"$KELSON_KIND_CLUSTER_FILE"
  fi
}

start_registry() {
  local container as_root=()
  container=$(docker run --detach --restart=always --name="$registry_name" \
    --publish="127.0.0.1:$registry_port:$registry_port" --env="REGISTRY_HTTP_ADDR=0.0.0.0:$registry_port" \
    --env="REGISTRY_STORAGE_DELETE_ENABLED=${INPUT_REGISTRY_ENABLE_DELETE:-false}" \
    -- "${INPUT_REGISTRY_IMAGE:-registry:2}")
  echo "registry=$container" >>"$GITHUB_STATE"

  # Steps push to the name from which nodes pull.
  [ "$EUID" = 0 ] || as_root=(sudo)
  grep -qxF "127.0.0.1 $registry_name" /etc/hosts ||
    printf '\n127.0.0.1 %s\n' "$registry_name" | "${as_root[@]}" tee -a /etc/hosts >/dev/null
  # Tools such as Tilt read this ConfigMap (KEP-1755).
  kubectl ${INPUT_KUBECONFIG:+"--kubeconfig=$INPUT_KUBECONFIG"} --namespace=kube-public create configmap \
    local-registry-hosting --from-literal="localRegistryHosting.v1=host: \"$registry\""
  echo "LOCAL_REGISTRY=$registry" >>"$GITHUB_OUTPUT"
}

set_up_kind() {
  local kind=$folder/tools/kind existing flags
  "$kind" version
  set_default_image
  install_kubectl

  # The end of the job also deletes a cluster that has failed or that a later step creates, but no earlier one.
  existing=$("$kind" get clusters)
  # Real nodes are root's. If root's clusters cannot be listed, the name counts as taken.
  if [ "${KELSON_KIND_NODES:-}" != simulated ]; then
    existing+=$'\n'$(KELSON_KIND_SUDO=true "$kind" get clusters || echo "$name")
  fi
  if [ "${INPUT_SKIPCLUSTERDELETION:-}" != true ] && ! grep -qxF -- "$name" <<<"$existing"; then
    echo "cluster=$name" >>"$GITHUB_STATE"
  fi
  $creates || return 0

  write_cluster_file
  flags=("--name=$name" "--wait=${INPUT_WAIT:-60s}" "--verbosity=${INPUT_VERBOSITY:-0}" "--quiet=${INPUT_QUIET:-false}")
  "$kind" create cluster "${flags[@]}" "--image=$image" "--config=$config" "--kubeconfig=${INPUT_KUBECONFIG:-}"
  echo "kubeconfig=${INPUT_KUBECONFIG:-${KUBECONFIG:-$HOME/.kube/config}}" >>"$GITHUB_OUTPUT"
  [ -z "$registry" ] || start_registry
}
