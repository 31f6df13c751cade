#!/bin/sh
# Functions for Docker's packages. The caller sets these variables, each of which may be empty, and appends one call.
#   source version repository fingerprint   the fields of the file
# The calls:
#   provide HAS_ENGINE   installs what is missing, holds it, and prints the packages. HAS_ENGINE is "true" if docker.service exists
#   hold                 keeps apt from leaving the installed versions
#   check                prints the version that `provide` would leave, and changes nothing
# Exit code 2 means that the version is not offered, and 3 that `check` cannot find out.
# shellcheck disable=SC2086,SC2154  # lists have one word for each item
PATH=$PATH:/usr/local/sbin:/usr/local/bin:/usr/sbin:/sbin
export LC_ALL=C
umask 022
pin=/etc/apt/preferences.d/kit-docker
own_list=/etc/apt/sources.list.d/kit-docker.list
own_key=/etc/apt/keyrings/kit-docker
of_docker='docker-ce docker-ce-cli containerd.io'
of_distribution='docker.io docker-cli containerd'
timeouts='-o Acquire::http::Timeout=20 -o Acquire::Retries=1'
options='' pauses='' packages='' flags=''

fail() { # MESSAGE [EXIT CODE]
  echo "$1" >&2
  exit "${2:-1}"
}

has() { command -v "$1" >/dev/null; }

# Runs a command without its output, again after each of $pauses. Its first error says more than apt's last line.
attempt() {
  for pause in $pauses ''; do
    "$@" >"$scratch/log" 2>&1 && return
    [ -z "$pause" ] || sleep $pause
  done
  error=$(grep -m 1 -E '^(E|W: (GPG|OpenPGP)[^:]*| .* : Depends):' "$scratch/log" || tail -n 1 "$scratch/log")
  return 1
}

apt() { apt-get -qy $options $timeouts -o DPkg::Lock::Timeout=120 -o APT::Update::Error-Mode=any "$@"; }

installed() { dpkg-query -W -f '${db:Status-Status} ${Version}\n' "$1" 2>/dev/null | sed -n 's/^installed //p' | grep .; }

# Prints the versions of a package, the newest first.
offered() { apt-cache $options madison "$1" | awk '$NF == "Packages" { print $3 }' | grep .; }

# Turns 5:29.7.2-1~debian.13~trixie into 29.7.2.
numbers() { sed -E 's/^[0-9]+://; s/[^0-9.].*//'; }

# Prints a regular expression for the versions that begin with these numbers.
series() { echo "^([0-9]+:)?$(echo "$1" | sed 's/\./[.]/g')([^0-9]|\$)"; }

first_wanted() { grep -m 1 -E "$(series "${version:-[0-9]+}")"; }

program_version() { dockerd --version 2>/dev/null | sed -n 's/^Docker version \([^ ,]*\).*/\1/p' | grep .; }

# Prints the version of the machine's Docker if it is the declared one.
current() {
  case $source in
    docker-ce) installed docker-ce ;;
    distribution) installed docker.io ;;
    *) installed docker-ce || installed docker.io || program_version ;;
  esac | first_wanted
}

make_scratch() {
  scratch=$(mktemp -d) || exit
  trap 'rm -rf "$scratch"' EXIT
  # apt downloads as its own user.
  chmod 755 "$scratch"
  mkdir -p "$scratch/lists/partial"
  in_scratch="-o Dir::State::Lists=$scratch/lists -o Dir::Cache=$scratch"
}

# apt accepts only signatures of the key with this fingerprint, whatever else the file has.
source_line() { echo "deb [arch=$(dpkg --print-architecture) signed-by=$1,$fingerprint] $url $suite stable"; }

