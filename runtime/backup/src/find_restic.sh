#!/bin/sh
# Prints the path of a restic that is new enough. Before 0.17.1, a missing repository and a wrong password have the same exit code.
#   $1   the path for a download. Without it, nothing is installed
own=${1:-}
release=0.18.1

fail() {
  echo "$*" >&2
  exit 1
}
has() { command -v "$1" >/dev/null; }
is_new() { echo "$1" | awk -F '[^0-9]+' '{ exit $1 * 1000000 + $2 * 1000 + $3 < 17001 }'; }
apt() { DEBIAN_FRONTEND=noninteractive NEEDRESTART_SUSPEND=1 apt-get -qy -o DPkg::Lock::Timeout=120 --no-remove --no-install-recommends "$@" >/dev/null; }

exit_if_found() {
  for program in restic "$own"; do
    if is_new "$("$program" version 2>/dev/null | cut -d ' ' -f 2)"; then
      command -v "$program"
      exit 0
    fi
  done
}

exit_if_found
[ -n "$own" ] || fail "install it on this computer"
if has apt-get; then
  apt-get -q update >/dev/null
  if is_new "$(LC_ALL=C apt-cache policy restic | sed -n 's/ *Candidate: //p')"; then
    apt install restic || exit
    exit_if_found
  fi
  { has bzip2 && has curl; } || apt install bzip2 curl ca-certificates || exit
fi

case $(uname -m) in
  x86_64) architecture=amd64 sha256=680838f19d67151adba227e1570cdd8af12c19cf1735783ed1ba928bc41f363d ;;
  aarch64) architecture=arm64 sha256=87f53fddde38764095e9c058a3b31834052c37e5826d2acf34e18923c006bd45 ;;
  *) fail "install it with the setup script" ;;
esac
url=https://github.com/restic/restic/releases/download/v$release/restic_${release}_linux_$architecture.bz2
trap 'rm -f "$own.new.bz2" "$own.new"' EXIT
if has curl; then
  curl -fsSL --connect-timeout 20 --max-time 600 -o "$own.new.bz2" "$url"
else
  wget -q -T 20 -O "$own.new.bz2" "$url"
fi || fail "the distribution has none, and the download from github.com failed; install it on the machine"
echo "$sha256  $own.new.bz2" | sha256sum -c >/dev/null 2>&1 || fail "the download from github.com has another SHA-256 than $sha256"
bzip2 -df "$own.new.bz2" && chmod 755 "$own.new" && mv "$own.new" "$own" || exit
exit_if_found
fail "$own does not run"
