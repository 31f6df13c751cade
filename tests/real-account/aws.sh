# shellcheck shell=bash disable=SC2034,SC2154  # variables of `run`
# The steps of `run` on EC2. Credentials and region are those of the AWS CLI. They need the policies of `kitc aws iam` for the operator and the
# administrator, and the right to import and delete a key pair.
template=aws
export AWS_PAGER=''

instances() { aws ec2 describe-instances --filters "Name=tag:kit:cluster,Values=$name" "$@" --query 'Reservations[].Instances[].InstanceId' --output text; }
live_instances() { instances Name=instance-state-name,Values=pending,running,stopping,stopped; }

# Checks the credentials, the quota, the zones and the image, and sets the parameters of the template. Changes nothing.
provider_check() {
  command -v aws >/dev/null || { echo "the AWS CLI is not installed"; return 1; }
  aws sts get-caller-identity >/dev/null || return
  [ -n "$admins" ] || admins=$(curl -fsS -m 10 https://checkip.amazonaws.com)/32 || { echo "add --admins CIDR"; return 1; }
  export KIT_PARAM_ADMINS=$admins KIT_PARAM_SSH_KEY=$name
  # The key pair does not exist before the confirmation.
  grep -v '^ *key  *= ssh_key$' cluster.kit | sed '/^## .*key pair/d; /^param ssh_key/d' >plan.kit
  env -u KIT_PARAM_SSH_KEY "$kitc" plan plan.kit 2>&1 | grep -v 'no `key` for SSH' | tee "$report/plan.log"
}

provider_cost() {
  # List prices of us-east-1 in US dollars: an hour of t3.small and of a public IPv4 address, and a month of 1 GiB of gp3.
  awk -v minutes="$minutes" 'BEGIN {
    hour = 4 * (0.0208 + 0.005) + (3 * 20 + 4 * 8) * 0.08 / 730
    printf "Expected cost at the prices of us-east-1: $%.2f for half an hour, and $%.2f if the machines run until they turn themselves off", hour / 2, hour * minutes / 60
  }'
}

provider_add_key() { aws ec2 import-key-pair --key-name "$name" --public-key-material "fileb://$1"; }
provider_terminate() { aws ec2 terminate-instances --instance-ids "$@"; }
provider_cleanup() { aws ec2 delete-key-pair --key-name "$name"; }

# One request, so that no manager can replace another.
provider_terminate_all() {
  local ids
  read -ra ids <<<"$(live_instances)"
  [ ${#ids[@]} = 0 ] || provider_terminate "${ids[@]}"
}

provider_consoles() { # PREFIX
  local id
  for id in $(instances); do aws ec2 get-console-output --instance-id "$id" --latest --query Output --output text >"$1-$id.txt" 2>&1; done
}

provider_leftovers() {
  local own=(--filters "Name=tag:kit:cluster,Values=$name" --output text)
  live_instances &&
    aws ec2 describe-volumes "${own[@]}" --query 'Volumes[?State!=`deleting`].VolumeId' &&
    aws ec2 describe-vpcs "${own[@]}" --query 'Vpcs[].VpcId' &&
    { ! aws iam get-role --role-name "kit-$name" >/dev/null 2>&1 || echo "IAM role kit-$name"; }
}

# Removes account IDs, and the address of this computer.
provider_mask() { sed -i -E "s/\b[0-9]{12}\b/ACCOUNT/g${admins:+; s|${admins%/*}|OPERATOR|g}" "$@"; }
