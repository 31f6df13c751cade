"""Refuses updates of a Kit cluster's stack, and terminates its machines when the stack is deleted."""
import hashlib
import json
import time
import urllib.request

import boto3

# A manager creates machines until its own has ended, and EC2 may list a new one a minute late.
QUIET_S = 60


def terminate_machines(uid, context):
    ec2 = boto3.client("ec2")
    states = ["pending", "running", "stopping", "stopped", "shutting-down"]
    filters = [{"Name": "tag:kit:uid", "Values": [uid]}, {"Name": "instance-state-name", "Values": states}]
    last_seen = time.monotonic()
    while time.monotonic() - last_seen < QUIET_S:
        if context.get_remaining_time_in_millis() < 60_000:
            raise TimeoutError("The machines have not ended yet. Delete the stack again.")
        pages = ec2.get_paginator("describe_instances").paginate(Filters=filters, PaginationConfig={"PageSize": 500})
        for page in pages:
            ids = [one["InstanceId"] for some in page["Reservations"] for one in some["Instances"]]
            if ids:
                ec2.terminate_instances(InstanceIds=ids)
                last_seen = time.monotonic()
        time.sleep(3)


def handler(event, context):
    properties = event["ResourceProperties"]
    digest = hashlib.sha256(json.dumps(properties, sort_keys=True).encode()).hexdigest()
    # With another ID, CloudFormation would delete the former resource, and so the machines.
    answer = {"Status": "SUCCESS", "PhysicalResourceId": event.get("PhysicalResourceId", digest)}
    answer |= {name: event[name] for name in ("StackId", "RequestId", "LogicalResourceId")}
    try:
        # The rollback of an update has the first properties again, and must succeed.
        if event["RequestType"] == "Update" and digest != event["PhysicalResourceId"]:
            raise ValueError("Kit manages this cluster now, and nothing was changed. Change it with `kitc apply`.")
        if event["RequestType"] == "Delete" and "ClusterUid" in properties:
            terminate_machines(properties["ClusterUid"], context)
    except Exception as error:
        answer |= {"Status": "FAILED", "Reason": str(error)[:1000]}
    # The signature of the URL is for an empty content type.
    request = urllib.request.Request(event["ResponseURL"], json.dumps(answer).encode(), {"Content-Type": ""}, method="PUT")
    urllib.request.urlopen(request, timeout=30).close()
