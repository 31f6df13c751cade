# shellcheck shell=bash disable=SC2034,SC2154  # variables of `run`
# The steps of `run` at Hetzner Cloud, in the project of $HCLOUD_TOKEN. Use an empty project: the test's managers get that token.
template=hetzner

api() { # METHOD PATH [JSON]
  # The token must not be in a command line.
  printf 'header = "Authorization: Bearer %s"\n' "$HCLOUD_TOKEN" |
    curl -fsS -m 60 -K - -X "$1" ${3:+-H 'Content-Type: application/json' -d "$3"} "${HCLOUD_ENDPOINT:-https://api.hetzner.cloud/v1}/$2"
}

# Prints the IDs of the cluster's objects in a collection. Their label has the cluster's ID, which is in that of its placement group.
own() { # COLLECTION
  [ -z "${uid:-}" ] || api GET "$1?per_page=50&label_selector=kit.uid%3D$uid" | jq -r ".$1[].id"
}
find_uid() { [ -n "${uid:-}" ] || uid=$(api GET "placement_groups?name=kit-$name" | jq -r '.placement_groups[].labels."kit.uid"'); }

# Checks the token, the server type and the image, and sets the parameters of the template. Changes nothing.
provider_check() {
  command -v curl >/dev/null || { echo "curl is not installed"; return 1; }
  [ -n "${HCLOUD_TOKEN:-}" ] || { echo "HCLOUD_TOKEN is not set"; return 1; }
  [ -n "$admins" ] || admins=$(curl -4fsS -m 10 https://ip.hetzner.com | tr -d '[:space:]')/32 || { echo "add --admins CIDR"; return 1; }
  export KIT_PARAM_ADMINS=$admins KIT_PARAM_TOKEN=$HCLOUD_TOKEN KIT_PARAM_SIZE=4
  # An empty project has no SSH key before the confirmation. That is the last check of the plan.
  "$kitc" plan cluster.kit 2>&1 | tee "$report/plan.log" || grep -q 'the project has no SSH key' "$report/plan.log"
}

provider_cost() {
  api GET 'server_types?name=cx23' | jq -r '.server_types[].prices[] | select(.location == "fsn1") | .price_hourly.net | tonumber * 900 | ceil |
    "Expected cost without tax: \(.) cents for nine servers of at most an hour each, and a few cents for addresses and volumes."'
  echo "Hetzner also bills stopped servers. If this computer dies, delete the servers and volumes in the Hetzner Console."
}

provider_add_key() { api POST ssh_keys "$(jq -n --arg name "$name" --rawfile key "$1" '{ name: $name, public_key: $key }')"; }
provider_terminate() { api DELETE "servers/$1"; }

provider_cleanup() {
  local id
  id=$(api GET "ssh_keys?name=$name" | jq -r '.ssh_keys[].id')
  [ -z "$id" ] || api DELETE "ssh_keys/$id"
}

# Repeats it, because a manager may have replaced a server before its own deletion.
provider_terminate_all() {
  local id
  find_uid
  for _ in 1 2 3; do
    for id in $(own servers); do provider_terminate "$id"; done
    sleep 5
  done
}

# Hetzner has no console output. These are the servers as the API shows them.
provider_consoles() { # PREFIX
  find_uid && api GET "servers?label_selector=kit.uid%3D$uid" | jq 'del(.servers[].public_net)' >"$1.json"
}

provider_leftovers() {
  local collection
  for collection in servers volumes firewalls networks placement_groups; do own $collection | sed "s|^|$collection/|" || return; done
  api GET "ssh_keys?name=$name" | jq -r '"ssh_keys/\(.ssh_keys[].id)"'
}

# Removes the address of this computer.
provider_mask() { [ -z "$admins" ] || sed -i "s|${admins%/*}|OPERATOR|g" "$@"; }
