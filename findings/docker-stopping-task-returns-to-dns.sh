#!/usr/bin/env bash
# Docker takes a task out of DNS and of the load balancers before it sends SIGTERM. But a node that joins the overlay network while the task stops
# gets it as a working one: the full exchange of gossip sends each entry as new, and a new entry's mark `ServiceDisabled` is ignored.
# Expected: no node resolves the service once its only task stops. A drain causes this case, because the successor's node joins at that time.
# Seen with Docker Engine 20.10.24 (Debian 12): "running 1, stopping 0, stopping and joined since 1". libnetwork of 28.5.2 has the same code.
# Needs root, iproute2 and iptables.
set -euo pipefail
if [ $# = 0 ]; then
  dir=$(mktemp -d)
  trap 'rm -rf "$dir"' EXIT
  script=$(realpath "$0")
  cd "$dir"
  apt-get update -q >/dev/null
  apt-get -o APT::Sandbox::User=root download 'docker.io=20.10.24+dfsg1-*' 'containerd=1.6.20~ds1-*' 'runc=1.1.5+ds1-*' 'busybox-static=1:1.35.0-*' >/dev/null
  for package in *.deb; do dpkg -x "$package" .; done
  PATH=$dir/usr/bin:$dir/usr/sbin:$PATH unshare --net --mount --pid --fork --mount-proc bash "$script" inside
  exit
fi

mount -t tmpfs tmpfs /run
on() { docker --host "unix://$PWD/$1.sock" "${@:2}"; }
until_true() { for _ in $(seq 120); do "$@" >/dev/null 2>&1 && return; sleep 0.5; done; "$@"; }
ip netns add 1
ip netns add 2
ip link add eth0 netns 1 type veth peer name eth0 netns 2
echo '{}' >daemon.json
for n in 1 2; do
  ip -n $n address add "192.0.2.$n/24" dev eth0
  ip -n $n link set eth0 up
  ip -n $n link set lo up
  nsenter --net=/run/netns/$n dockerd --config-file daemon.json --host "unix://$PWD/$n.sock" --data-root "$PWD/data$n" --exec-root "/run/$n" \
    --pidfile "/run/$n.pid" --storage-driver vfs --bridge none --iptables=false >"log$n" 2>&1 &
  until_true on $n info
  tar -c bin/busybox | on $n import - busybox >/dev/null
done
on 1 swarm init --advertise-addr 192.0.2.1 >/dev/null
on 2 swarm join --token "$(on 1 swarm join-token -q worker)" 192.0.2.1:2377 >/dev/null
for network in early late; do on 1 network create --driver overlay --attachable $network >/dev/null; done
on 1 service create -q --name web --no-resolve-image --endpoint-mode dnsrr --network early --network late --constraint node.role==manager \
  --stop-grace-period 2m busybox /bin/busybox sleep 999 >/dev/null

join() { on 2 run -d --name "$1" --network "$1" busybox /bin/busybox sleep 999 >/dev/null; }
addresses() { sleep 5; { on 2 exec "$1" /bin/busybox nslookup -type=a web || true; } | grep -c '^Name:' || true; }
join early
seen="running $(addresses early)"
# As process 1, `sleep` ignores SIGTERM.
on 1 service scale -d web=0 >/dev/null
seen+=", stopping $(addresses early)"
join late
seen+=", stopping and joined since $(addresses late)"
echo "Docker Engine $(on 1 version --format '{{.Server.Version}}'): $seen"
[ "$seen" = 'running 1, stopping 0, stopping and joined since 1' ]
