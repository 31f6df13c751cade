#!/usr/bin/env bash
# A keepalived in the state MASTER discards an advertisement with its virtual router ID and another password, but restarts the timer of its own
# next advertisement. A router with a shorter interval so keeps it silent, until its backup takes the address too.
# Expected: a discarded packet has no effect (RFC 3768, section 7.1). `lower_prio_no_advert`, which is about another case, gives that result.
# Seen with keepalived 2.2.7 (Debian 12): "the backup takes over: alone no, next to a router yes, with lower_prio_no_advert no". Needs root and iproute2.
set -euo pipefail
[ -n "${IS_INSIDE:-}" ] || {
  dir=$(mktemp -d)
  trap 'rm -rf "$dir"' EXIT
  script=$(realpath "$0")
  cd "$dir"
  apt-get update -q >/dev/null
  apt-get -o APT::Sandbox::User=root download 'keepalived=1:2.2.7-*' libnl-3-200 libnl-genl-3-200 libnftnl11 libmnl0 libsnmp40 libsensors5 libpci3 libwrap0 libperl5.36 >/dev/null
  for package in *.deb; do dpkg -x "$package" .; done
  libraries=$(echo "$dir"/{,usr/}lib/*-linux-gnu | tr ' ' :)
  IS_INSIDE=1 LD_LIBRARY_PATH=$libraries unshare --net --mount --pid --fork --mount-proc bash "$script"
  exit
}

mount -t tmpfs none /run
ip link add lan up type bridge
for n in 1 2 3; do
  ip netns add $n
  ip link add port$n up master lan type veth peer eth0 netns $n
  ip -n $n address add 192.0.2.$n/24 dev eth0
  ip -n $n link set eth0 up
done

start() { # HOST PASSWORD LAST_BYTE SETTING...
  printf '%s\n' 'vrrp_instance test {' 'interface eth0' 'virtual_router_id 10' "${@:4}" 'authentication {' 'auth_type PASS' "auth_pass $2" '}' \
    'virtual_ipaddress {' "192.0.2.$3/32" '}' '}' >"$1.conf"
  ip netns exec "$1" usr/sbin/keepalived --dont-fork --log-console --vrrp --use-file "$PWD/$1.conf" --pid "/run/$1" --vrrp_pid "/run/$1.vrrp" >"$1.log" 2>&1 &
}

# Prints whether the backup of a pair becomes a master within 25 s.
takes_over() { # SETTING...
  local pids=()
  for n in 1 2; do
    start $n pair 10 "priority $((250 / n))" 'advert_int 2' "$@"
    pids+=($!)
  done
  sleep 25
  if grep -q 'Entering MASTER' 2.log; then echo yes; else echo no; fi
  kill "${pids[@]}"
  wait "${pids[@]}"
}

seen="alone $(takes_over)"
start 3 other 250 'advert_int 1'
seen+=", next to a router $(takes_over), with lower_prio_no_advert $(takes_over lower_prio_no_advert)"
echo "$(usr/sbin/keepalived --version 2>&1 | sed -n 1p): the backup takes over: $seen"
[ "$seen" = 'alone no, next to a router yes, with lower_prio_no_advert no' ]
