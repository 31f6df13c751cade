#!/usr/bin/env bash
# moto cannot add a security group rule for an IP protocol without ports, such as ESP (50), which encrypted overlay networks need. It
# accepts the same rule with ports that mean nothing, and a rule for all protocols without ports.
# Expected, by IpPermission in the EC2 API Reference: ports are needed only for TCP, UDP and ICMP.
# Seen with moto 5.2.5: "all protocols: added; ESP with ports 0: added; ESP: TypeError".
set -euo pipefail
dir=$(mktemp -d)
trap 'rm -rf "$dir"' EXIT
python3 -m venv "$dir"
"$dir/bin/pip" install -q --no-compile moto==5.2.5
seen=$(env -i "$dir/bin/python" - <<'PY'
import boto3, moto

def result(name, **rule):
    group = ec2.create_security_group(GroupName=name, Description=name)["GroupId"]
    try:
        ec2.authorize_security_group_ingress(GroupId=group, IpPermissions=[{"UserIdGroupPairs": [{"GroupId": group}], **rule}])
        return f"{name}: added"
    except Exception as error:
        return f"{name}: {type(error).__name__}"

with moto.mock_aws():
    ec2 = boto3.client("ec2", region_name="us-east-1")
    rules = result("all protocols", IpProtocol="-1"), result("ESP with ports 0", IpProtocol="50", FromPort=0, ToPort=0), result("ESP", IpProtocol="50")
    print(*rules, sep="; ")
PY
)
echo "moto 5.2.5: $seen"
[ "$seen" = "all protocols: added; ESP with ports 0: added; ESP: TypeError" ]
