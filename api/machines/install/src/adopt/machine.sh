# shellcheck shell=sh
# What `kelson adopt` does on a machine without its own program. FOLDER is that of one copy of the program.
set -eu

lock=/run/kelson-adopt.lock
# A script that repeats the current step. It exists only while that step may leave the control plane stopped.
pending=/etc/kubernetes/kelson/pending-step.sh
units=/etc/systemd/system
unit=kelson-adopt-resume.service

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

# Waits for an operation that an interrupted command has left running, or finishes one that was killed.
take_turn() {
  exec 9>"$lock"
  flock 9
  if [ -e "$pending" ]; then sh "$pending" </dev/null >&2; fi
}

# operate FOLDER REQUEST
operate() {
  take_turn
  KELSON_LOG=off exec "$1/loader" --library-path "$1" "$1/kelson" adopt --on-machine "$2"
}

has_systemd() {
  [ -d /run/systemd/system ]
}

# operate_resumably FOLDER REQUEST: if the operation is killed or the machine reboots, systemd runs it once more.
operate_resumably() {
  has_systemd || operate "$@"
  take_turn
  link=$units/multi-user.target.wants/$unit
  clear="rm -f $pending $pending.request $link $units/$unit && sync ${pending%/*}"
  run="KELSON_LOG=off $1/loader --library-path $1 $1/kelson adopt --on-machine \"\$(cat $pending.request)\""
  install_resume_unit "$2" || {
    sh -c "$clear"
    fail "cannot start $unit: check that $units is writable, and see systemd's log"
  }
  response=$(sh -c "$run")
  sh -c "$clear"
  printf '%s\n' "$response"
}

# install_resume_unit REQUEST: the unit waits for the lock, and then runs the step if it is still pending.
# `systemctl enable` would reload systemd, which can take devices such as GPUs away from running containers.
install_resume_unit() (
  umask 022
  cat >"$units/$unit" <<END || exit
[Unit]
Description=Finish an interrupted step of kelson adopt
After=kubelet.service
StartLimitIntervalSec=0

[Service]
ExecStart=/bin/sh -ec 'exec 9>$lock; flock 9; if [ -e $pending ]; then sh $pending; fi'
END
  mkdir -p "${link%/*}" &&
    ln -sf "$units/$unit" "$link" &&
    printf %s "$1" >"$pending.request" &&
    printf '%s\n' "$run" "$clear" >"$pending" &&
    sync "$pending.request" "$pending" "${pending%/*}" "$units/$unit" "$units" "${link%/*}" &&
    systemctl restart "$unit" >&2
)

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
