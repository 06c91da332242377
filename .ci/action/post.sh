#!/usr/bin/env bash
# The step at the end of the job. The variables STATE_* have what run.sh has recorded.
set -uo pipefail
kind=${STATE_kind:-} status=0
[ -n "$kind" ] || exit 0

# helm/kind-action and others install kind itself, and put it before ours.
if found=$(command -v kind) && [[ $(realpath "$found") != */kind-kelson ]]; then
  echo "::warning::A later step has put $found on the PATH, so its clusters were not Kelson's. Replace that step with this action"
fi

[ -z "${STATE_registry:-}" ] || docker rm --force -- "$STATE_registry" || status=1
[ -z "${STATE_cluster:-}" ] || "$kind" delete cluster "--name=$STATE_cluster" "--kubeconfig=${INPUT_KUBECONFIG:-}" || status=1
[ "${INPUT_IGNORE_FAILED_CLEAN:-}" = true ] || exit $status
