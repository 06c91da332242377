#!/usr/bin/env bash
# Writes the data of one released build for tests/released: tests/released/make.sh KELSON ETCDCTL DIR, where KELSON is that build.
# The addresses are part of the data: members keep their peer URLs. `etcd` and `faketime` must be on the PATH.
set -euo pipefail
here=$(dirname "$(realpath "$0")") kelson=$(realpath "$1") etcdctl=$(realpath "$2") out=$(realpath -m "$3")
mkdir -p "$out"
work=$(mktemp -d)
end() {
  for job in $(jobs -p); do pkill -P "$job" || kill "$job" || true; done 2>/dev/null
  wait
  rm -rf "$work"
}
trap end EXIT
cd "$work"
ctl() { "$etcdctl" --endpoints "$endpoint" "$@"; }
pack() { tar --sparse --sort=name --owner=0 --group=0 --numeric-owner -czf "$out/$1.tar.gz" "${@:2}"; }
healthy() { for _ in $(seq 200); do ctl endpoint health >/dev/null 2>&1 && return; sleep 0.1; done; echo "no store at $endpoint" >&2; exit 1; }

# Keys at many revisions, one deleted and one made again, a compaction, a lease, users and roles.
fill() {
  for round in 1 2 3; do
    for tens in $(seq 0 9); do
      { echo; for ones in $(seq 0 9); do echo "put k/$tens$ones \"value $round of $tens$ones\""; done; echo; echo; } | ctl txn >/dev/null
    done
  done
  ctl del k/03 >/dev/null
  ctl put k/03 again >/dev/null
  ctl del k/04 >/dev/null
  ctl compact 12 >/dev/null
  head -c 40000 /dev/zero | tr '\0' x | ctl put large >/dev/null
  lease=$(ctl lease grant 8000000 | cut -d' ' -f2)
  ctl put --lease "$lease" held "by a lease" >/dev/null
  ctl role add reader >/dev/null
  ctl role grant-permission reader --prefix=true read k/ >/dev/null
  ctl user add ann:secret >/dev/null
  ctl user grant-role ann reader >/dev/null
}
everything() { "$here/everything.sh" "$etcdctl" "$endpoint"; }

member() { # address, name, initial cluster
  "$kelson" store --name "$2" --data-dir "$2" --snapshot-count 3 --initial-cluster "$3" --initial-advertise-peer-urls "http://$1:2380" \
    --listen-peer-urls "http://$1:2380" --listen-client-urls "http://$1:2379" --advertise-client-urls "http://$1:2379" >"$2.log" 2>&1 &
}

echo "one member, killed while it has log entries beyond its last flush"
endpoint=http://127.70.29.1:2379
member 127.70.29.1 alone alone=http://127.70.29.1:2380
pid=$!
healthy
fill
everything >"$out/one.txt"
ctl snapshot save snapshot.db >/dev/null 2>&1
kill -9 $pid; wait $pid || true
pack one alone
gzip -9nc snapshot.db >"$out/snapshot.db.gz"

echo "one member with its values in segments, killed too, and a continuous backup of it"
mv alone without-segments
KELSON_STORE_SEGMENTS_FROM=0 member 127.70.29.1 alone alone=http://127.70.29.1:2380
pid=$!
healthy
(umask 077; openssl rand -hex 32 >backup.key)
"$kelson" snapshot record continuous --key-file backup.key --endpoints "$endpoint" --interval 3s &
recorder=$!
extract() { "$kelson" snapshot extract continuous point.db --key-file backup.key "$@"; }
until extract >/dev/null 2>&1; do kill -0 $recorder; sleep 0.2; done
fill
# The defragmentation copies the values to a segment of their own. The later ones fill a file of the log.
ctl defrag >/dev/null
for _ in $(seq 18); do head -c 1000000 /dev/zero | tr '\0' y | ctl put megabyte >/dev/null; done
ctl del megabyte >/dev/null
everything >"$out/segments.txt"
kill $recorder; wait $recorder
kill -9 $pid; wait $pid || true
pack segments alone
pack continuous continuous backup.key
"$kelson" snapshot list continuous -o json >"$out/continuous-list.json"
extract --to-revision 20
"$kelson" snapshot status point.db -o json >"$out/continuous-point.json"

echo "a second history in that backup, from a store that was restored to an earlier revision"
rm -r alone
"$kelson" snapshot restore point.db --name alone --data-dir alone --initial-cluster alone=http://127.70.29.1:2380 \
  --initial-advertise-peer-urls http://127.70.29.1:2380
