#!/usr/bin/env bash
# Runs etcd's robustness validator on Kelson: tests/suites/store/robustness.sh KELSON RESULTS [RUNS]
# It also shows that planted faults are found. Prints a line for each run, and ends with 1 if one failed. A run takes
# about 7 s and needs an idle machine: the validator refuses one with fewer than 100 requests per second.
set -euo pipefail

here=$(dirname "$(realpath "$0")")
kelson=$(realpath "$1") results=$(mkdir -p "$2" && realpath "$2") runs=${3:-28}

bash "$here/etcd-module.sh" "$results"
cp "$here"/../../robustness/*.go "$results/module/robustness/"
echo "building etcd's robustness tests (a minute, once)"
# Go would search all modules for the one that has zstd, including those that these tests do not need.
(cd "$results/module" && go mod edit -require github.com/klauspost/compress@v1.18.0)
(cd "$results/module" && go test -mod=mod -c -trimpath -vet=off -o "$results/robustness.test" ./robustness)
bash "$here/as-etcd.sh" "$kelson" "$results/bin"

# The members listen on fixed ports, so they get a network of their own.
log=$results/robustness.log outcome=0
cd "$results/module/robustness"
RESULTS_DIR=$results/reports "$here/../isolate.py" \
  "$results/robustness.test" -test.timeout 0 -test.run '^TestKelson(Driver|IsRobust)' -runs "$runs" \
  --bin-dir "$results/bin" 2>&1 | tee "$log" | sed -un 's/^robustness: //p' || outcome=1
grep -E '^ *--- FAIL|^panic' "$log" || true
passed=$(grep -c '^robustness: ok' "$log" || true)
echo "$passed of $runs runs passed; log in $log"
"$here/../report.py" totals "$passed" $((runs - passed))
[ "$outcome" = 0 ] || echo "the data and client reports of failed runs are in $results/reports"
exit "$outcome"
