# shellcheck shell=bash disable=SC2034,SC2154  # it shares variables with lab.sh and the drills
# Sourced by the drills on a real Incus server. Starts a new server, enters an empty directory, and stops the server at the end.
# $KIT_LAB_INCUS selects its release. $KITC: the program to test; default: the debug build.
apt_need openssl=openssl jq=jq
dir=$(mktemp -d)
trap '[ -n "${KIT_LAB_KEEP:-}" ] || { "$LAB_HOME/apis/incus" stop; rm -rf "$dir"; }' EXIT
trap 'exit 1' INT TERM HUP
"$LAB_HOME/apis/incus" stop
"$LAB_HOME/apis/incus" start
eval "$("$LAB_HOME/apis/incus" env)"
cd "$dir" || exit
LAB_POLL_S=0.2

use_kitc() {
  need_kitc
  put_kitc_on_path
  export KIT_PARAM_IMAGE=node
}

# Runs the commands of a section of the page.
run_section() {
  bash -ec "$(sed -n "/^## $1/,/^\`\`\`\$/s/^\\$ //p" "$root/docs/incus.md" | sed '/^kitc apply/s/$/ --yes/')" >>log 2>&1 </dev/null ||
    fail "a command of the section \"$1\" fails"
}

diagnose() { tail -n 20 log; kitc status || true; }
# timed TEXT COMMAND... : runs a step, and prints its time.
timed() {
  local start
  start=$(now_ms)
  "${@:2}"
  row "$1" "$(secs "$start" "$(now_ms)")"
}

in_project() { INCUS_PROJECT=kit incus "$@"; }
instance() { in_project list "user.kit.address=$1" -c n -f csv | grep .; }
on() { in_project exec -T "$(instance "$1")" -- "${@:2}"; }

# Publishes the image `bare`. It has no Docker, and installs no recommended packages, like Hetzner's Debian 13 in 2026.
publish_bare_image() {
  KIT_LAB_IMAGE=kit-lab/host "$LAB_HOME/machines/image" build
  use_engine
  incus launch --quiet node bare --storage default </dev/null
  docker run --rm --network none --entrypoint tar kit-lab/host -c /etc/apt/sources.list /srv/packages 2>/dev/null | incus exec bare -- tar -xC /
  incus exec bare -- sh -ec 'apt-get purge -qy docker.io docker-cli containerd; rm -rf /var/lib/docker /etc/docker; cloud-init clean --machine-id
    echo "APT::Install-Recommends false;" >/etc/apt/apt.conf.d/no-recommends' </dev/null >>log 2>&1
  incus publish --quiet --force --compression none bare --alias bare </dev/null
  incus delete --force bare
}
