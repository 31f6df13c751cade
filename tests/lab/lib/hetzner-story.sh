# shellcheck shell=bash disable=SC2034  # the drills read the variables
# Sourced by the drills that apply the file of `kitc init --template hetzner` in an empty project, run scenarios, and destroy the cluster.
# The operator reaches only public addresses. After each scenario the project has exactly one of everything, and at the end nothing.
# A service is pinned to the first leader by host name, and never syncs. It must run after each scenario, and its files must survive the destruction.
# Then `hetzner-client` compares Kit's requests with those of Hetzner's client.
# $KIT_LAB_NET: the first two bytes of the network, if the template's are in use. $KIT_LAB_KEEP=1 keeps the project after a failure.
need_kitc
apt_need ssh=openssh-client jq=jq curl=curl debugfs=e2fsprogs
export KIT_LAB_HETZNER=story-$$
net=${KIT_LAB_NET:-10.20} other_program='' is_closed=''
LAB_POLL_S=1

clean_up() {
  local result=$?
  trap '' INT TERM HUP
  [ -z "$other_program" ] || kill "$other_program" 2>/dev/null || true
  if [[ $result != 0 && -n ${KIT_LAB_KEEP:-} ]]; then
    say "kept $dir, and the API with KIT_LAB_HETZNER=$KIT_LAB_HETZNER"
  else
    "$LAB_HOME/hetzner" stop
    rm -rf "$dir" "$LAB_DIR/hetzner/$KIT_LAB_HETZNER"
  fi
}
diagnose() {
  local container
  {
    tail -n 20 "$dir/log" "$LAB_DIR/hetzner/$KIT_LAB_HETZNER/log"
    kit_calls | jq -r '.[-25:][] | "\(.time | todate) \(.caller) \(.call) \(.status) \(.code // "")"'
    for container in $(project '.containers[]'); do
      docker exec "$container" sh -c 'hostname; tail -n 6 /var/log/cloud-init-output.log; tail -n 12 /var/log/kit-boot.log /var/log/kit.log' || true
    done
  } 2>/dev/null | sed 's/^/      /'
}

# The project. The drill's own calls bypass the rate limit and the call log.
ctl() { "$LAB_HOME/hetzner" ctl "$@"; }
console() { curl -fsS -o /dev/null -X "$1" "${HCLOUD_ENDPOINT%/v1}/_lab/api$2" -d "${3:-}"; } # METHOD PATH [JSON]
project() { curl -fsS "${HCLOUD_ENDPOINT%/v1}/_lab/ctl" -d '[]' | jq -r "$1"; }                # FILTER
server() { project ".servers[] | select(.labels[\"kit.address\"] == \"$1\") | $2" | grep .; }  # MEMBER FILTER
delete_server() { console DELETE "/servers/$(server "$1" .id)"; }
kit_calls() { ctl calls | jq 'map(select(.agent != "other-program"))'; }
count_calls() { kit_calls | jq "map(select($1)) | length"; } # CONDITION
# The IP address and the volume of each manager.
pairs() { project '.servers[] | select(.volumes != []) | "\(.labels["kit.address"]) \(.private_net[].ip) \(.volumes)"' | sort; }

