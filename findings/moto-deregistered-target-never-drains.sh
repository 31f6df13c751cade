#!/usr/bin/env bash
# moto forgets a load balancer's target as soon as it is deregistered, and refuses a second request for it. So code that waits for
# draining never waits, and code that repeats a request fails.
# Expected, by the description of DeregisterTargets in botocore: the target is "draining" first, and an unknown target is no error.
# Seen with moto 5.2.5: "targets: [], second request: InvalidTarget".
set -euo pipefail
dir=$(mktemp -d)
trap 'rm -rf "$dir"' EXIT
python3 -m venv "$dir"
"$dir/bin/pip" install -q --no-compile moto==5.2.5
seen=$(env -i "$dir/bin/python" - <<'PY'
import boto3, moto

with moto.mock_aws():
    ec2, elb = (boto3.client(name, region_name="us-east-1") for name in ("ec2", "elbv2"))
    subnet = ec2.describe_subnets()["Subnets"][0]
    image = ec2.describe_images()["Images"][0]["ImageId"]
    machine = ec2.run_instances(ImageId=image, SubnetId=subnet["SubnetId"], MinCount=1, MaxCount=1)["Instances"][0]
    group = elb.create_target_group(Name="web", Protocol="TCP", Port=80, VpcId=subnet["VpcId"])["TargetGroups"][0]["TargetGroupArn"]
    balancer = elb.create_load_balancer(Name="web", Type="network", Subnets=[subnet["SubnetId"]])["LoadBalancers"][0]
    forward = [{"Type": "forward", "TargetGroupArn": group}]
    elb.create_listener(LoadBalancerArn=balancer["LoadBalancerArn"], Protocol="TCP", Port=80, DefaultActions=forward)
    request = {"TargetGroupArn": group, "Targets": [{"Id": machine["InstanceId"]}]}
    elb.register_targets(**request)
    elb.deregister_targets(**request)
    states = [it["TargetHealth"]["State"] for it in elb.describe_target_health(TargetGroupArn=group)["TargetHealthDescriptions"]]
    try:
        elb.deregister_targets(**request)
        second = "accepted"
    except elb.exceptions.ClientError as error:
        second = error.response["Error"]["Code"]
    print(f"targets: {states}, second request: {second}")
PY
)
echo "moto 5.2.5, after DeregisterTargets: $seen"
[ "$seen" = "targets: [], second request: InvalidTarget" ]
