#!/usr/bin/env bash
# moto reports the state of a subnet's IPv6 addresses as the text of a Python dictionary. Clients accept it, because they allow unknown
# values of an enumeration, so code that looks for an associated range finds none.
# Expected, by SubnetCidrBlockStateCode in the EC2 API: "associated".
# Seen with moto 5.2.5: "{'State': 'associated'}".
set -euo pipefail
dir=$(mktemp -d)
trap 'rm -rf "$dir"' EXIT
python3 -m venv "$dir"
"$dir/bin/pip" install -q --no-compile moto==5.2.5
seen=$(env -i "$dir/bin/python" - <<'PY'
import boto3, moto

with moto.mock_aws():
    ec2 = boto3.client("ec2", region_name="us-east-1")
    vpc = ec2.create_vpc(CidrBlock="10.0.0.0/16", AmazonProvidedIpv6CidrBlock=True)["Vpc"]
    addresses = vpc["Ipv6CidrBlockAssociationSet"][0]["Ipv6CidrBlock"].replace("/56", "/64")
    created = ec2.create_subnet(VpcId=vpc["VpcId"], CidrBlock="10.0.1.0/24", Ipv6CidrBlock=addresses)["Subnet"]
    subnet = ec2.describe_subnets(SubnetIds=[created["SubnetId"]])["Subnets"][0]
    print(subnet["Ipv6CidrBlockAssociationSet"][0]["Ipv6CidrBlockState"]["State"])
PY
)
echo "moto 5.2.5, state in DescribeSubnets: $seen"
[ "$seen" = "{'State': 'associated'}" ]
