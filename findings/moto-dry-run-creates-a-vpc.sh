#!/usr/bin/env bash
# moto ignores DryRun in CreateVpc, and creates the VPC. It honours the flag in CreateVolume, so a check of permissions by dry runs leaves
# some resources behind and others not.
# Expected, by CreateVpc in the EC2 API Reference: the error DryRunOperation, and no new VPC.
# Seen with moto 5.2.5: "CreateVolume: DryRunOperation; CreateVpc: succeeded; new VPCs: 1".
set -euo pipefail
dir=$(mktemp -d)
trap 'rm -rf "$dir"' EXIT
python3 -m venv "$dir"
"$dir/bin/pip" install -q --no-compile moto==5.2.5
seen=$(env -i "$dir/bin/python" - <<'PY'
import boto3, moto
from botocore.exceptions import ClientError

def result(request, **parameters):
    try:
        request(DryRun=True, **parameters)
        return "succeeded"
    except ClientError as error:
        return error.response["Error"]["Code"]

with moto.mock_aws():
    ec2 = boto3.client("ec2", region_name="us-east-1")
    before = len(ec2.describe_vpcs()["Vpcs"])
    volume = result(ec2.create_volume, Size=1, AvailabilityZone="us-east-1a")
    vpc = result(ec2.create_vpc, CidrBlock="10.0.0.0/16")
    print(f"CreateVolume: {volume}; CreateVpc: {vpc}; new VPCs: {len(ec2.describe_vpcs()['Vpcs']) - before}")
PY
)
echo "moto 5.2.5: $seen"
[ "$seen" = "CreateVolume: DryRunOperation; CreateVpc: succeeded; new VPCs: 1" ]