# Reads the repository into $scratch, so that a wrong key or URL does not break the machine's apt.
verify_repository() {
  # shellcheck disable=SC1091
  . /etc/os-release
  suite=${UBUNTU_CODENAME:-${DEBIAN_CODENAME:-$VERSION_CODENAME}}
  case $repository in
    */debian | */ubuntu) url=$repository ;;
    *) if [ -n "$UBUNTU_CODENAME" ]; then url=$repository/ubuntu; else url=$repository/debian; fi ;;
  esac
  attempt /usr/lib/apt/apt-helper $timeouts download-file "$url/gpg" "$scratch/key" || fail "cannot download the key of $url: $error"
  # apt takes the format from the name.
  if grep -q 'BEGIN PGP' "$scratch/key"; then format=asc; else format=gpg; fi
  install -m 644 "$scratch/key" "$scratch/key.$format"
  source_line "$scratch/key.$format" >"$scratch/docker.list"
  options="$in_scratch -o Dir::Etc::SourceList=$scratch/docker.list -o Dir::Etc::SourceParts=-"
  attempt apt update || fail "cannot verify $url with the key $fingerprint: $error"
}

add_repository() { # [OPTIONS OF APT]
  options=$1
  rm -f $own_list
  # apt refuses all sources if two entries for one repository name different keys.
  # shellcheck disable=SC2016  # apt expands it
  ! apt-get $options indextargets --no-release-info --format '$(REPO_URI) $(RELEASE)' | grep -qxF "$url/ $suite" || return 0
  install -D -m 644 "$scratch/key" $own_key.$format
  source_line $own_key.$format >$own_list
}

lacks_authorities() { [ "${repository%%:*}" = https ] && [ ! -e /etc/ssl/certs/ca-certificates.crt ]; }

# Sets $engine to the name of the package.
choose_engine() {
  engine=docker.io
  if [ "$source" = docker-ce ]; then
    engine=docker-ce
  elif [ -z "$source" ] && installed docker-ce >/dev/null; then
    # A rollback takes back Kit's own move to docker-ce.
    if [ ! -e $own_list ] || offered docker-ce | first_wanted >/dev/null; then engine=docker-ce; fi
  fi
}

check_package_manager() {
  has apt-get || fail "the machine has no apt: install Docker and its client in the setup script"
  ! has dockerd || dpkg -S '*bin/dockerd' 2>/dev/null | grep -qE '^docker(-ce|\.io):' ||
    fail "the machine has Docker $(program_version), which is not the package docker-ce or docker.io"
}

# A broken repository does not matter if another one has the version.
update() { apt update || offered $engine | first_wanted; }

# Sets $wanted to the version of the package.
find_version() {
  wanted=$(offered $engine | first_wanted) && return
  newest=$(offered $engine | numbers | uniq | head -n 8 | xargs)
  fail "${url:-apt} does not offer $engine${version:+ $version}; it has: ${newest:-none}" 2
}