# The cluster.
operator() { "$LAB_HOME/hetzner" operator "$@"; }
kit() { operator "$kitc" "$@" </dev/null; }
# shellcheck disable=SC2120  # scenarios pass options
apply() { kit apply cluster.kit --yes "${parameters[@]}" "$@" >>"$dir/log" 2>&1 || fail "kitc apply fails"; }
on() { docker exec "$(project ".containers[\"$(server "$1" .id)\"]")" "${@:2}"; } # MEMBER COMMAND...
# A manager without a leader answers after 20 s, so the request is cancelled and repeated.
nodes() { on "$1" timeout 5 docker node ls --format '{{.ID}} {{.Status}} {{.ManagerStatus}}'; }
manager_nodes() { nodes "$1" | awk '$2 == "Ready" && ($3 == "Leader" || $3 == "Reachable") { print $1 }' | sort; }
# A new machine's Docker answers only once it is in the Swarm again.
is_back() { [ "$(manager_nodes "$1")" = "$first_nodes" ]; }
is_replaced() { local id; id=$(server "$1" .id) && [ "$id" != "$2" ]; } # MEMBER ID
leader() { status_field .leader || fail "the status names no leader" >&2; }
a_worker() { project '[.servers[].labels["kit.address"] // empty | select(startswith("workers."))][0]'; }
fail_with_status() { { kit status || true; } 2>&1 | sed 's/^/      /'; fail "$@"; }

# Counts of resources. The scenario `resources` adds a load balancer.
load_balancers=0
inventory() {
  project '[.servers, .volumes, .networks, .firewalls, .placement_groups, .load_balancers, (.primary_ips | map(select(.assignee_id == null)))]
    | map(length) | "\(.[0]) servers, \(.[1]) volumes, \(.[2]) networks, \(.[3]) firewalls, \(.[4]) placement groups, \(.[5]) load balancers, \(.[6]) free IPs"'
}
has_one_of_everything() {
  [ "$(inventory)" = "5 servers, 3 volumes, 1 networks, 1 firewalls, 1 placement groups, $load_balancers load balancers, 0 free IPs" ]
}
check_cluster() {
  within 300 healthy 5 || fail_with_status "the cluster is not healthy"
  within 60 has_one_of_everything || fail "the project has $(inventory)"
  [ "$(pairs)" = "$first_pairs" ] || fail "IP addresses and volumes were $first_pairs, and are $(pairs)"
  within 30 is_back managers.m1 || fail "the managers are other nodes than before"
  within 90 writer_runs || fail "the service that is pinned to $writer does not run"
}

start_writer() {
  writer=$(leader)
  on "$writer" lab-app writer:1 >/dev/null
  on "$writer" docker service create -d --no-resolve-image --name writer --constraint "node.hostname==${writer/./-}" --mount src=data,dst=/d \
    --entrypoint sh writer:1 -c ': >/d/final; trap "echo \$i >/d/final; exit" TERM; while :; do echo row >/d/f$((i += 1)); sleep 1; done' >/dev/null
}
writer_runs() { on "$writer" docker ps -q --filter name=writer | grep .; }
check_written_files() { # VOLUME
  local image=$LAB_DIR/hetzner/$KIT_LAB_HETZNER/volumes/$1.img written kept
  written=$(debugfs -R 'cat /volumes/data/_data/final' "$image" 2>/dev/null)
  [ -n "$written" ] || fail "the service on $writer got no SIGTERM"
  kept=$(seq -f 'cat /volumes/data/_data/f%.0f' "$written" | debugfs -f - "$image" 2>/dev/null | grep -cx row) || true
  echo "  $kept of $written files are on the kept volume"
  [ "$kept" = "$written" ] || fail "files are lost"
}
# Fails unless Kit has created so many servers since the last check: one that it deleted again counts too.
servers_created=0
check_servers_created() {
  local total
  total=$(count_calls '.call == "POST /servers" and .status == 201')
  [ $((total - servers_created)) = "$1" ] || fail "Kit has created $((total - servers_created)) servers, not $1"
  servers_created=$total
}
count_starts() { count_calls '(.call | endswith("/poweron")) and .status == 201'; }
# The same after a change of the leader, which may discard a server that the previous one has created and not started.
check_servers_started() { # TOTAL
  [ "$(count_starts)" = "$1" ] || fail "Kit has started $(count_starts) servers, not $1"
  servers_created=$(count_calls '.call == "POST /servers" and .status == 201')
}

is_refused() { # SED-SCRIPT MESSAGE [OPTION...]
  sed "$1" cluster.kit >refused.kit
  if kit plan refused.kit "${parameters[@]}" "${@:3}" >"$dir/status" 2>&1 || ! grep -qF "$2" "$dir/status"; then
    fail_with_status "the plan is not refused with \"$2\""
  fi
}

leave_closed_location() {
  ctl close fsn1
  ! kit apply cluster.kit --yes "${parameters[@]}" --timeout 20s >closed.log 2>&1 || fail "a closed location accepts a server"
  grep -q 'server location disabled' closed.log || fail "kitc hides Hetzner's message: $(cat closed.log)"
  sed -i s/fsn1/nbg1/ cluster.kit
}

create() {
  kit init --template hetzner --name story >>"$dir/log"
  sed -i "s/10\.20\./$net./g" cluster.kit
  ctl token | tr -d '\n' >token
  parameters=(--secret token=@token --set admins=203.0.113.0/24)
  is_refused '' 'room for 100 servers' --set size=120
  is_refused '$a resource web = hetzner.LoadBalancer { network = net, type = "lb12", listeners = [{ port = 1, target_port = 1 }] }' 'lb12 is no type'
  is_refused 's/^let node = .*/&\n  load_balancers = [web]/
    $a resource web = hetzner.LoadBalancer { network = net, listeners = [{ port = 1, target_port = 1 }] }' 'and 26 targets' --set size=26
  is_refused 's/^let node = .*/&\n  load_balancers = [web]/; s/^  count .*/  count = 0..=30\n  autoscale = { command = sh"""echo 2""" }/
    $a resource web = hetzner.LoadBalancer { network = net, listeners = [{ port = 1, target_port = 1 }] }' 'and 33 targets'
  [ -z "$is_closed" ] || leave_closed_location
  local earlier_calls
  earlier_calls=$(count_calls true) t0=$(now_ms)
  apply
  lap "kitc apply: from an empty project to 5 nodes"
  echo "  $(($(count_calls true) - earlier_calls)) requests, of which $(count_calls '.status >= 400') were refused"
  first_pairs=$(pairs)
  has_three_managers() { first_nodes=$(manager_nodes managers.m1) && [ "$(wc -l <<<"$first_nodes")" = 3 ]; }
  within 30 has_three_managers || fail "the managers are $first_nodes"
  start_writer
  check_cluster
  check_servers_created 5
  [ "$(project '.placement_groups[0].servers | length')" = 3 ] || fail "the managers are not in the placement group"

  [ "$(kit ssh managers.m1 -- whoami)" = root ] || fail "kitc ssh does not log in as root"
  kit docker node ls >>"$dir/log" 2>&1 || fail "kitc docker does not reach a manager"
  kit ssh "$(a_worker)" -- true >>"$dir/log" 2>&1 || fail "kitc ssh does not reach a worker"
  # Five servers of 4 EUR with an address of 0.50 EUR, and 60 GiB of 0.05 EUR. Then one more server.
  [ "$(kit plan cluster.kit --set size=6 --format json | jq -c '[.monthly_cost | .before.cents, .after.cents]')" = '[2550,3000]' ] ||
    fail "the plan has another monthly cost"
  # A colleague has only the file and a token of their own.
  kit plan cluster.kit --state-dir "$dir/colleague" --exit-code >>"$dir/log" 2>&1 || fail "a colleague cannot plan"
  ! operator timeout 5 ssh "root@$net.10.11" true 2>/dev/null || fail "the operator reaches a private address"
}

# The managers' token must be on their volumes, and neither in a request nor on a worker. The operator's must be on no machine.
check_secrecy() {
  local places=(/var/lib /var/log /etc /run /root)
  on managers.m2 grep -rqF "$(cat token)" /var/lib/docker/kit || fail "the volume of managers.m2 does not have the token"
  ! kit_calls | grep -F -e "$(cat token)" -e "$HCLOUD_TOKEN" >/dev/null || fail "a token is in the body of a request"
  ! on "$(a_worker)" grep -rlFs -D skip "$(cat token)" "${places[@]}" | grep . || fail "a worker has the token"
  ! on managers.m1 grep -rlFs -D skip "$HCLOUD_TOKEN" "${places[@]}" | grep . || fail "a manager has the operator's token"

  # User data has the machine's private host key.
  local read_user_data=(curl -fs -m 5 -o /dev/null http://169.254.169.254/hetzner/v1/userdata)
  on managers.m1 "${read_user_data[@]}" || fail "root cannot read user data"
  ! on managers.m1 runuser -u daemon -- "${read_user_data[@]}" || fail "a user other than root can read user data"
  # Without the routing rules, the packet filter still holds.
  on managers.m1 ip rule del priority 101
  ! on managers.m1 runuser -u daemon -- "${read_user_data[@]}" || fail "the packet filter lets a user read user data"
  on managers.m1 ip6tables -t mangle -S | grep -c fe80::a9fe:a9fe | finds -x 2 || fail "the packet filter has no rules for IPv6"
  on managers.m1 systemctl start kit-hide-user-data
}

replace_manager() { # MEMBER TEXT
  local id
  id=$(server "$1" .id)
  t0=$(now_ms)
  delete_server "$1"
  within 180 is_replaced "$1" "$id" || fail "$1 has no new server"
  row "$2: new server created" "$(secs "$t0" "$(now_ms)")"
  within 400 is_back "$1" || fail "$1 is not back"
  lap "  total, until the same node, IP and volume are back"
  check_cluster
}
a_follower() { if [ "$(leader)" = managers.m3 ]; then echo managers.m2; else echo managers.m3; fi; }

running() { project '.servers[] | select(.status == "running") | .id'; }

destroy() {
  local volumes kept_ips written_volume since
  written_volume=$(server "$writer" '.volumes[0]') since=$(date +%s)
  volumes=$(project '[.volumes[].id] | join(",")')
  kept_ips=$(project '.primary_ips | map(select(.auto_delete | not)) | length')
  t0=$(now_ms)
  kit destroy cluster.kit "${parameters[@]}" --yes story >>"$dir/log" 2>&1 || fail "kitc destroy fails"
  lap "kitc destroy without the volumes"
  # The lab's machines share a page cache, so the files alone would not show a power cut.
  [ "$(count_calls ".time >= $since and (.call | endswith(\"/poweroff\"))")" = 0 ] || fail "Kit has cut the power of a server"
  check_written_files "$written_volume"
  [[ $(inventory) = "0 servers, 3 volumes, "* ]] || fail "the project has $(inventory)"
  kit destroy cluster.kit "${parameters[@]}" --yes story --volumes "$volumes" >>"$dir/log" 2>&1 || fail "kitc destroy of the volumes fails"
  [ "$(inventory)" = "0 servers, 0 volumes, 0 networks, 0 firewalls, 0 placement groups, 0 load balancers, $kept_ips free IPs" ] ||
    fail "left behind: $(inventory)"
  { kit destroy cluster.kit --yes story || true; } 2>&1 | grep -F 'cluster story does not exist' >>"$dir/log" || fail "a third kitc destroy has another error"
  [ "$(project '.ssh_keys | map(.name) | join(" ")')" = ops ] || fail "the project's SSH keys have changed"
}

lose_replies() {
  local path
  for path in 'servers*' 'volumes*' networks firewalls placement_groups load_balancers '*_target'; do
    ctl fault "{\"call\": \"POST /$path\", \"when\": \"after\", \"count\": 1000}"
  done
  # A change of several requests starts again with the first one, so it ends only once they are answered.
  for path in set_rules change_type add_service update_service delete_service; do
    ctl fault "{\"call\": \"POST */$path\", \"when\": \"after\"}"
  done
}

open_project() { # OPTION... : those of `tests/lab/hetzner start`
  local environment
  dir=$(mktemp -d)
  trap clean_up EXIT
  trap 'exit 1' INT TERM HUP
  objcopy --strip-all "$kitc" "$dir/kitc"
  kitc=$dir/kitc
  environment=$("$LAB_HOME/hetzner" start "$@")
  eval "$environment"
  cd "$dir" || exit
}

# run_story DEFAULTS [SCENARIO...] [OPTION...] : a scenario NAME is the drill's function scenario_NAME, `lost-replies` or `closed-location`.
run_story() {
  local scenarios=() loses_replies='' scenario
  # shellcheck disable=SC2086  # several names
  if [[ ${2:--} = -* ]]; then set -- $1 "${@:2}"; else shift; fi
  while [[ $# -gt 0 && $1 != -* ]]; do
    case $1 in
      lost-replies) loses_replies=1 ;;
      closed-location) is_closed=1 ;;
      *) need_functions "scenario_$1" && scenarios+=("$1") ;;
    esac
    shift
  done
  open_project "$@"
  [ -z "$loses_replies" ] || lose_replies
  create
  check_secrecy
  for scenario in "${scenarios[@]}"; do "scenario_$scenario"; done
  destroy
  [ "$(count_calls '.call == "POST /volumes" and .status == 201')" = $((is_closed ? 6 : 3)) ] || fail "Kit has created too many volumes"
  [ "$(count_calls '.code == "server_error" or .code == "invalid_input"')" = 0 ] || fail "a request was invalid, or the lab has failed"
  kit_calls >calls.json
  jq -r '.[] | .call + " " + (if .lost then "reply lost" else .code // "" end)' calls.json | sort | uniq -c | sed 's/^/  /'
  "$LAB_HOME/drills/hetzner-client" calls.json
}
