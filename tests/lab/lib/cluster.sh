# shellcheck shell=bash disable=SC2034  # the drills read the variables
# Sourced by scripts that test a cluster of Kit on real machines. Creates examples/swarm-docker.kit, with three managers and a worker by default, and
# has functions to observe it. Removes everything that it created. $KITC: the program to test; default: the debug build.

need_kitc
apt_need jq=jq
name=$(basename "$0")-$$ dir=$(mktemp -d) uid='' applying='' following=''
managers=() nodes=0
# Sets the size of the cluster.
of_size() { # MANAGERS WORKERS
  managers=() nodes=$(($1 + $2))
  for n in $(seq "$1"); do managers+=("m$n"); done
}
of_size 3 1

cleanup() {
  local child
  trap '' INT TERM HUP
  for child in $applying $following; do kill "$child" 2>/dev/null || true; done
  end_cluster
  rm -rf "$dir"
}
end_cluster() { # removes all containers, networks and volumes of the cluster
  local ids
  uid=$(docker volume inspect -f '{{index .Labels "kit.uid"}}' "kit-anchor-$name" 2>/dev/null || true)
  local mark
  for mark in ${uid:+"kit.uid=$uid"} "kit.cluster=$name"; do
    # A controller that still runs may create another container at the same time.
    for _ in 1 2 3; do
      ids=$(docker ps -aq --filter "label=$mark")
      [ -n "$ids" ] || break
      docker rm -fv $ids >/dev/null 2>&1 || true
    done
    ids=$(docker network ls -q --filter "label=$mark")
    [ -z "$ids" ] || docker network rm $ids >/dev/null 2>&1 || true
    ids=$(docker volume ls -q --filter "label=$mark")
    [ -z "$ids" ] || docker volume rm $ids >/dev/null 2>&1 || true
  done
}

diagnose() {
  { tail -n 20 "$dir/apply.log"; timeout 60 "${kitc:?}" status; } 2>&1 | sed 's/^/      /'
  for m in "${managers[@]}"; do
    echo "      $m:"
    { on "$m" tail -n 8 /var/log/cloud-init-output.log; on "$m" tail -n 8 /var/log/kit.log; } 2>/dev/null | sed 's/^/        /'
    docker logs --tail 12 "$(machine "$m")" 2>&1 | sed 's/^/        /'
  done
  for m in $(docker ps -q --filter "label=kit.uid=${uid:-}"); do
    docker exec "$m" sh -c 'log=/var/log/cloud-init-output.log; grep -qw booted $log || { hostname; tail -n 8 $log; }' 2>&1 | sed 's/^/      /'
  done
}
LAB_POLL_S=0.1

