#!/usr/bin/env bash
# Runs controller-runtime's own test suites on a control plane:
# tests/suites/ecosystem/controller-runtime.sh ASSETS RESULTS [PACKAGE]...
# ASSETS is a directory for KUBEBUILDER_ASSETS, as `kelson envtest` makes it, or one with the real programs. Prints for
# each package the specs and tests that passed, failed and are pending, its duration, and the CPU time of kube-apiserver
# and etcd. Ends with 1 if one failed.
set -euo pipefail

version=v0.24.1
isolate=$(realpath "$(dirname "$0")/../isolate.py")
assets=$(realpath "$1") results=$(mkdir -p "$2" && realpath "$2")
shift 2
[ $# -gt 0 ] || set -- envtest client client/apiutil cache manager manager/internal/integration controller \
  controller/controllerutil builder webhook cluster handler source reconcile metrics/filters internal/controller \
  internal/recorder internal/testing/controlplane

if [ ! -e "$results/module/go.mod" ]; then
  (cd "$results" && echo "module none" >go.mod && go mod download "sigs.k8s.io/controller-runtime@$version")
  cp -r "$(go env GOMODCACHE)/sigs.k8s.io/controller-runtime@$version" "$results/module"
  chmod -R u+w "$results/module"
  # The module's archive loses the execute bit of its test programs.
  find "$results/module" -name '*.sh' -exec chmod +x {} +
  # Go's build cache has Kubernetes' libraries in the patch release of the other suites. This module requires the rest.
  libraries=$(awk '$1 == "k8s.io/client-go" { print $2 }' "$(dirname "$0")/../../peers/envtest/go.mod")
  (cd "$results/module" && go mod edit "-require=k8s.io/apiextensions-apiserver@$libraries")
fi

# Programs that start those of ASSETS and write down their CPU time. The signal that ends them goes to all of a process group.
mkdir -p "$results/assets"
for program in etcd kube-apiserver; do
  cat >"$results/assets/$program" <<EOF
#!/bin/bash
trap : TERM INT
"$assets/$program" "\$@" &
child=\$!
wait "\$child"
code=\$?
while kill -0 "\$child" 2>/dev/null; do
  wait "\$child"
  code=\$?
done
times >>"$results/times-$program"
exit "\$code"
EOF
  chmod +x "$results/assets/$program"
done
ln -sfn "$assets/kubectl" "$results/assets/kubectl"

# seconds PROGRAM: the CPU time of its processes. Every second line of `times` is about child processes.
seconds() {
  touch "$results/times-$1"
  tr ms '  ' <"$results/times-$1" | awk 'NR % 2 == 0 { sum += $1 * 60 + $2 + $3 * 60 + $4 } END { printf "%.1f", sum }'
}

failed=0
printf '%-32s %6s %6s %7s %8s %10s %7s\n' package passed failed pending seconds apiserver etcd
for package in "$@"; do
  name=${package//\//-} log=$results/${package//\//-}.log
  [ -e "$results/$name.test" ] ||
    (cd "$results/module" && go test -mod=mod -c -trimpath -vet=off -o "$results/$name.test" "./pkg/$package")
  rm -f "$results"/times-*
  began=$(date +%s%N)
  # Two subtests download Kubernetes 1.28 and test that. Without the slash, the pattern matches only whole tests.
  outcome=0
  (cd "$results/module/pkg/$package" && KUBEBUILDER_ASSETS="$results/assets" "$isolate" timeout 900 \
    "$results/$name.test" -test.v -test.skip '/aggregatedDiscovery=false' -ginkgo.no-color >"$log" 2>&1) || outcome=$?
  took=$((($(date +%s%N) - began) / 100000000))
  # A test function of Go can have a suite of specs in it.
  specs() { grep -oE "[0-9]+ $1" "$log" | awk '{ sum += $1 } END { print sum + 0 }'; }
  tests() { grep -cE -- "^--- $1: " "$log" || true; }
  suites=$(grep -cE '^Ran [0-9]+ of [0-9]+ Specs' "$log" || true)
  passed=$(($(specs Passed) + $(tests PASS))) lost=$(($(specs Failed) + $(tests FAIL)))
  if [ "$outcome" = 0 ]; then passed=$((passed - suites)); else failed=1; fi
  printf '%-32s %6d %6d %7d %6d.%d %10s %7s\n' "$package" "$passed" "$lost" "$(specs Pending)" $((took / 10)) $((took % 10)) \
    "$(seconds kube-apiserver)" "$(seconds etcd)"
  "$(dirname "$0")/../report.py" totals "$passed" "$lost"
done
exit "$failed"
