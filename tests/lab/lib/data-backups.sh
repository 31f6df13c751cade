# shellcheck shell=bash disable=SC2034,SC2154  # it shares variables with lab.sh and the drills
# Sourced by the drills of backups: PostgreSQL, MariaDB, SQLite and Valkey under writes and checkpoints, with the labels and commands of
# the guide, on three managers and a worker. $KITC: the program to test; default: the debug build. $OLD_KITC: an earlier one that creates the cluster.
. "$LAB_HOME/lib/hosts.sh"
. "$LAB_HOME/lib/storage.sh"
apt_need jq=jq openssl=openssl script=bsdutils
LAB_POLL_S=3
volumes=/var/lib/docker/volumes

# guide TEXT [SED] : runs the first command of the pages that has this text. A person would confirm.
guide() {
  local command
  command=$(sed -n 's/^    //p' "$root"/docs/{data-backups,moving-data}.md | grep -F -- "$1" | sed -n "${2:-}; 1p") || fail "the guide has no command with: $1"
  case $command in 'kitc apply'* | 'kitc restore'*) command+=' --yes' ;; esac
  run sh -ec "$command"
}
has_problem() { status_is ".backups[] | select(.service == \"$1\") | .problem // empty | contains(\"$2\")"; }
is_notified() { for n in 11 12 13; do on $n cat /var/log/notifications || true; done | grep -- "$1"; }
back_up() { kitc backup --data --service "$1" --format json 2>log | jq -er '.backups[0].id'; }
newest() { kitc backup --list --service "$1" --format json | jq -er '.backups[-1].id'; }
runs() { [ "$(on 11 docker service ps "$1" -f desired-state=running --format '{{.CurrentState}}' | grep -c ^Running)" = "${2:-1}" ]; }

write_file() { # FIELDS : those of `backup`, or nothing
  cat >cluster.kit <<END
use std/ssh
use std/swarm
param chat: secret<string>
${1:+param backup_key: secret<string>
param storage_secret: secret<string>}
cluster { name = "shop", provider = ssh.Provider {} }

group managers: swarm.Manager {
  machine = ssh.Machine { user = "admin" }
  notify  = sh"""echo "\$CHAT: \$KIT_MESSAGE" >>/var/log/notifications""" with { CHAT = chat }
  ${1:+"backup = { key = backup_key, $1 }"}
  member m1 { ip = $net.11 }
  member m2 { ip = $net.12 }
  member m3 { ip = $net.13, node = { labels = { database = "true" } } }
}
group db: swarm.Worker {
  machine = ssh.Machine { user = "admin" }
  member d1 { ip = $net.21 }
}
END
}
use_storage() { # FIELDS
  sed -i "s|backup = .*|backup = { key = backup_key, $1 }|" cluster.kit
  guide 'kitc apply cluster.kit --secret' 's/$/ --no-wait/'
}
s3="repository = \"s3:http://$net.1:9000/backups\", env = { AWS_ACCESS_KEY_ID = \"shop\" }, secret_env = { AWS_SECRET_ACCESS_KEY = storage_secret }"

# The lab has no registry. The images are there before a node joins, so that only Kit can keep a task from starting.
install_hosts() {
  local n image
  new_hosts "$@"
  for n; do
    run on "$n" sh -ec 'apt-get update; DEBIAN_FRONTEND=noninteractive apt-get install -qy docker.io docker-cli; systemctl start docker'
    on "$n" docker import -c 'ENTRYPOINT ["/start"]' -c 'STOPSIGNAL SIGINT' - postgres:17 <postgres.tar >/dev/null
    [ "$n" = 21 ] || continue
    for image in mariadb=mariadb:11 sqlite=your-app valkey=valkey/valkey:9; do
      on "$n" docker import -c 'ENTRYPOINT ["/start"]' - "${image#*=}" <"${image%=*}.tar" >/dev/null
    done
  done
}

deploy() {
  sed -n '/^```yaml/,/^```$/{/```/!p}' "$root/docs/data-backups.md" >guide.yml
  cat >lab.yml <<'END'
x-on-d1: &d1 { endpoint_mode: dnsrr, placement: { constraints: [node.hostname == host21] }, restart_policy: { condition: on-failure } }
services:
  db:
    environment: { POSTGRES_PASSWORD_FILE: /run/secrets/db-password }
    secrets: [db-password]
    volumes: ["db:/var/lib/postgresql/data"]
    deploy: { endpoint_mode: dnsrr, placement: { constraints: [node.labels.database == true] } }
  mariadb: { secrets: [db-password], volumes: ["mariadb:/var/lib/mysql"], deploy: *d1 }
  sqlite: { volumes: ["sqlite:/data"], deploy: *d1 }
  valkey: { volumes: ["valkey:/data"], deploy: *d1 }
volumes: { db: {}, mariadb: {}, sqlite: {}, valkey: {} }
secrets: { db-password: { external: true } }
END
  run kitc docker stack deploy --resolve-image never -c guide.yml -c lab.yml shop
}
create() { # NAME OPTION... : a service on the worker that only waits
  run on 11 docker service create -d --no-resolve-image --name "$1" --constraint node.hostname==host21 --stop-grace-period 1s --entrypoint 'sleep 9999' "${@:2}" your-app
}

