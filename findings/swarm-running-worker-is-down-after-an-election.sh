#!/usr/bin/env bash
# After the loss of the leader, the new leader sometimes reports running workers as down, although they reach a majority of the managers.
# It gives each node about 30 s to register. A worker's attempts failed at all managers during the election, so it picks one at random,
# also the lost one, and waits up to 8 s before each attempt (swarmkit: agent/agent.go, remotes/remotes.go, manager/dispatcher/nodes.go).
# Expected: only the lost manager is down.
# Seen with Docker Engine 20.10.24 (Debian 12): with 3 managers and 16 workers, one running worker was down in 2 of 8 elections.
# Needs root and the package `iproute2`. The result is random, so the script repeats the election up to 30 times.
set -euo pipefail
if [ "${1:-}" != inside ]; then
  dir=$(mktemp -d)
  trap 'rm -rf "$dir"' EXIT
  (
    cd "$dir"
    apt-get update -q
    apt-get -o APT::Sandbox::User=root download 'docker.io=20.10.24+dfsg1-*' 'containerd=1.6.20~ds1-*' 'runc=1.1.5+ds1-*'
    for package in *.deb; do dpkg -x "$package" .; done
  ) >/dev/null
  # The daemons end with the first process of this PID namespace.
  PATH=$dir/usr/bin:$dir/usr/sbin:$PATH unshare --net --mount --pid --fork --kill-child --mount-proc "$0" inside "$dir"
  exit
fi

dir=$2 managers=(1 2 3) workers=({4..19})
on() { timeout 20 docker -H "unix://$dir/$1.sock" "${@:2}"; }
nodes() { on "$1" node ls --format '{{.Hostname}} {{.Status}} {{.ManagerStatus}}' 2>/dev/null; }
wait_for() { # COMMAND...
  for _ in {1..180}; do
    ! "$@" >/dev/null 2>&1 || return 0
    sleep 1
  done
  echo "timeout: $*" >&2
  return 1
}
all_ready() { [ "$(nodes 1 | grep -cE 'Ready (Leader|Reachable)?$')" = 19 ]; }
is_down() { nodes "$1" | grep -q "^n$2 Down"; }

mount -t tmpfs tmpfs /run
ip link add switch up type bridge
for n in "${managers[@]}" "${workers[@]}"; do
  ip netns add "n$n"
  ip link add "port$n" up master switch type veth peer eth0 netns "n$n"
  ip -n "n$n" address add "198.18.0.$n/24" dev eth0
  ip -n "n$n" link set eth0 up
  ip -n "n$n" link set lo up
  # shellcheck disable=SC2016  # the inner shell expands its arguments
  nsenter --net="/run/netns/n$n" unshare --uts --mount sh -c 'hostname "$0"; mount -t tmpfs tmpfs /run; exec dockerd "$@"' "n$n" \
    --config-file <(echo '{}') --host "unix://$dir/$n.sock" --data-root "$dir/$n" --storage-driver vfs --bridge none --iptables=false \
    >"$dir/$n.log" 2>&1 &
  wait_for on "$n" version
done
on 1 swarm init --advertise-addr 198.18.0.1 >/dev/null
for n in 2 3; do on $n swarm join --token "$(on 1 swarm join-token -q manager)" 198.18.0.1:2377 >/dev/null; done
for n in "${workers[@]}"; do on "$n" swarm join --token "$(on 1 swarm join-token -q worker)" 198.18.0.1:2377 >/dev/null; done
dockerd --version

for election in {1..30}; do
  wait_for all_ready
  leader=$(nodes 1 | sed -n 's/^n\(.\) .* Leader$/\1/p')
  other=$((leader % 3 + 1))
  ip -n "n$leader" route add blackhole 198.18.0.0/25
  wait_for is_down $other "$leader"
  # The timers of the nodes differ by up to 6 s.
  down=$(for _ in {1..8}; do nodes $other; sleep 1; done | awk -v lost="n$leader" '$2 == "Down" && $1 != lost { print $1 }' | sort -u | xargs)
  echo "election $election: running nodes that are down: ${down:-none}"
  [ -z "$down" ] || exit 0
  ip -n "n$leader" route delete blackhole 198.18.0.0/25
done
exit 1
