# shellcheck shell=sh
# What `kelson adopt` does on a machine without its own program. FOLDER is that of one copy of the program.
set -eu

fail() {
  echo "$*" >&2
  exit 1
}

# has_program FOLDER ARCHITECTURE: prints `yes` if the copy is complete.
has_program() {
  [ "$(uname -m)" = "$2" ] || fail "this machine is $(uname -m): run a Kelson for that architecture"
  if [ -d "$1" ]; then echo yes; fi
}

# receive_file FOLDER NAME DIGEST
receive_file() {
  umask 022
  mkdir -p "$1.partial"
  cat >"$1.partial/$2"
  [ "$(sha256sum <"$1.partial/$2")" = "$3  -" ] || fail "$2 was damaged on its way: run the command again"
  chmod 755 "$1.partial/$2"
  sync "$1.partial/$2"
}

# finish_program FOLDER
finish_program() {
  for name in etcd kube-apiserver kube-controller-manager kube-scheduler; do
    ln -sf kelson "$1.partial/$name"
  done
  "$1.partial/loader" --library-path "$1.partial" "$1.partial/kelson" version ||
    fail "Kelson does not run from $1: its file system must allow programs"
  mv "$1.partial" "$1"
  sync "$1" "$1/.."
}

# Waits for an operation that an interrupted command has left running.
take_turn() {
  exec 9>/run/kelson-adopt.lock
  flock 9
}

# operate FOLDER REQUEST
operate() {
  take_turn
  KELSON_LOG=off exec "$1/loader" --library-path "$1" "$1/kelson" adopt --on-machine "$2"
}

# prune_programs PARENT: deletes the copies that no manifest names.
prune_programs() {
  take_turn
  for folder in "$1"/adopt-*; do
    if [ -d "$folder" ] && ! grep -rqsF -- "$folder" /etc/kubernetes/manifests/ /etc/kubernetes/kelson/; then
      # Under this name, a half-deleted copy does not count as complete.
      doomed=${folder%.partial}.partial
      if [ "$doomed" != "$folder" ]; then rm -rf "$doomed" && mv "$folder" "$doomed"; fi
      rm -rf "$doomed"
    fi
  done
  rmdir "$1" 2>/dev/null || true
}

# receive_snapshot FILE
receive_snapshot() {
  take_turn
  umask 077
  mkdir -p "${1%/*}"
  cat >"$1"
}
