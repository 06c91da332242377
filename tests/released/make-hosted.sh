#!/usr/bin/env bash
# Records a hosted cluster for tests/released: tests/released/make-hosted.sh KELSON VOLUMES BUCKET DIR.
# kubectl's context is a disposable host with the release's chart in the namespace `kelson`, and KELSON is connected to
# that region. VOLUMES has a folder for each PersistentVolume, and BUCKET has the objects below storage.url as files.
set -euo pipefail
kelson=$1 volumes=$2 bucket=$3 out=$(realpath "$4")
work=$(mktemp -d)
trap 'rm -rf "$work"' EXIT
host() { kubectl --namespace kelson "$@"; }
tenant() { kubectl --kubeconfig "$work/kubeconfig" "$@"; }
cluster() { KUBECONFIG=$work/kubeconfig "$kelson" cluster "$@"; }

cluster create shop --nodes 2
tenant create deployment web --image=nginx --replicas=3
tenant create secret generic key --from-literal=word=hush
tenant rollout status deployment web --timeout=120s
cluster backup shop prepared
tenant create configmap later
tenant get namespaces,nodes,deployments,replicasets,pods,services,configmaps,secrets,serviceaccounts -A --no-headers \
  -o custom-columns=KIND:kind,NAMESPACE:metadata.namespace,NAME:metadata.name,UID:metadata.uid | sort >"$out/hosted.txt"
cluster backups shop -o json >"$out/hosted-backups.json"
cluster show shop >"$out/hosted-cluster.json"

host scale deployment kelson-region --replicas 0
host wait --for=delete pod -l app.kubernetes.io/component=region
name=$(host get statefulsets -o 'jsonpath={.items[0].metadata.name}')
host get secrets,services,configmaps,statefulsets -o json | jq '.items |= map(
  select(.type != "helm.sh/release.v1" and .metadata.name != "kube-root-ca.crt")
  | del(.status, (.metadata | .uid, .resourceVersion, .ownerReferences)))' >"$work/objects.json"
host get deployment kelson-region -o 'jsonpath={..env[?(@.name=="KELSON_REGION")].value}' >"$work/values.json"
mkdir "$work/spec"
host get secret "$name" -o 'jsonpath={.data.cluster\.json}' | base64 -d >"$work/spec/cluster.json"

host scale statefulset "$name" --replicas 0
host wait --for=delete pod "$name-0" --timeout=60s
cp -a "$volumes/$(host get pvc "data-$name-0" -o 'jsonpath={.spec.volumeName}')" "$work/volume"
cp -a "$bucket" "$work/bucket"
tar --sparse --sort=name --owner=0 --group=0 --numeric-owner -czf "$out/hosted.tar.gz" -C "$work" \
  objects.json values.json spec volume bucket
