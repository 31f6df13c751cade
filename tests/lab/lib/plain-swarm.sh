# shellcheck shell=bash disable=SC2154  # the scripts set the variables
# Sourced by scripts that form a Swarm without Kit. The machine NAME is the container $tag-NAME, and the first manager, m1, is at $prefix.101.
# The Swarm has $managers managers and $workers workers.

on() { local m=$1; shift; docker exec "$tag-$m" "$@"; }
init() { on m1 docker swarm init --advertise-addr "$prefix.101" >/dev/null; }
join() { # ROLE NAME IP
  on "$2" docker swarm join --token "$(on m1 docker swarm join-token -q "$1")" --advertise-addr "$3" "$prefix.101:2377" >/dev/null
}
nodes() { on "$1" docker node ls --format '{{.ID}} {{.Hostname}} {{.Status}} {{.ManagerStatus}}'; }
all_ready() { lists_ready "$managers" $((managers + workers)) nodes "$1"; } # FROM

# Removes the containers and volumes with the label kit.lab.run=$tag, and the network $net.
remove_swarm() {
  local ids
  ids=$(docker ps -aq --filter "label=kit.lab.run=$tag")
  [ -z "$ids" ] || docker rm -fv $ids >/dev/null 2>&1 || true
  ids=$(docker volume ls -q --filter "label=kit.lab.run=$tag")
  [ -z "$ids" ] || docker volume rm $ids >/dev/null 2>&1 || true
  [ -z "$net" ] || docker network rm "$net" >/dev/null 2>&1 || true
}