machine() { echo "kit-$(cut -c1-13 <<<"$uid" | tr -d -)-managers.$1"; }
worker() { docker ps -q --no-trunc --filter "label=kit.uid=$uid" --filter label=kit.address=workers.1 | grep .; }
on() { local m=$1; shift; docker exec "$(machine "$m")" "$@"; }
every() { docker ps -q --filter "label=kit.uid=$uid" --filter label=kit.address; }
# A manager without a leader answers after 20 s, so the request is cancelled and repeated.
listed() { on "$1" timeout "${2:-3}" docker node ls --format '{{.ID}} {{.Hostname}} {{.Status}} {{.ManagerStatus}}'; }
# IDs and names of Ready nodes. The node of a lost worker is listed until Kit removes it.
ids() { listed "$1" 10 | awk '$3 == "Ready" { print $1, $2 }' | sort; }
leader() { listed "$1" | awk '$4 == "Leader" { sub("managers-", "", $2); print $2 }'; }
new_leader() { # OLD : true if another manager knows a new leader
  local m l
  for m in "${managers[@]}"; do
    [ "$m" != "$1" ] || continue
    l=$(leader "$m" 2>/dev/null) && [ -n "$l" ] && [ "$l" != "$1" ] && return 0
  done
  return 1
}
all_ready() { lists_ready ${#managers[@]} $nodes listed "$1"; } # FROM : true if all nodes are Ready and all managers Reachable
about() { # MEMBER : its IP and volume, which never change
  docker inspect -f '{{range .NetworkSettings.Networks}}{{.IPAMConfig.IPv4Address}}{{end}} {{range .Mounts}}{{.Name}}{{end}}' "$(machine "$1")"
}

# Creates the cluster and waits until all nodes are Ready.
bring_up() {
  prepare
  apply_all
}
file_of() { # prints the example with the given number of managers; the number of nodes is a parameter
  local n more='' less=''
  for n in 2 3; do [ "$n" -le ${#managers[@]} ] || less+="/^  member m$n /d; "; done
  for n in $(seq 4 ${#managers[@]}); do more+="  member m$n { ip = 172.31.16.$((100 + n)), volume = { size = 20GiB } }\\n"; done
  sed "${less}s#docker.Provider {}#docker.Provider { host = \"$DOCKER_HOST\" }#; s#docker:27-dind#$LAB_IMAGE#; s#^  member m3 .*#&${more:+\\n${more%\\n}}#" \
    "${root:?}/examples/swarm-docker.kit"
}
prepare() { # writes the cluster's file to a temporary directory
  trap cleanup EXIT
  trap 'exit 1' INT TERM HUP
  "$LAB_HOME/machines/image" build
  use_engine
  file_of >"$dir/cluster.kit"
  cd "$dir" || exit
  export KIT_PARAM_NAME=$name KIT_PARAM_SIZE=$nodes
}
apply_all() {
  local t0 rc=0
  t0=$(now_ms)
  "${kitc:?}" apply cluster.kit --yes >apply.log 2>&1 &
  applying=$!
  wait "$applying" || rc=$?
  applying=''
  [ $rc = 0 ] || fail "kitc apply ended with $rc"
  row "kitc apply: from one machine to a quorum of ${#managers[@]}" "$(secs "$t0" "$(now_ms)")"
  uid=$(docker volume inspect -f '{{index .Labels "kit.uid"}}' "kit-anchor-$name")
  within 30 all_ready m1 || fail "not all nodes are Ready"
}

# Maximum time in which Kit may not know of a lost manager: missed heartbeats, an election, and the previous leader's lease. If Kit terminates a
# machine in this time, it is counted, but it is no error.
UNKNOWABLE_S=30

declare -A pairing
# Prints the first manager that answers, except the given one.
witness() { local m; for m in "${managers[@]}"; do [ "$m" = "${1:-}" ] || { listed "$m" >/dev/null 2>&1 && echo "$m" && return; }; done; return 1; }
back() { local w; w=$(witness) && all_ready "$w" && same_pairing; }
same_managers() { [ "$(ids "$(witness)" | grep managers-)" = "$1" ]; } # IDS : the managers' lines of an earlier `ids`
recover() { "$kitc" recover cluster.kit --yes "$@" >recover.txt 2>&1; }
status_json() { kit status cluster.kit --format json; }
note_pairing() { local m; for m in "${managers[@]}"; do pairing[$m]=$(about "$m"); done; }
same_pairing() { local m; for m in "${managers[@]}"; do [ "$(about "$m")" = "${pairing[$m]}" ] || return 1; done; }
# Starts to record the engine's log. Scripts that stop a machine must write its ID to "killed" first.
follow_engine() {
  docker ps --no-trunc --filter "label=kit.uid=$uid" --filter label=kit.address --format '{{.Label "kit.address"}} {{.ID}}' >before
  : >killed
  docker events --filter type=container --filter type=volume --format \
    '{{.TimeNano}}|{{.Type}}|{{.Action}}|{{.Actor.ID}}|{{index .Actor.Attributes "kit.uid"}}|{{index .Actor.Attributes "kit.address"}}|{{index .Actor.Attributes "container"}}' \
    >events 2>>apply.log &
  following=$!
  sleep 1
}
# The IDs are written first, because the engine may log the event before the command ends.
lose() { # CONTAINER... : kills and removes the machines together; named volumes stay
  docker inspect -f '{{.Id}}' "$@" >>killed
  docker rm -f "$@" >/dev/null
}
halt() { # CONTAINER... : kills the machines, but does not remove them
  docker inspect -f '{{.Id}}|stopped' "$@" >>killed
  docker kill "$@" >/dev/null
}
check_log() {
  sleep 2
  kill "$following" || fail "the engine's log is incomplete: is the disk full?"
  wait "$following" 2>/dev/null || true
  following=''
  # A separate exit code, because this error does not depend on timing.
  evaluate_log || { (fail "the engine's log shows a violated invariant") || exit 9; }
}

# Checks the engine's log. "before" has the machines that existed at its start, as "ADDRESS ID".
evaluate_log() {
  awk -F '|' -v uid="$uid" -v majority=$((${#managers[@]} / 2 + 1)) -v unknowable=$UNKNOWABLE_S '
    function wrong(what) { printf "%.1f s: %s\n", ($1 - begun) / 1e9, what; faults++ }
    function others(address,   a, n) { n = 0; for (a in runs) if (runs[a] != address && runs[a] ~ /^managers\./) n++; return n }
    # A numbered worker has a second machine during its update, because of max_surge.
    function is_full(all, address,   id, n) { for (id in all) n += all[id] == address; return n > (address ~ /\.[0-9]+$/) }
    function lately(address,   a) { for (a in killed_at) if (a != address && $1 - killed_at[a] < unknowable * 1e9) return 1; return 0 }
    FILENAME == "killed" { by_us[$1] = 1; ended++; if ($2 == "stopped") stays[$1] = 1; next }
    FILENAME == "before" { split($0, word, " "); there[word[2]] = runs[word[2]] = word[1]; next }
    !begun { begun = $1 }
    $2 == "container" && $5 == uid && $6 != "" {
      id = $4; who = $6
      if ($3 == "create") {
        if (is_full(there, who)) wrong(who " has too many machines")
        there[id] = who; made++
      } else if ($3 == "start") {
        if (!(id in runs) && is_full(runs, who)) wrong(who " has too many running machines")
        runs[id] = who
      } else if ($3 == "die") {
        delete runs[id]
        if (id in by_us) { killed_at[who] = $1; if (!(id in stays)) kills++ }
        else if (who ~ /^managers\./) {
          own++
          if (others(who) < majority) {
            if (lately(who)) unknown++
            else wrong(who " is terminated by Kit while only " others(who) " other managers run")
          }
        }
      } else if ($3 == "destroy") delete there[id]
    }
    $2 == "volume" && $3 == "mount" {
      if ($4 in holder && holder[$4] != $7) wrong("the volume " $4 " is used by two machines")
      holder[$4] = $7; mounts++
    }
    $2 == "volume" && $3 == "unmount" && ($4 in holder) && holder[$4] == $7 { delete holder[$4] }
    END {
      printf "engine log: %d machines created, %d killed by this script, %d managers terminated by Kit (%d within %d s of a kill), %d mounts of volumes\n", \
        made, kills, own, unknown, unknowable, mounts
      if (ended && !mounts || made < kills) { print "the log is incomplete"; faults++ }
      exit faults > 0
    }' killed before events
}
