# shellcheck shell=bash
# Sourced by the drills of data. The drill defines `containers`, which prints its machines, and `swarm`, which runs docker on a manager.

store() { # NAME REPLICAS SOURCE CONSTRAINT : prints a service that keeps its rows in this volume or directory
  echo "  $1: { <<: *store, volumes: [\"$3:/data\"], deploy: { replicas: $2, endpoint_mode: dnsrr, placement: { constraints: [$4] } } }"
}

# deploy_stores HOSTNAME : deploys six tasks with data. The bind mount is on this node.
deploy_stores() {
  swarm stack deploy --resolve-image never -c - app >/dev/null <<END
version: "3.8"
x-store: &store { image: "kit-lab/app:1", stop_grace_period: 1s }
services:
$(store onmanager 1 onmanager node.role==manager)
$(store pair 2 pair node.role==manager)
$(store pinned 1 pinned node.labels.kit.member==managers.m2)
$(store labelled 1 labelled node.labels.db==true)
$(store bind 1 /srv/data "node.hostname==$1")
  agent:
    <<: *store
    volumes: ["/var/run/docker.sock:/var/run/docker.sock", "/srv:/srv:ro"]
    deploy: { mode: global, endpoint_mode: dnsrr }
volumes: { onmanager: {}, pair: {}, pinned: {}, labelled: {} }
END
  within 120 all_tasks_run || fail "the stack does not run"
}
all_tasks_run() { swarm service ls --filter name=app --format '{{.Replicas}}' | awk -F'[/ ]' '$1 != $2 { short = 1 } END { exit short || !NR }'; }

in_tasks() { # SCRIPT : runs it in each task with data
  local machine
  for machine in $(containers); do
    docker exec "$machine" sh -c 'docker ps -f volume=/data --format "{{.Names}}" | while read -r task; do docker exec "$task" sh -c "$0" "${task%%.*}"; done' "$1"
  done | sort
}
write_rows() { rows=$(in_tasks 'echo "$0 $(hostname)" >/data/rows; cat /data/rows'); }
# Prints the services with a task that does not read its row.
lost_rows() { comm -23 <(echo "$rows") <(in_tasks 'cat /data/rows 2>/dev/null') | cut -d' ' -f1 | xargs; }
has_no_pins() { [ -z "$(swarm service ls -q --filter label=kit.pin)" ] && ! swarm node inspect $(swarm node ls -q) | finds kit.pin; }

check_rows() { # STEP [SERVICES] : all services except these must have their rows, and their own placement
  within 120 all_tasks_run || fail "$1: the services do not run: $(swarm stack ps --no-trunc app)"
  [ "$(lost_rows)" = "${2:-}" ] || fail "$1: rows are lost for \"$(lost_rows)\""
  within 60 has_no_pins || fail "$1: a pin is left"
  lap "$1"
}
