#!/usr/bin/env bash
# dockerd has a setting for the Raft election timeout, `swarm-raft-election-tick` (moby #36726), but does not start with it: daemon.json
# accepts only settings that also have a flag, and this one has none.
# Expected: the daemon starts, here with the setting's default value of 10.
# Seen with Docker Engine 20.10.24 (Debian 12): "the following directives don't match any configuration option: swarm-raft-election-tick".
set -euo pipefail
dir=$(mktemp -d)
trap 'rm -rf "$dir"' EXIT
cd "$dir"
apt-get update -q >/dev/null
apt-get -o APT::Sandbox::User=root download 'docker.io=20.10.24+dfsg1-*' >/dev/null
dpkg -x docker.io_*.deb .
dockerd=$dir/usr/sbin/dockerd

# The program has the setting.
grep -qa 'json:"swarm-raft-election-tick"' "$dockerd"
echo '{"swarm-raft-election-tick": 10}' >daemon.json
seen=$(timeout 20 unshare --net --mount "$dockerd" --config-file daemon.json --host "unix://$dir/docker.sock" --data-root "$dir/data" \
  --exec-root "$dir/run" --pidfile "$dir/pid" 2>&1 || true)
echo "$("$dockerd" --version): $seen"
[[ $seen == *"don't match any configuration option: swarm-raft-election-tick"* ]]