member 127.70.29.1 alone alone=http://127.70.29.1:2380
pid=$!
healthy
"$kelson" snapshot record continuous --key-file backup.key --endpoints "$endpoint" --interval 3s &
recorder=$!
until extract --history 2 >/dev/null 2>&1; do kill -0 $recorder; sleep 0.2; done
ctl put --lease "$(ctl lease grant 8000000 | cut -d' ' -f2)" diverged "after the restore" >/dev/null
ctl role add reader >/dev/null
ctl user add ann:secret >/dev/null
everything >"$out/histories.txt"
kill $recorder; wait $recorder
kill $pid; wait $pid || true
pack histories continuous backup.key
"$kelson" snapshot list continuous -o json >"$out/histories-list.json"

echo "etcd, and a member that was killed while it followed etcd"
endpoint=http://127.70.29.5:2379
place() { echo --data-dir "$1" --{listen,advertise}-client-urls="http://$2:2379" --{listen,initial-advertise}-peer-urls="http://$2:2380" --initial-cluster="default=http://$2:2380"; }
read -ra flags < <(place etcd 127.70.29.5)
etcd "${flags[@]}" >etcd.log 2>&1 &
source=$!
healthy
fill
read -ra flags < <(place follower 127.70.29.6)
"$kelson" migrate --follow --from "$endpoint" -- "${flags[@]}" >follower.log 2>&1 &
pid=$!
until "$kelson" migrate status --data-dir follower 2>/dev/null; do kill -0 $pid; sleep 0.2; done
kill -9 $pid; wait $pid || true
ctl put missed "while the member was down" >/dev/null
everything >"$out/migration.txt"
kill $source; wait $source || true
pack migration etcd follower

echo "three members, of which one was away for the last writes"
endpoint=http://127.70.29.1:2379
all=m1=http://127.70.29.1:2380,m2=http://127.70.29.2:2380,m3=http://127.70.29.3:2380
for i in 1 2 3; do member 127.70.29.$i m$i "$all"; pids[i]=$!; done
healthy
ctl put before 1 >/dev/null
kill "${pids[3]}"; wait "${pids[3]}" || true
fill
everything >"$out/three.txt"
kill "${pids[1]}" "${pids[2]}"; wait "${pids[1]}" "${pids[2]}" || true
pack three m1 m2 m3

echo "a cluster of kelson dev"
"$kelson" dev --nodes 2 --data-dir dev --client-listen 127.70.29.1:2379 --api-listen 127.70.29.1:6443 >dev.log 2>&1 &
pid=$!
for _ in $(seq 300); do grep -q '^ready' dev.log && break; sleep 0.2; done
kubectl=(kubectl --kubeconfig dev/kubeconfig)
"${kubectl[@]}" create deployment web --image=nginx --replicas=3
"${kubectl[@]}" expose deployment web --port=80 --type=NodePort
"${kubectl[@]}" create configmap settings --from-literal=colour=blue
"${kubectl[@]}" create secret generic key --from-literal=word=hush
"${kubectl[@]}" apply --server-side --field-manager=release -f "$here/definition.yaml"
"${kubectl[@]}" wait --for=condition=Established crd/widgets.example.com
"${kubectl[@]}" apply --server-side --field-manager=release -f "$here/applied.yaml"
"${kubectl[@]}" create configmap part
owner='"apiVersion":"example.com/v1","kind":"Widget","name":"first","uid":"'$("${kubectl[@]}" get widget first -o 'jsonpath={.metadata.uid}')'"'
"${kubectl[@]}" patch configmap part -p '{"metadata":{"ownerReferences":[{'"$owner"'}]}}'
"${kubectl[@]}" get -f "$here/definition.yaml" -f "$here/applied.yaml" --show-managed-fields -o json >"$out/applied.json"
"${kubectl[@]}" rollout status deployment web --timeout=60s
"${kubectl[@]}" get namespaces,nodes,deployments,replicasets,pods,services,configmaps,secrets,serviceaccounts -A --no-headers \
  -o custom-columns=KIND:kind,NAMESPACE:metadata.namespace,NAME:metadata.name,UID:metadata.uid | sort >"$out/dev.txt"
"${kubectl[@]}" api-resources --no-headers -o wide | sed 's/  */ /g' | sort >"$out/resources.txt"
{
  curl -sS http://127.70.29.1:2379/metrics
  "${kubectl[@]}" get --raw /metrics
} | sed -n 's/^# TYPE //p' | sort -u >"$out/metrics.txt"
kill $pid; wait $pid || true
pack dev dev

echo "a server, and a backup of it from before its last change"
server() { "$kelson" server "$@" --data-dir server; }
server --no-node --name first --bind-address 127.70.29.4 --api-port 16443 --peer-port 12380 --kubernetes-version 1.36 \
  --cluster-domain k8s.example.com >server.log 2>&1 &
