#!/bin/sh
# Installs Kelson from the files of a release, without root or a compiler. `sh install.sh --help` has the usage.
#
# The new program is verified and started before an installed file changes. Files are replaced by renaming, so a running
# kelson is not disturbed. The program comes last, and a failure before that puts the earlier files back.
set -eu

usage() {
  cat <<'EOF'
Install Kelson from a release

Usage: sh install.sh [--prefix DIR] [SOURCE | --uninstall]

  SOURCE        URL or folder with the release's files [default: the folder of this script]
  --prefix DIR  Where to put bin/kelson, man pages and completions [default: ~/.local]
  --uninstall   Remove those files, and keep the data of your clusters
EOF
}

fail() {
  printf 'error: %s\n' "$*" >&2
  exit 1
}

has() {
  command -v "$1" >/dev/null
}

# Sets $source, $prefix and $is_uninstalling.
read_arguments() {
  source='' prefix=${HOME:+$HOME/.local} is_uninstalling=false
  while [ $# -gt 0 ]; do
    case $1 in
      -h | --help) usage && exit ;;
      --uninstall) is_uninstalling=true ;;
      --prefix=*) prefix=${1#*=} ;;
      --prefix)
        [ $# -gt 1 ] || fail "--prefix needs a folder"
        prefix=$2
        shift
        ;;
      -*) fail "there is no option $1: see --help" ;;
      *)
        [ -z "$source" ] || fail "name only one URL or folder"
        source=$1
        ;;
    esac
    shift
  done

  if $is_uninstalling; then
    [ -z "$source" ] || fail "--uninstall takes no URL or folder: name the installation with --prefix"
  elif [ -z "$source" ]; then
    [ -f "$0" ] || fail "name the URL or the folder of the release"
    source=$(dirname -- "$0")
  fi
  case $prefix in
    '') fail "name a folder with --prefix" ;;
    /*) ;;
    # The shell does not expand the tilde of --prefix=~/DIR.
    \~ | \~/*) prefix=$HOME${prefix#?} ;;
    *) prefix=$PWD/$prefix ;;
  esac
  source=${source%/} prefix=${prefix%/}
}

# wget_https URL: writes a file to standard output. wget has no option that keeps redirects on HTTPS, so this function
# follows them itself.
wget_https() {
  case $(wget --version 2>&1) in
    *"GNU Wget"*) ;;
    *) fail "this wget cannot restrict a download to HTTPS: install curl or GNU wget" ;;
  esac
  url=$1
  for _ in 1 2 3 4 5 6 7 8 9 10; do
    status=0
    wget -nv -S --max-redirect=0 --timeout=30 --tries=1 -O "$work/download" "$url" >"$work/headers" 2>&1 || status=$?
    location=$(sed -n 's/^ *[Ll]ocation: *\([[:graph:]]*\).*/\1/p' "$work/headers" | tail -n 1)
    url=${url%%\?*} host=${url#https://}
    case $location in
      '')
        [ "$status" = 0 ] && cat "$work/download" && return
        tail -n 2 "$work/headers" >&2
        return 1
        ;;
      https://*) url=$location ;;
      //*) url=https:$location ;;
      /*) url=https://${host%%/*}$location ;;
      *://*) fail "$1 redirects to a URL without HTTPS: use another source" ;;
      *) url=${url%/*}/$location ;;
    esac
  done
  fail "$1 redirects too often: use another source"
}

# fetch NAME: writes a file of the release to standard output.
fetch() {
  case $source in
    http://* | https://*)
      if has curl; then
        curl --fail --silent --show-error --globoff --location --proto-redir "=https,${source%%:*}" \
          --connect-timeout 30 --speed-time 30 "$source/$1"
      elif has wget && [ "${source%%:*}" = https ]; then
        wget_https "$source/$1"
      elif has wget; then
        # Some builds of BusyBox crash on the option for a timeout.
        wget -q -O - "$source/$1"
      else
        fail "a download needs curl or wget: install one, or copy the release into a folder"
      fi
      ;;
    *) cat -- "$source/$1" ;;
  esac || fail "cannot get $1 from $source"
}

# Sets $archive and $checksum to those for this machine.
choose_archive() {
  architecture=$(uname -m | sed 's/^x86_64$/amd64/; s/^aarch64$/arm64/')
  archive='' others=''
  while read -r sum name; do
    case $name in
      kelson-[0-9]*-linux-"$architecture".tar.gz)
        [ -z "$archive" ] || fail "SHA256SUMS lists both $archive and $name: keep one release in a folder"
        archive=$name checksum=$sum
        ;;
      kelson-[0-9]*-linux-*.tar.gz)
        name=${name##*-}
        others="${others:+$others and }${name%.tar.gz}"
        ;;
    esac
  done <"$work/SHA256SUMS"
  [ -n "$archive$others" ] || fail "$source/SHA256SUMS lists no archive of Kelson"
  [ -n "$archive" ] || fail "this machine's architecture is $architecture, but the release is only for $others"
}

unpack() {
  [ "$(sha256sum <"$work/archive")" = "$checksum  -" ] ||
    fail "$archive does not have the checksum in SHA256SUMS: it is damaged, so get it again"
  mkdir "$work/new"
  (cd "$work/new" && tar -xzof ../archive --strip-components=1) ||
    fail "$archive cannot be unpacked: it is damaged, or the disk is full"
  [ -f "$work/new/bin/kelson" ] || fail "$archive has no bin/kelson"

  mv "$work/new/LICENSE" "$work/new/share/doc/kelson/"
  # The units name /usr/local/bin/kelson.
  [ "$prefix" = /usr/local ] || rm -rf "$work/new/lib/systemd"
}

# Sets $version, or explains the message of the loader.
try_program() {
  if version=$("$work/new/bin/kelson" --version 2>"$work/errors"); then return; fi
  cat "$work/errors" >&2
  remedy="use a newer system or the container image, or compile Kelson here"
  glibc=$(getconf GNU_LIBC_VERSION 2>/dev/null) || fail "Kelson needs glibc, which is missing: use the container image"
  # Packed relocations came with glibc 2.36.
  minor=$(sed -n 's/GLIBC_ABI_DT_RELR/GLIBC_2.36/; s/.*GLIBC_2\.\([0-9]*\).* not found.*/\1/p' "$work/errors" |
    sort -n | tail -n 1)
  [ -z "$minor" ] || fail "this release needs glibc 2.$minor or later, but the machine has $glibc: $remedy"
  case $(cat "$work/errors") in
    *GLIBCXX_* | *CXXABI_*) fail "this machine's libstdc++ is too old for the release: $remedy" ;;
    *"cannot open shared object"*) fail "install the library that is named above" ;;
    *"Exec format error"*) fail "the program in $archive is not for the architecture $architecture" ;;
    *"Permission denied"*) fail "programs cannot run in $prefix, which may be mounted noexec: name another --prefix" ;;
    *) fail "the program in $archive does not run on this machine" ;;
  esac
}

