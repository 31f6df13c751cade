# shellcheck shell=bash disable=SC2154  # vms.sh and the drill set the variables
# Sourced after vms.sh by drills whose hosts are virtual machines. Host N has the address $net.N, and the user `admin` with sudo. Its apt has keepalived and restic.
images=${KIT_VM_DIR:-/var/tmp/kit-vm}/images
trap 'exit 1' INT TERM HUP

outside() { "$vm" exec env PATH="$dir/bin:$PATH" "$@"; }
shell_on() { outside ssh "root@$net.$1" "set -e; $2"; }
ec2() { "$vm" exec "$LAB_HOME/apis/ec2/moto" python -c "import boto3; ec2 = boto3.client('ec2')"$'\n'"$1"; }
id_of() { lab | jq -r --arg ip "$net.$1" '.machines[] | select(.ip == $ip) | .id'; }

# Puts the packages that keepalived and restic need in Debian 13 into the shared directory.
share_packages() {
  local work=$dir/apt apt
  mkdir -p "$work"/{lists,archives}/partial
  debugfs -R 'cat /var/lib/dpkg/status' "$images/light-trixie.img?offset=1048576" >"$work/status" 2>/dev/null
  debugfs -R 'cat /usr/share/keyrings/debian-archive-keyring.pgp' "$images/light-trixie.img?offset=1048576" >"$work/key.gpg" 2>/dev/null
  echo "deb [signed-by=$work/key.gpg] $(debian_mirror) trixie main" >"$work/sources.list"
  apt=(apt-get -qq -o "Dir::Etc::SourceList=$work/sources.list" -o Dir::Etc::SourceParts=- -o "Dir::State::Lists=$work/lists"
    -o "Dir::State::status=$work/status" -o "Dir::Cache=$work" -o "Dir::Cache::archives=$work/archives" -o APT::Sandbox::User=root)
  "${apt[@]}" update
  "${apt[@]}" install --download-only --no-install-recommends keepalived restic >/dev/null
  # The lab serves no names with an epoch.
  for package in "$work"/archives/*.deb; do mv "$package" "$dir/share/$(dpkg-deb -f "$package" Package).deb"; done
  (cd "$dir/share" && apt-ftparchive packages . | sed 's|^Filename: \./|Filename: |' >Packages)
}

create_hosts() {
  local n
  apt_need debugfs=e2fsprogs
  [ -e "$images/light-trixie.img" ] || "$LAB_HOME/machines/vm-image-light"
  share_packages
  mkdir "$dir/bin" && ln -s "$kitc" "$dir/bin/kitc"
  printf 'IdentityFile %s/key\nUserKnownHostsFile %s/known_hosts\nStrictHostKeyChecking accept-new\nConnectTimeout 10\nServerAliveInterval 10\nLogLevel ERROR\n' \
    "$images" "$dir" >"$dir/ssh_config"
  printf '#!/bin/sh\nexec %s -F %s/ssh_config "$@"\n' "$(command -v ssh)" "$dir" | install /dev/stdin "$dir/bin/ssh"
  start_vms
  ec2 "
ec2.import_key_pair(KeyName='ops', PublicKeyMaterial=open('$images/key.pub').read())
vpc = ec2.create_vpc(CidrBlock='$net.0/24')['Vpc']['VpcId']
subnet = ec2.create_subnet(VpcId=vpc, CidrBlock='$net.0/24', AvailabilityZone='us-east-1a')['Subnet']['SubnetId']
image = ec2.describe_images(Filters=[{'Name': 'name', 'Values': ['debian-light-trixie-amd64-lab']}])['Images'][0]['ImageId']
for n in '${hosts[*]}'.split():
    ec2.run_instances(ImageId=image, InstanceType='t3.small', MinCount=1, MaxCount=1, KeyName='ops', SubnetId=subnet, PrivateIpAddress='$net.' + n)"
  for n in "${hosts[@]}"; do
    within 300 "$vm" on "$net.$n" test -e /var/lib/user-data || fail "host $n does not boot"
    within 60 outside ssh "admin@$net.$n" sudo true || fail "cannot log in to host $n"
    shell_on "$n" "echo 'deb [trusted=yes] http://169.254.169.254:4566/_lab/share /' >/etc/apt/sources.list"
  done
}

power_off() { lab "impair/$(id_of "$1")" >/dev/null; }
power_on() {
  ec2 "
ids = ['$(id_of "$1")']
ec2.stop_instances(InstanceIds=ids, Force=True)
ec2.get_waiter('instance_stopped').wait(InstanceIds=ids, WaiterConfig={'Delay': 1, 'MaxAttempts': 120})
ec2.start_instances(InstanceIds=ids)"
}
