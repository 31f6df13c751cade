#!/bin/sh
# Installs kitc from one release, after a check of its SHA-256.
#   install.sh [DIRECTORY]   default: /usr/local/bin if it is writable, else ~/.local/bin
# $KIT_DOWNLOADS: the URL of the release's files, such as that of a mirror.
set -eu

fail() {
  echo "error: $*" >&2
  exit 1
}

download() { # NAME FILE
  if command -v curl >/dev/null; then
    # Unlike wget, curl would wait for ever for a server that stops sending.
    curl -gfsSL --proto-redir =https --speed-time 60 -o "$2" "$downloads/$1"
  elif command -v wget >/dev/null; then
    # With -q, wget would not say why it fails.
    log=$(wget -O "$2" "$downloads/$1" 2>&1) || { printf '%s\n' "$log" | tail -n 3 >&2; false; }
  else
    fail "install curl or wget first"
  fi || fail "cannot download $downloads/$1"
}

sha256() { if command -v sha256sum >/dev/null; then sha256sum; else shasum -a 256; fi | cut -c 1-64; }

main() {
  # .github/release writes the default.
  downloads=${KIT_DOWNLOADS:-}
  [ -n "$downloads" ] || fail "this script is not from a release: set KIT_DOWNLOADS to the URL of one"
  case $(uname -sm) in
    'Linux x86_64') name=kitc-linux-amd64 ;;
    'Linux aarch64') name=kitc-linux-arm64 ;;
    'Darwin arm64') name=kitc-macos-arm64 ;;
    *) fail "there is no kitc for $(uname -sm): it runs on Linux (amd64, arm64) and macOS (arm64)" ;;
  esac
  command -v sha256sum >/dev/null || command -v shasum >/dev/null || fail "install sha256sum or shasum first"
  if [ -w /usr/local/bin ]; then directory=${1:-/usr/local/bin}; else directory=${1:-${HOME:+$HOME/.local/bin}}; fi
  case $directory in
    '' | -*) fail "usage: install.sh DIRECTORY" ;;
    /*) ;;
    *) directory=$PWD/$directory ;;
  esac
  # In the same directory, so that the rename replaces a former kitc in one step.
  mkdir -p "$directory" && scratch=$(mktemp -d "$directory/.kitc.XXXXXX") || fail "cannot write to $directory"
  trap 'rm -rf "$scratch"' EXIT
  trap 'exit 1' INT TERM HUP

  download SHA256SUMS "$scratch/sums"
  expected=$(sed -n "s/  $name\$//p" "$scratch/sums")
  [ -n "$expected" ] || fail "$downloads has no $name"
  download "$name" "$scratch/kitc"
  found=$(sha256 <"$scratch/kitc")
  [ "$found" = "$expected" ] || fail "$downloads/$name has the SHA-256 $found, expected $expected; nothing was installed"
  chmod 755 "$scratch/kitc"
  version=$("$scratch/kitc" --version) || fail "$name does not run in $directory"
  mv -f "$scratch/kitc" "$directory/"
  echo "installed $version as $directory/kitc"
  first=$(command -v kitc) || first=
  # shellcheck disable=SC3013  # dash, BusyBox and the sh of macOS have -ef
  if ! [ "$first" -ef "$directory/kitc" ]; then
    [ -z "$first" ] || echo "Your shell finds $first first."
    echo "To use the new kitc: export PATH=\"$directory:\$PATH\""
  fi
}

# Last, so that a part of this file does nothing.
main "$@"
