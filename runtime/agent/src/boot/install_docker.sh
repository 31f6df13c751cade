#!/bin/sh
# Installs the parts of Docker that a machine lacks, from its distribution. Prints the names of the packages.
#   $1   "true" if docker.service exists
#   $2   the `docker_version` of the file, or nothing
has_engine=$1 version=$2
pin=/etc/apt/preferences.d/kit-docker

fail() {
  echo "$*" >&2
  exit 1
}

has() { command -v "$1" >/dev/null; }

# Succeeds if the input has a version that begins with the wanted numbers.
matches() { grep -qE "(^| |:)$(echo "$version" | sed 's/\./\\./g')([^0-9]|$)"; }

# The network may be late, and a new machine often runs its first upgrade. `update` ignores the timeout for locks.
retry() {
  for pause in 2 4 8 16 30; do
    "$@" >/dev/null && return
    sleep $pause
  done
  "$@" >/dev/null
}

apt() { apt-get -qy -o DPkg::Lock::Timeout=120 -o APT::Update::Error-Mode=any "$@"; }

has_package() { apt-cache madison "$1" | grep -q .; }

# A broken repository does not matter if another one has Docker.
update() { apt update || has_package docker.io; }

install() {
  update || return
  # A power cut may have interrupted an installation.
  dpkg --configure -a
  apt install --no-remove --allow-downgrades "$@"
}

packages=
if [ "$has_engine" != true ]; then
  packages=docker.io
elif [ -n "$version" ] && ! dockerd --version | sed 's/,.*//' | matches; then
  dpkg -s docker.io >/dev/null 2>&1 || fail "docker_version is $version, and the machine has $(dockerd --version), which is not the package docker.io"
  packages=docker.io
fi
if [ -z "$version" ]; then
  rm -f $pin
elif [ -d "${pin%/*}" ]; then
  printf 'Package: docker.io docker-cli\nPin: version /^([0-9]+:)?%s[^0-9]/\nPin-Priority: 1001\n' "$version" >$pin
  chmod 644 $pin
fi
[ -n "$packages" ] || ! has docker || exit 0

has apt-get || fail "the machine has no apt: install Docker and its client in the setup script"
retry update || exit
if [ -n "$packages" ] && [ -n "$version" ]; then
  offered=$(apt-cache madison docker.io | cut -d '|' -f 2 | xargs)
  echo "$offered" | matches || fail "docker_version is $version, and apt has only $offered"
fi
# docker.io only recommends these, and some images install no recommended packages. Debian 12 has the client in docker.io.
! has_package docker-cli || packages="$packages docker-cli"
[ -n "$packages" ] || fail "the machine has no docker command, and apt has no package docker-cli"
[ -e /etc/ssl/certs/ca-certificates.crt ] || ! has_package ca-certificates || packages="$packages ca-certificates"
! grep -qs Y /sys/module/apparmor/parameters/enabled || ! has_package apparmor || packages="$packages apparmor"

umask 022
if [ "$has_engine" != true ] && [ ! -e /etc/docker/daemon.json ]; then
  mkdir -p /etc/docker
  echo '{"log-opts": {"max-size": "20m", "max-file": "5"}}' >/etc/docker/daemon.json
fi
# shellcheck disable=SC2086  # one word for each package
retry install $packages && echo $packages