# stage FILE: puts the new file, and a link to the old one, beside its place. That can be on another file system.
stage() {
  target=$prefix/$1
  [ ! -d "$target" ] || fail "$target is a folder: move it away"
  [ -d "${target%/*}" ] || mkdir -p "${target%/*}" || return
  mv "$work/new/$1" "$target.$new" || return
  if [ -e "$target" ] || [ -L "$target" ]; then
    ln "$target" "$target.$old" 2>/dev/null || cp -pP "$target" "$target.$old"
  fi
}

replace_files() {
  (cd "$work/new" && find . -type f ! -path ./bin/kelson | cut -c 3- && echo bin/kelson) >"$work/files"
  while read -r file; do
    stage "$file" || fail "cannot write $prefix/$file"
  done <"$work/files"
  # A power cut must not leave an empty program.
  sync "$prefix/bin/kelson.$new"

  is_replacing=true
  while read -r file; do
    mv -f "$prefix/$file.$new" "$prefix/$file" || fail "cannot replace $prefix/$file"
  done <"$work/files"
}

# Undoes each replacement that has happened.
roll_back() {
  while read -r file; do
    target=$prefix/$file
    [ ! -e "$target.$new" ] || continue
    if [ -e "$target.$old" ] || [ -L "$target.$old" ]; then
      mv -f "$target.$old" "$target" || fail "cannot restore $target: the earlier files end with .$old"
    else
      rm -f "$target"
    fi
  done <"$work/files"
}

