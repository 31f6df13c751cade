# shellcheck shell=bash disable=SC2034,SC2154  # it shares variables with lab.sh and the drills
# Sourced by the drills that apply, damage, update and destroy the examples for production on EC2. Kit has only the permissions that
# `kitc aws iam` prints. $KITC: the program to test, with EC2; default: the debug build. Removes everything that it created.
. "$LAB_HOME/lib/account.sh"
begun=$(now_ms)
diagnose() {
  tail -n 20 "$dir"/*.log | sed 's/^/      /'
  ec2 'print(*sorted((i["address"], i["zone"], i["state"]) for i in machines("pending", "running", "stopped")), sep="\n")' | sed 's/^/      /'
  kit status || true
}
LAB_POLL_S=1
# ec2 PYTHON [ARGUMENTS] : runs code with the EC2 client `e` and `machines(STATES)`, which describes the cluster's instances.
ec2() {
  AWS_ACCESS_KEY_ID=root "$LAB_HOME/apis/ec2/moto" python -c "
import boto3, json, sys
e = boto3.client('ec2')
def machines(*states):
    by = [{'Name': 'instance-state-name', 'Values': states}, {'Name': 'tag-key', 'Values': ['kit:uid']}]
    found = [i for r in e.describe_instances(Filters=by)['Reservations'] for i in r['Instances']]
    return [{'id': i['InstanceId'], 'ip': i['PrivateIpAddress'], 'zone': i['Placement']['AvailabilityZone'], 'state': i['State']['Name'],
             'public': i.get('PublicIpAddress'), 'role': i.get('IamInstanceProfile', {}).get('Arn', '').split('/')[-1],
             'address': [t['Value'] for t in i['Tags'] if t['Key'] == 'kit:address'][0]} for i in found]
$1" "${@:2}"
}
machine() { ec2 'print(*[i["id"] for i in machines("running") if i["address"] == sys.argv[1]])' "$1"; }
nodes() { docker exec "$(machine "$1")" timeout 5 docker node ls --format '{{.ID}} {{.Status}} {{.ManagerStatus}}'; }
managers() { nodes "$1" | awk '$3 ~ /Leader|Reachable/ { print $1 }' | sort; }
is_worker() { [ "$(docker exec "$(machine "$1")" docker info --format '{{.Swarm.LocalNodeState}}')" = active ]; }
ended() { ! ec2 'print(*[i["id"] for i in machines("running")])' | finds "$1"; }
has() { # MEMBER MANAGERS NODES : as many managers answer, and at least as many nodes are ready
  local seen
  seen=$(nodes "$1") && [ "$(grep -cE ' Ready (Leader|Reachable)' <<<"$seen")" = "$2" ] && [ "$(grep -c ' Ready' <<<"$seen")" -ge "$3" ]
}
on_cluster() { # COMMAND FILE ARGUMENT... : runs kitc with the permissions that the file needs
  use_policies_of "$2" "${given[@]}"
  kit "$@" "${given[@]}"
}
has_healthy_targets() { status_is '[.load_balancers[].targets[]] == [range($count) | "healthy"]' --argjson count "$1"; }
apply() { on_cluster apply "$dir/cluster.kit" --yes "$@" >"$dir/apply.log" 2>&1 || fail "kitc apply $*"; }
running() { ec2 'print(*sorted(i["id"] for i in machines("running")))'; }
# Destroys the cluster, and checks that IAM has denied no call of its managers and its operator.
destroy() { # NAME
  on_cluster destroy "$dir/cluster.kit" --yes "$1" >"$dir/destroy.log" 2>&1 || fail "the cluster cannot be destroyed"
  no_call_denied || fail "the policies of kitc aws iam do not allow all calls"
  "$LAB_HOME/hypervisor" ctl calls-clear >/dev/null
}
use_example() { # NAME
  cp "$root/examples/$1.kit" "$dir/cluster.kit"
  rm -rf .kit "$LAB_DIR/hypervisor/ssh/config"
  given=(--set ssh_key=ops)
}

# run_examples DEFAULTS [EXAMPLE...] [HYPERVISOR OPTION...] : an example is a function of the drill. Options are --nitro or --throttle 1.
run_examples() {
  local examples=() example
  # shellcheck disable=SC2086  # several names
  if [[ ${2:--} = -* ]]; then set -- $1 "${@:2}"; else shift; fi
  while [[ ${1:--} != -* ]]; do examples+=("$1") && shift; done
  need_functions "${examples[@]}"
  open_account "$@"
  ec2 '
i = boto3.client("iam")
i.create_role(RoleName="shop", AssumeRolePolicyDocument="{}")
i.create_instance_profile(InstanceProfileName="shop")
i.add_role_to_instance_profile(InstanceProfileName="shop", RoleName="shop")'
  for example in "${examples[@]}"; do $example; done
}