in_task() { on "$1" sh -c 'name=$1; shift; exec docker exec -i "$(docker ps -qf "name=^$name[.]")" "$@"' sh "${@:2}"; }
db_host=13
db() { in_task $db_host shop_db psql -U postgres -Atq -v ON_ERROR_STOP=1; }
mariadb() { in_task 21 shop_mariadb mariadb -pword -Nn shop; }
sqlite() { on 21 sh -c 'docker exec -u 999 $(docker ps -qf name=shop_sqlite) sqlite3 /data/app.db "$0"' "$1"; }
valkey() { in_task 21 shop_valkey valkey-cli "$@" </dev/null; }
answers() { db <<<'select 1' && in_task 21 shop_mariadb mariadb -pword -e 'select 1' </dev/null && sqlite 'select count(*) from orders' && valkey ping; }

# Each transaction adds a row and counts it in another table, so a copy that is not of one moment has two numbers.
write_to() { # CLIENT CHECKPOINT
  while [ -e writing ]; do
    echo "begin; update total set n = n + 1; insert into orders select n, md5(concat(n, now())) from total; commit; $2;"
    sleep 0.1
  done | "$1" >/dev/null
}
has_more_rows() { [ "$("$1" <<<'select n from total')" -gt "$2" ]; } # CLIENT COUNT
contents() { "$1" <<<"select id, item from orders where id <= $2 order by id" | md5sum; }

# Takes backups under writes, and remembers what was confirmed before them.
back_up_under_writes() {
  local writers=() client
  touch writing
  write_to db checkpoint & writers+=($!)
  write_to mariadb 'set global innodb_max_dirty_pages_pct = 0' & writers+=($!)
  for client in db mariadb; do within 30 has_more_rows $client "$($client <<<'select n from total')" || fail "$client gets no row"; done
  for client in db mariadb; do
    confirmed[$client]=$($client <<<'select n from total')
    digest[$client]=$(contents $client "${confirmed[$client]}")
  done
  confirmed[sqlite]=$(sqlite 'select max(id) from orders')
  confirmed[valkey]=$(valkey incr orders)
  run kitc backup --data
  rm writing
  wait "${writers[@]}" || fail "a write has failed during the backup"
  within 90 answers || fail "a service does not return after its backup"
}
compare() { # STEP
  local client
  within 240 answers || fail "$1: a database does not start"
  for client in db mariadb; do
    [ "$(contents $client "${confirmed[$client]}")" = "${digest[$client]}" ] || fail "$1: $client has other rows"
    [ "$($client <<<'select n - (select count(*) from orders) from total')" = 0 ] || fail "$1: $client has half a transaction"
  done
  [ "$(sqlite "insert into orders default values; select count(*) from orders where id <= ${confirmed[sqlite]}")" = "${confirmed[sqlite]}" ] || fail "$1: SQLite lacks rows"
  [ "$(valkey get orders)" = "${confirmed[valkey]}" ] || fail "$1: Valkey lacks its last write"
  lap "$1"
}

begin() {
  prepare
  "$LAB_HOME/drills/tools/app-images" "$dir" key.pub "$BACKUP_TOOLS"
  t0=$(now_ms)
  install_hosts 11 12 13 21
  write_file ''
  CHAT=chat run "${OLD_KITC:-kitc}" apply cluster.kit --secret chat=env:CHAT --yes
  engines=$(engines)
  [ -z "${OLD_KITC:-}" ] || run kitc upgrade --yes
  printf word | kitc docker secret create db-password - >/dev/null
  deploy
}
engines() { for n in 11 12 13 21; do on $n cat /run/docker.pid; done; }

schedule() {
  within 180 answers || fail "a database does not start"
  tables='create table orders (id int primary key, item text); create table total (n int); insert into total values (50000); insert into orders select seq, md5(concat(seq)) from'
  db <<<"$tables generate_series(1, 50000) seq"
  in_task 21 shop_mariadb mariadb -pword <<<"create database shop; use shop; $tables seq_1_to_50000"
  status_is 'any(.backups[]; .service == "shop_db" and .last_good == null)' || fail "the status does not name data without a backup"
  guide 'mkdir -p'
  guide 'openssl rand'
  echo storage-word >.secrets/storage
  mkdir -p storage/backups
  serve s3 "$net.1:9000" --auth-key shop,storage-word
  write_file "$s3"
  guide 'kitc apply cluster.kit --secret'
  within 300 status_is '[.backups[] | select(.last_good and .checked_wall_ms and .problem == null)] | length == 5' || fail "not each service gets a backup"
  [ "$(engines)" = "$engines" ] || fail "the field has restarted Docker"
  has_age() { on 11 curl -s 127.0.0.1:24864/metrics | grep '^kit_backup_age_seconds{service="shop_db",member="managers.m3"} [0-9]'; }
  within 60 has_age || fail "no metric has the age"
  by_hand=$(sed -n 's/^    \(export RESTIC_PASSWORD\)/\1/p' "$root/docs/data-backups.md")
  run sh -c "$by_hand; restic --no-cache --no-lock -r storage/backups/shop.managers.m3 snapshots"
  refuses 'wrong password' sh -c "$by_hand; restic --no-cache --no-lock -r storage/backups/shop.db.d1 snapshots"
  within 90 answers || fail "a service does not return after its backup"
  lap "one field backs up four databases and the Swarm"
}

declare -A confirmed digest
run_steps() { # STEP... : functions of the drill, which run in turn on one new cluster
  local step
  need_functions "$@"
  for step in begin schedule "$@"; do "$step"; done
  echo passed
}
