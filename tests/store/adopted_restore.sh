# shellcheck shell=sh
# Runs under `sh -e` in the namespaces of `private_machine`, with the kelson binary as $0. The adoption's agent moves a
# store to the etcd pod. This script then runs the command from that manifest, as the kubelet would.
kelson=$0 manifests=/etc/kubernetes/manifests state=/etc/kubernetes/kelson
client=https://127.0.0.1:2379 peer=https://127.0.0.1:2380
trap 'tail -n 5 ./*.log >&2' EXIT
ip link set lo up
mkdir -p $manifests $state/stopped

write_manifest() {
  cat >"$manifests/$1.yaml" <<END
metadata: {name: $1, namespace: kube-system}
spec:
  hostNetwork: true
  volumes: [{name: data, hostPath: {path: /var/lib/etcd}}]
  containers:
  - name: $1
    image: registry.example/$1:v1.34.0
    volumeMounts: [{name: data, mountPath: /var/lib/etcd}]
    command:
$(printf '    - %s\n' "$@")
END
}

request() {
  cat <<END
{"operation": $1, "program": {"folder": "/opt/kelson/adopt-0", "loader": "/lib/ld.so"},
 "members": [{"name": "a", "client_url": "$client", "peer_url": "$peer"}], "ready_timeout": {"secs": 60, "nanos": 0}}
END
}

# Waits for a text in a file, while the last background process runs.
wait_for() {
  deadline=$(($(date +%s) + 60))
  until grep -qs "$1" "$2"; do
    kill -0 $!
    [ "$(date +%s)" -lt $deadline ]
    sleep 0.05
  done
}

ctl() { "$KELSON_TEST_ETCDCTL" --endpoints=$client --insecure-skip-tls-verify --dial-timeout=30s "$@"; }
restore() { "$KELSON_TEST_ETCDUTL" snapshot restore saved.db --data-dir "$1" 2>restore.log; }
stop() { kill -KILL $! && { wait $! || true; }; }

start() {
  rm -f store.log
  # shellcheck disable=SC2046 # Each flag is one word.
  "$kelson" store $(grep -E '^ *- "?--' $manifests/etcd.yaml | sed 's/^ *- //; s/"//g') "$@" 2>store.log &
  wait_for 'ready to serve' store.log
}

# Also overwrites the value, so that the next restore has something to undo.
assert_serves() {
  echo "expecting $1 $2" >&2
  start
  [ "$(ctl get key --print-value-only)" = "$1" ]
  # Later steps of `kelson adopt` find the member by its name, which etcdutl has replaced with "default".
  ctl member list | grep ', a, '
  ctl put key later
  stop
}

write_manifest kube-apiserver --advertise-address=127.0.0.1 --etcd-servers=$client
write_manifest kube-controller-manager
write_manifest kube-scheduler
write_manifest etcd --name=a --data-dir=/var/lib/etcd --auto-tls --peer-auto-tls --initial-cluster=a=$peer \
  --listen-client-urls=$client --advertise-client-urls=$client \
  --listen-peer-urls=$peer --initial-advertise-peer-urls=$peer

# After the cut-over, Kelson's data is in a subfolder, beside etcd's outdated member folder.
echo '{"phase": "adopted", "started": 1, "hosts": {"a": "127.0.0.1"}}' >$state/record.json
start --data-dir=/var/lib/etcd/kelson
ctl put key saved
ctl snapshot save saved.db 2>save.log
ctl put key later
stop
restore outdated
mv outdated/member etcd/

"$kelson" adopt --on-machine "$(request '{"Switch": "Adopted"}')" >agent.log &
wait_for kelson.dev/adopted $manifests/etcd.yaml
stop
assert_serves later "after the adoption"

restore elsewhere
mv etcd/member member.old
mv elsewhere/member etcd/
"$kelson" adopt --on-machine "$(request '"StopEtcd"')" >revert.log
assert_serves saved "from a replaced member folder"
# Until that start, the first step of a revert could not know which data set to use.
grep 'two data sets' revert.log

mv etcd etcd.old
restore etcd
assert_serves saved "from a new data directory"
