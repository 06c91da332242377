#!/usr/bin/env bash
# Records an adopted member for tests/released: tests/released/make-adopted.sh DIR.
# Run it on a disposable kubeadm machine that the release has adopted. It stops the control plane, and records its keys.
# Give kubeadm a certificateValidityPeriod and a caCertificateValidityPeriod of a century, so that the test keeps working.
set -euo pipefail
out=$(realpath "$1") pki=/etc/kubernetes/pki/etcd
ctl() { etcdctl --cacert $pki/ca.crt --cert $pki/peer.crt --key $pki/peer.key "$@"; }
wait_closed() { while ss -Hltn | grep -qE ":($1) "; do sleep 0.2; done; }

kubectl create configmap after-the-adoption
mkdir /etc/kubernetes/stopped
mv /etc/kubernetes/manifests/kube-*.yaml /etc/kubernetes/stopped
wait_closed 6443
# Later revisions can only delete the keys of expired leases.
revision=$(ctl get none -w json | jq .header.revision)
echo "$revision $(ctl get "" --prefix --rev "$revision" | sha256sum | cut -d' ' -f1)" >"$out/adopted.txt"
mv /etc/kubernetes/manifests/etcd.yaml /etc/kubernetes/stopped
wait_closed '2379|2480'
while find /proc/[0-9]*/fd -lname "/var/lib/etcd/*" 2>/dev/null | grep . >/dev/null; do sleep 0.2; done
tar --sparse --sort=name -czf "$out/adopted.tar.gz" -C / --transform 's|/stopped|/manifests|' \
  var/lib/etcd etc/kubernetes/stopped "${pki#/}"