# Rehearses the installation with a copy of apt's configuration.
check() {
  current && return
  check_package_manager
  make_scratch
  choose_engine
  cp -RL ${own_list%/*} ${pin%/*} "$scratch"
  rm -f "$scratch/${pin#/etc/apt/}"
  own_list=$scratch/${own_list#/etc/apt/} own_key=$scratch/own
  copy="$in_scratch -o Dir::Etc::SourceParts=${own_list%/*} -o Dir::Etc::PreferencesParts=$scratch/preferences.d"
  options=$copy
  if [ "$source" = docker-ce ]; then
    ! lacks_authorities || fail "the package ca-certificates is not installed yet" 3
    verify_repository
    find_version
    add_repository "$copy"
  fi
  attempt update || fail "cannot read the lists of packages: $error"
  select_engine
  select_client
  attempt simulate || fail "cannot install $engine $wanted: $error"
  echo "$wanted"
}

# Pins what is installed, so that apt does not continue a failed update without a drain.
hold() {
  [ -d ${pin%/*} ] || return 0
  [ -n "$version" ] || { rm -f $pin; return; }
  for package in $of_docker $of_distribution; do
    found=$(installed $package) || continue
    depth=$(echo "$version" | awk -F . '{ print NF }')
    # The minor releases of containerd change as much as the major ones of Docker.
    case $package$depth in containerd*1) depth=2 ;; esac
    printf 'Package: %s\nPin: version /%s/\nPin-Priority: 1001\n\n' $package "$(series "$(echo "$found" | numbers | cut -d . -f "1-$depth")")"
  done >$pin~
  mv $pin~ $pin
}

# Adds the client to $packages. docker.io only recommends it, and has it inside on Debian 12.
select_client() {
  if [ $engine = docker-ce ]; then client=docker-ce-cli; else client=docker-cli; fi
  found=$(offered $client | first_wanted || offered $client | head -n 1)
  packages="$packages${found:+ $client=$found}"
}

# Sets $packages and $flags for the engine. A name with a final minus is removed.
select_engine() {
  find_version
  [ ! -e /var/lib/docker/kit/containerd-store ] || [ "$(echo "$wanted" | numbers | cut -d . -f 1)" -ge 24 ] ||
    fail "the images and containers are in containerd's store, which $engine $wanted does not use"
  packages=$engine=$wanted others=$of_docker
  # The recommended plugins of the two sources have the same files, and declare no conflict.
  [ $engine = docker.io ] || others=$of_distribution flags=--no-install-recommends
  for package in $others; do
    ! installed $package >/dev/null || packages="$packages $package-" flags=--no-install-recommends
  done
  # The pin keeps containerd back until the engine changes.
  [ $engine = docker.io ] || packages="$packages containerd.io"
  # The engine only recommends these, and some images install no recommended packages.
  [ -e /etc/ssl/certs/ca-certificates.crt ] || ! offered ca-certificates >/dev/null || packages="$packages ca-certificates"
  ! grep -qs Y /sys/module/apparmor/parameters/enabled || ! offered apparmor >/dev/null || packages="$packages apparmor"
}

apt_install() {
  apt install --allow-downgrades --allow-change-held-packages -o APT::Get::Purge=false -o APT::Get::AutomaticRemove=false \
    -o DPkg::Options::=--force-confdef -o DPkg::Options::=--force-confold "$@" $flags $packages
}

# Sets $removed to the packages that the installation removes. Fails unless all are parts of Docker.
simulate() {
  apt_install --simulate >"$scratch/steps" 2>&1 || { cat "$scratch/steps"; return 1; }
  removed=$(awk '$1 == "Remv" { print $2 }' "$scratch/steps")
  lost=$(echo "$removed" | grep -vE '^(docker|containerd|runc)' | xargs)
  [ -z "$lost" ] || { echo "E: apt would also remove $lost"; return 1; }
}

# apt downloads all packages before it removes one.
install_packages() {
  [ ! -e "$scratch/tried" ] || update || return
  : >"$scratch/tried"
  # A power cut may have interrupted an installation.
  dpkg --force-confdef --force-confold --configure -a
  simulate && apt_install
}

# Installs Docker's own plugins in place of those that depended on docker.io.
replace_plugins() {
  for plugin in docker-buildx docker-compose; do
    echo "$removed" | grep -q ^$plugin || continue
    attempt apt install --no-remove --no-install-recommends $plugin-plugin || fail "cannot install $plugin-plugin: $error"
  done
}

install_missing() {
  needs_engine=true
  if [ "$1" = true ] && { [ -z "$source$version" ] || current >/dev/null; }; then needs_engine=false; fi
  $needs_engine || ! has docker || return 0
  # The network may be late, and a new machine often runs its first upgrade. A node that has an engine must not wait so long.
  if [ "$1" = true ]; then pauses=5; else pauses='2 4 8 16 30'; fi
  ! $needs_engine || check_package_manager
  make_scratch
  choose_engine
  if [ "$source" = docker-ce ]; then
    if lacks_authorities; then
      attempt apt update
      attempt apt install ca-certificates || fail "cannot install ca-certificates: $error"
    fi
    verify_repository
    find_version
    add_repository
  fi
  attempt update || fail "cannot read the lists of packages: $error"
  ! $needs_engine || select_engine
  select_client
  [ -n "$packages" ] || fail "the machine has no docker command, and apt has no package $client"
  if [ "$1" != true ] && [ ! -e /etc/docker/daemon.json ]; then
    mkdir -p /etc/docker
    echo '{"log-opts": {"max-size": "20m", "max-file": "5"}}' >/etc/docker/daemon.json
  fi
  rm -f $pin
  attempt install_packages || fail "$error"
  if [ $engine = docker-ce ]; then replace_plugins; else rm -f $own_list $own_key.*; fi
  echo $packages ${removed:+and removed $removed}
}

provide() {
  (install_missing "$1")
  result=$?
  hold
  return $result
}
