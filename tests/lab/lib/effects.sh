# shellcheck shell=bash disable=SC2034  # the drills read the variables
# Sourced by the drills with one manager, and two workers that have a global proxy and a floating IP.
# $KITC: the program to test; default: the debug build.
. "$LAB_HOME/lib/hosts.sh"
LAB_POLL_S=4

service() { on 11 docker service create -qd --no-resolve-image --stop-grace-period 1s --endpoint-mode dnsrr --constraint node.role==worker "$@" >/dev/null; }
holders() { local n; for n in 21 22; do ! on $n ip -o address | grep -F " ${1:-$net.10}/" >/dev/null || echo $n; done | xargs; }
has_one_holder() { [[ $(holders "$@") = 2? ]]; }
# A keepalived that hears no other one takes the address within four seconds.
keeps_one_holder() { LAB_POLL_S=1 throughout 8 has_one_holder || fail "the address is on: $(holders)"; }
answers_from() { [ "$(curl -fs --noproxy '*' -m 2 "http://${2:-$net.10}/")" = "host$1" ]; }
has_standbys() { on 21 systemctl is-active kit-keepalived && on 22 systemctl is-active kit-keepalived; }
metrics() { on 11 curl -fs http://127.0.0.1:24864/metrics; }
has_metric() { metrics | grep -F "$1"; }

# Waits until all is well, and sets $holder and $other.
settle() {
  within 180 status_is '.health == "healthy" and all(.members[]; .facts.probes.reached > 0)' || fail "the cluster is not healthy"
  within 60 has_standbys && within 20 has_one_holder || fail "the address has no standby, or is on: $(holders)"
  holder=$(holders) other=$((43 - holder))
  within 30 answers_from "$holder" || fail "the address does not answer"
}

create() {
  apt_need jq=jq
  prepare
  printf '#!/bin/sh\n{ head -c "$CONTENT_LENGTH"; echo; } >>%s/notifications\necho\n' "$dir" | install /dev/stdin bmc/cgi-bin/hook
  new_hosts 11 21 22
  cat >cluster.kit <<END
use std/ssh
use std/swarm

cluster { name = "effects", provider = ssh.Provider {} }

let host = ssh.Machine { user = "admin" }

group managers: swarm.Manager {
  machine = host
  notify  = sh"""curl -fsS --data-binary "\$KIT_MESSAGE" http://$net.1:8623/cgi-bin/hook"""
  member m1 { ip = $net.11 }
}

group workers: swarm.Worker {
  machine     = host
  floating_ip = $net.10
  member w1 { ip = $net.21 }
  member w2 { ip = $net.22 }
}
END
  run "${KITC_OLD:-kitc}" apply cluster.kit --yes
  for n in 21 22; do on $n lab-app; done
  run on 11 docker network create -d overlay front
  service --name proxy --mode global --network front --publish mode=host,published=80,target=80 --hostname '{{.Node.Hostname}}' \
    kit-lab/app:1 sh -c 'hostname >/www/index.html; exec httpd -f -p 80 -h /www'
  within 180 has_standbys && within 60 has_one_holder || fail "no node has the address"
}

run_steps() {
  local step
  for step; do
    settle
    : >notifications
    begun=$(now_ms)
    "$step"
    passed "$step"
  done
}
