#!/usr/bin/env bash
# Runs fuzz targets under libFuzzer: tests/suites/faults/fuzz.sh SECONDS FOLDER [TARGET...]. What each finds new is kept in
# FOLDER, so that the next run begins where this one ended. Plain cargo on the stable toolchain: the counters are
# compiler flags, and there is next to no unsafe code that a sanitizer could watch. (`cargo +nightly fuzz run TARGET`
# works too.)
set -euo pipefail
cd "$(dirname "$0")/../../.."
seconds=$1 folder=$2
shift 2
if [ $# -eq 0 ]; then
  mapfile -t targets < <(basename --suffix=.rs fuzz/fuzz_targets/*.rs)
  set -- "${targets[@]}"
fi
host=$(rustc -vV | sed -n 's/^host: //p')
coverage="-Cpasses=sancov-module -Cllvm-args=-sanitizer-coverage-level=4 -Cllvm-args=-sanitizer-coverage-trace-compares"
coverage="$coverage -Cllvm-args=-sanitizer-coverage-inline-8bit-counters -Cllvm-args=-sanitizer-coverage-pc-table"
target_dir=${CARGO_TARGET_DIR:-target}/fuzz
echo "compiling the fuzz targets (a first build takes some minutes)"
# With --target the flags reach no build script and no procedural macro.
RUSTFLAGS="--cfg fuzzing $coverage" cargo build --quiet --release --locked --manifest-path fuzz/Cargo.toml \
  --target "$host" --target-dir "$target_dir"

fuzz() {
  local target=$1 log=$folder/$1.log seeds
  mkdir -p "$folder/$target"
  # Targets for text begin with the samples that the tests read.
  seeds=fuzz/corpus/$target
  [ -d "$seeds" ] || seeds=api/azure/$target/testdata
  [ -d "$seeds" ] || seeds=api/azure/managed/testdata
  if "$target_dir/$host/release/$target" -max_total_time="$seconds" -print_final_stats=1 -timeout=20 -rss_limit_mb=2048 \
    -max_len=65536 -len_control=1000 -artifact_prefix="$folder/$target-" "$folder/$target" "$seeds" >"$log" 2>&1; then
    echo "$target: $(sed -n 's/^stat::number_of_executed_units: *//p' "$log") inputs, nothing found"
    tests/suites/report.py totals 1 0
  else
    tests/suites/report.py totals 0 1
    echo "$target: FAILED, see $log:"
    grep -E "panicked|ERROR|Test unit written" "$log" | tail -n 5
    return 1
  fi
}

echo "running $# targets for $seconds s each, $(nproc) at a time"
export -f fuzz
export seconds folder host target_dir
# shellcheck disable=SC2016
printf '%s\n' "$@" | xargs -P "$(nproc)" -n 1 bash -c 'fuzz "$1"' fuzz