pid=$!
until grep -q '^ready' server.log; do kill -0 $pid; sleep 0.2; done
kubectl=(kubectl --kubeconfig server/admin.kubeconfig)
"${kubectl[@]}" create deployment web --image=nginx
"${kubectl[@]}" create secret generic key --from-literal=word=hush
"${kubectl[@]}" create serviceaccount robot
"${kubectl[@]}" create rolebinding robot --clusterrole=view --serviceaccount=default:robot
"${kubectl[@]}" create token robot --duration=87600h >robot.txt
"${kubectl[@]}" get namespaces,deployments,secrets,serviceaccounts -A --no-headers \
  -o custom-columns=KIND:kind,NAMESPACE:metadata.namespace,NAME:metadata.name,UID:metadata.uid | sort >"$out/server.txt"
# An RSA key and the domain give keys.json format 3. The token of the robot is from the earlier key.
server rotate service-account-key --algorithm RS256
server backup
server token >server-token.txt
"${kubectl[@]}" create configmap later
pkill -P $pid; wait $pid || true
pack server server server-token.txt robot.txt

echo "a region of two months ago, so that the invoice of its month is final"
began=$(date -u -d "$(date -u +%Y-%m-10) - 2 months" +%s)
date -u -d "@$began" +%Y-%m >"$out/month.txt"
# at DAYS: this shell's later programs run that many days after the region began.
at() { shifted=(env DONT_FAKE_MONOTONIC=1 faketime -m -f "$((began + $1 * 86400 - $(date +%s)))"); }
start_region() {
  "${shifted[@]}" "$kelson" cloud --data-dir "$1" --listen 127.0.0.1:0 --portal-listen 127.0.0.1:0 >cloud.log 2>&1 &
  pid=$!
  until grep -q '^ready' cloud.log; do kill -0 $pid; sleep 0.2; done
}
stop_region() { pkill -P $pid; wait $pid; }
cluster() { KUBECONFIG=contexts "${shifted[@]}" "$kelson" cluster --data-dir cloud "$@"; }
at 0
start_region cloud
cluster reserve Standard_D8s_v4 --quantity 1
for name in running stopped deleted; do cluster create $name --node-count 2 --node-vm-size Standard_D8s_v4; done
cluster credentials running --kubeconfig running.kubeconfig
kubectl=(kubectl --kubeconfig running.kubeconfig)
"${kubectl[@]}" create deployment web --image=nginx --replicas=3
"${kubectl[@]}" create configmap settings --from-literal=colour=blue
"${kubectl[@]}" rollout status deployment web --timeout=60s
cluster backup running prepared
cluster fork running copy
"${kubectl[@]}" create configmap later
stop_region
at 3
start_region cloud
# A new node image may be rolled out at this start.
change() { for _ in $(seq 100); do cluster "$@" && return; sleep 2; done; return 1; }
change stop stopped
change delete deleted
change scale running --node-count 3
until "$kelson" logs running --data-dir cloud -q 'KubePodInventory | take 1' | grep -q web-; do sleep 1; done
change sleep copy
for name in running stopped copy; do cluster show $name; done >"$out/clusters.json"
stop_region
for table in AKSControlPlane AKSAudit KubeEvents KubePodInventory KubeNodeInventory Perf; do
  echo "$table $("$kelson" logs running --data-dir cloud -q $table -o json | sha256sum | cut -c1-32)"
done >"$out/logs.txt"
pack cloud cloud
shifted=(env faketime -m -f +0)
start_region cloud
cluster cost --month "$(cat "$out/month.txt")" -o json >"$out/invoice.json"
stop_region

echo "its command line"
# flags COMMAND...: prints those of a command and of all commands below it.
flags() {
  "$kelson" "$@" --help 2>/dev/null | grep -oE '^ +(-[a-zA-Z], )?--[a-z0-9-]+' | grep -oE -- '--[a-z0-9-]+' | sed "s/^/$* /" || true
  for below in $(commands "$@"); do flags "$@" "$below"; done
}
commands() { "$kelson" "$@" --help 2>/dev/null | sed -n '/^Examples:/q; /^[A-Z].*:$/,/^$/s/^  \([a-z][a-z-]*\)  .*/\1/p'; }
for command in $(commands); do flags "$command"; done >"$out/flags.txt"
for program in apiserver controller-manager scheduler; do
  ln -s "$kelson" kube-$program
  ./kube-$program --help | grep -oE '^ +(-[a-zA-Z], )?--[a-z0-9-]+' | grep -oE -- '--[a-z0-9-]+' >"$out/$program-flags.txt"
done
ls -l "$out"
