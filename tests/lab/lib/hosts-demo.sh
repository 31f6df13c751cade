# shellcheck shell=bash disable=SC2034,SC2154  # it shares variables with lab.sh and the drills
# Sourced by the drills `hosts-*`: the cluster of examples/swarm-ssh.kit, on three hosts without Docker.
. "$LAB_HOME/lib/hosts.sh"

write_demo() {
  prepare
  new_hosts 11 12 13
  sed "s#10\.77\.0#$net#; s#user = \"admin\"#&, power = $POWER#; /swarm.Manager {/a grace = 10s" "$root/examples/swarm-ssh.kit" >cluster.kit
}

create_demo() {
  t0=$(now_ms)
  run kitc apply cluster.kit --yes
  within 30 healthy || fail "the cluster is not healthy"
  lap "kitc apply: from three hosts without Docker to a healthy cluster"
}

run_scenarios() { # SCENARIO... : functions of the drill, which run in turn on one new cluster
  local scenario
  need_functions "$@"
  write_demo
  create_demo
  for scenario; do
    t0=$(now_ms)
    $scenario
  done
  echo passed
}
