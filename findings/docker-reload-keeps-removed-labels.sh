#!/usr/bin/env bash
# dockerd reloads `labels` from daemon.json on SIGHUP. If the setting is deleted from the file, a reload keeps the old labels; only an empty list removes them.
# Expected: the same labels as after a restart with that file, which are none.
# Seen with Docker Engine 20.10.24 (Debian 12): "added [zone=a], deleted [zone=a], empty list []". Needs root.
set -euo pipefail
dir=$(mktemp -d)
daemon=''
trap '[ -z "$daemon" ] || kill "$daemon"; wait; rm -rf "$dir"' EXIT
cd "$dir"
apt-get update -q >/dev/null
apt-get -o APT::Sandbox::User=root download 'docker.io=20.10.24+dfsg1-*' 'containerd=1.6.20~ds1-*' 'runc=1.1.5+ds1-*' >/dev/null
for package in *.deb; do dpkg -x "$package" .; done
export PATH=$dir/usr/bin:$dir/usr/sbin:$PATH DOCKER_HOST=unix://$dir/docker.sock

echo '{}' >daemon.json
unshare --net --mount dockerd --config-file daemon.json --host "$DOCKER_HOST" --data-root "$dir/data" --exec-root "$dir/run" --pidfile "$dir/pid" \
  --storage-driver vfs --bridge none --iptables=false >log 2>&1 &
daemon=$!
timeout 60 sh -c 'until docker info >/dev/null 2>&1; do sleep 0.5; done'

labels_with() {
  echo "$1" >daemon.json
  kill -HUP "$daemon"
  sleep 2
  docker info --format '{{.Labels}}'
}
seen="added $(labels_with '{"labels": ["zone=a"]}'), deleted $(labels_with '{}'), empty list $(labels_with '{"labels": []}')"
echo "Docker Engine $(docker version --format '{{.Server.Version}}'): $seen"
[ "$seen" = 'added [zone=a], deleted [zone=a], empty list []' ]
