#!/usr/bin/env bash
# After ModifyInstanceAttribute has replaced an instance's security group, moto still shows the former one on its network interface. So a
# test of drift finds no machine outside of its firewall.
# Expected, by ModifyInstanceAttribute in the EC2 API: only "new".
# Seen with moto 5.2.5: "new old".
set -euo pipefail
dir=$(mktemp -d)
trap 'rm -rf "$dir"' EXIT
python3 -m venv "$dir"
"$dir/bin/pip" install -q --no-compile moto==5.2.5
seen=$(env -i "$dir/bin/python" - <<'PY'
import boto3, moto

with moto.mock_aws():
    ec2 = boto3.client("ec2", region_name="us-east-1")
    subnet = ec2.describe_subnets()["Subnets"][0]
    old, new = (ec2.create_security_group(GroupName=name, Description=name, VpcId=subnet["VpcId"])["GroupId"] for name in ("old", "new"))
    interface = {"DeviceIndex": 0, "SubnetId": subnet["SubnetId"], "Groups": [old]}
    image = ec2.describe_images()["Images"][0]["ImageId"]
    instance = ec2.run_instances(ImageId=image, MinCount=1, MaxCount=1, NetworkInterfaces=[interface])["Instances"][0]
    ec2.modify_instance_attribute(InstanceId=instance["InstanceId"], Groups=[new])
    print(*sorted(group["GroupName"] for group in ec2.describe_network_interfaces()["NetworkInterfaces"][0]["Groups"]))
PY
)
echo "moto 5.2.5, groups of the interface: $seen"
[ "$seen" = "new old" ]