clean_up() {
  trap '' HUP INT TERM
  set +e
  if $is_replacing && [ -e "$prefix/bin/kelson.$new" ]; then roll_back; fi
  if [ -e "$work/files" ]; then
    while read -r file; do rm -f "$prefix/$file.$new" "$prefix/$file.$old"; done <"$work/files"
  fi
  rm -rf "$work"
}

report() {
  printf 'installed %s as %s\n' "$version" "$prefix/bin/kelson"
  case :$PATH: in
    *:"$prefix/bin":*)
      first=$(command -v kelson)
      [ "$first" = "$prefix/bin/kelson" ] || printf 'note: %s comes first on the PATH\n' "$first"
      ;;
    *) printf '%s\n' "add it to the PATH: export PATH=\"$prefix/bin:\$PATH\"" ;;
  esac
}

# lib/kelson/bin stays, because it belongs to the archive kelson-node.
uninstall() {
  if dpkg-query --search "$prefix/bin/kelson" >/dev/null 2>&1; then
    fail "$prefix/bin/kelson belongs to a package: run 'apt remove kelson'"
  fi
  units=$prefix/lib/systemd/system
  for unit in kelson-server.service kelson-node.service; do
    if [ -e "$units/$unit" ] && { systemctl -q is-enabled $unit || systemctl -q is-active $unit; } 2>/dev/null; then
      fail "$unit is in use: first run 'systemctl disable --now $unit'"
    fi
  done

  outcome="removed Kelson from $prefix"
  [ -e "$prefix/bin/kelson" ] || outcome="$prefix has no bin/kelson; --prefix names another folder"
  share=$prefix/share
  rm -rf "$prefix/bin/kelson" "$prefix/lib/kelson/librocksdb.so" "$share/doc/kelson" "$share/man/man1/kelson.1" \
    "$share/man/man1"/kelson-*.1 "$share/bash-completion/completions/kelson" "$share/zsh/site-functions/_kelson" \
    "$share/fish/vendor_completions.d/kelson.fish" "$units/kelson-server.service" "$units/kelson-node.service"
  for runtime in cri-containerd crio docker; do
    rm -f "$units/$runtime-.scope.d/kelson.conf"
    rmdir "$units/$runtime-.scope.d" 2>/dev/null || true
  done
  rmdir "$prefix/lib/kelson" 2>/dev/null || true
  printf '%s\n' "$outcome"
}

main() {
  export LC_ALL=C
  umask 022
  read_arguments "$@"
  if $is_uninstalling; then
    uninstall
    return
  fi
  [ "$(uname -s)" = Linux ] || fail "Kelson runs only on Linux, and this is $(uname -s)"
  for program in find gzip sha256sum tar; do
    has "$program" || fail "the program $program is missing: install it"
  done

  # /tmp may be small, or forbid running programs.
  work=$(mkdir -p "$prefix/" && mktemp -d "$prefix/.kelson-install.XXXXXX") ||
    fail "cannot write to $prefix: name another folder with --prefix"
  new=new-${work##*.} old=old-${work##*.} is_replacing=false
  trap clean_up EXIT
  trap 'exit 1' HUP INT TERM

  fetch SHA256SUMS >"$work/SHA256SUMS"
  choose_archive
  fetch "$archive" >"$work/archive"
  unpack
  try_program
  replace_files
  report
}

# Nothing runs if the download of this script was cut off.
{ main "$@"; }
