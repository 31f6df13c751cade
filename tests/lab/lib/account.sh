# shellcheck shell=bash
# Sourced by the drills on EC2, after lab.sh: an empty account with machines, and an operator who reaches only public addresses.
need_kitc --features aws

py() { AWS_ACCESS_KEY_ID=root "$LAB_HOME/apis/ec2/moto" python -c "$@"; }
ctl() { "$LAB_HOME/hypervisor" ctl "$@" >/dev/null; }
kit() { as_operator "$kitc" "$@"; }
# Prints the filter of `docker ps` for this account's machines. The engine may also run those of a drill on Hetzner.
account_filter() { echo "label=kit.lab.run=$(jq -r .run "$LAB_DIR/hypervisor/state.json" || echo none)"; }
containers() { docker ps -q --no-trunc --filter "$(account_filter)"; }
diagnose() {
  # The cause may be early in a log: `kitc apply` replaces machines that do not start, and then succeeds.
  tail -n 200 "$dir"/*.log 2>/dev/null | sed 's/^/      /'
  # Only this log says why the lab could not start a machine, such as a network that another drill uses.
  tail -n 20 "$LAB_DIR/hypervisor/log" | sed 's/^/      /'
  for id in $(containers); do
    echo "      $(docker inspect -f '{{.Name}} {{range .NetworkSettings.Networks}}{{.IPAddress}}{{end}}' "$id"):"
    docker exec "$id" sh -c 'tail -n 6 /var/log/cloud-init-output.log; tail -n 12 /var/log/kit-boot.log /var/log/kit.log' 2>/dev/null | sed 's/^/        /' || true
  done
}

close_account() {
  trap '' INT TERM HUP
  "$LAB_HOME/hypervisor" stop || true
  rm -rf "$dir"
}

# Starts a hypervisor with the key pair `ops`, and enters the empty directory $dir/work. Machines can download $kitc at /_lab/share/kitc.
open_account() { # HYPERVISOR OPTION...
  ! "$LAB_HOME/hypervisor" env >/dev/null 2>&1 || die "a hypervisor is already running"
  apt_need ssh=openssh-client jq=jq
  dir=$(mktemp -d)
  trap close_account EXIT
  trap 'exit 1' INT TERM HUP
  "$LAB_HOME/machines/image" build
  use_engine
  mkdir "$dir/share" "$dir/work"
  objcopy --strip-all "$kitc" "$dir/share/kitc"
  kitc=$dir/share/kitc
  "$LAB_HOME/hypervisor" start --share "$dir/share" --docker-off "$@" >/dev/null
  eval "$("$LAB_HOME/hypervisor" env)"
  py 'import boto3, sys; boto3.client("ec2").import_key_pair(KeyName="ops", PublicKeyMaterial=open(sys.argv[1]).read())' "$LAB_DIR/hypervisor/ssh/id_ed25519.pub"
  cd "$dir/work" || exit
}

check_account_is_empty() {
  local left
  left=$(py '
import boto3
e, i = boto3.client("ec2"), boto3.client("iam")
print(*[v["VolumeId"] for v in e.describe_volumes()["Volumes"]],
      *[v["VpcId"] for v in e.describe_vpcs(Filters=[{"Name": "tag-key", "Values": ["kit:cluster"]}])["Vpcs"]],
      *[r["RoleName"] for r in i.list_roles()["Roles"] if r["RoleName"].startswith("kit-")])')
  [ -z "$left" ] || fail "left behind: $left"
}
