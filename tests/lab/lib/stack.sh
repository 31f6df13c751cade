# shellcheck shell=bash
# Sourced by the drills of services: a stack, and a client that never stops. The drill defines `machines`, which prints a line
# "ADDRESS IP CONFIGURATION" for each machine that runs.

# stack CONSTRAINT SECONDS : prints a Compose file. The database is pinned by the constraint, and `web` needs the seconds to start.
stack() {
  cat <<END
version: "3.8"
x-app: &app
  image: kit-lab/app:1
  command: [sh, -c, "sleep \$\${START_S:-0}; echo ready >/www/ready; exec httpd -f -p 80 -h /www"]
  healthcheck: { test: [CMD, test, -e, /www/ready], interval: 2s, start_period: 2m }
  stop_grace_period: 1s
  volumes: ["/srv/shop:/srv:ro"]
services:
  web:
    <<: *app
    environment: { START_S: $2 }
    ports: [{ target: 80, published: 8080, mode: host }]
    deploy: { replicas: 2, endpoint_mode: dnsrr }
  proxy:
    <<: *app
    environment: { START_S: 10 }
    ports: [{ target: 80, published: 8081, mode: host }]
    deploy: { endpoint_mode: dnsrr, labels: { kit.drain-order: start-first } }
  agent:
    <<: *app
    ports: [{ target: 80, published: 8082, mode: host }]
    deploy: { mode: global, endpoint_mode: dnsrr }
  db:
    <<: *app
    ports: [{ target: 80, published: 8083, mode: host }]
    deploy: { endpoint_mode: dnsrr, placement: { constraints: [$1] } }
END
}

# all_tasks_run COMMAND... : the command runs its arguments on a manager.
all_tasks_run() { "$@" docker service ls --format '{{.Replicas}}' | grep -vx 0/0 | awk -F/ '$1 != $2 { short = 1 } END { exit short || !NR }'; }

# True if no service lacks a task, and no node is drained or out of service: an update is between two nodes.
is_between_nodes() {
  status_is '.services.lacking == [] and all(.members[]; .state != "replacing" and .state != "not-ready" and .nodes[0].availability != "drain")'
}

# Starts the client. Sets `client` to the IDs of its processes.
start_client() {
  apt_need python3=python3
  machines >machines
  while sleep 1; do machines >machines.new 2>/dev/null && mv machines.new machines; done &
  client=($!)
  "$LAB_HOME/drills/tools/stack-client" machines web=8080 proxy=8081 agent=8082 db=8083 >rounds &
  client+=($!)
}

# Kills a machine. The proxy has one replica, which Docker may have placed there: then it may fail until it has answered again.
kill_machine() { # CONTAINER COMMAND... : the command kills the container
  local task killed
  task=$(docker exec "$1" docker ps -qf name=shop_proxy)
  # A round of the client takes up to 2 s.
  excused_from=$((EPOCHSECONDS - 2))
  "${@:2}" "$1" >/dev/null
  killed=$EPOCHREALTIME
  [ -n "$task" ] || return 0
  within 300 proxy_has_answered_since "$killed" || fail "the proxy does not return"
  excused_until=$EPOCHREALTIME
  row "the proxy was on the killed machine, and is back" "$((EPOCHSECONDS - ${killed%.*}))"
}
proxy_has_answered_since() { awk -v since="$1" '$2 + 0 > since && /"proxy": \["/ { found = 1 } END { exit !found }' rounds; }

# Prints the rounds of the client in which a service other than the database had no answer, or in which a machine lost a request
# without notice.
failed_rounds() {
  awk -v from="${excused_from:-0}" -v until="${excused_until:-0}" '$2 + 0 >= from && $2 + 0 <= until { sub(/"proxy"/, "\"excused\"") } 1' rounds |
    grep -E '"(web|proxy|agent)": \[\]|"lost": \["'
}

# note TEXT : records an event for the picture.
note() { printf '{"time": %s, "note": "%s"}\n' "$(date +%s.%3N)" "$1" >>notes; }
