#!/usr/bin/env python3
"""A correct provider plugin whose objects are entries of a JSON file. Tests edit it to break it."""

import fcntl
import json
import os
import sys


class Refused(Exception):
    """An error of the protocol: its kind and its message."""


def add(table, request, **fields):
    if request["name"] in table:
        raise Refused("conflict", f"{request['name']} exists")
    cloud["last_id"] += 1
    identity = {"id": f"id-{cloud['last_id']}", "name": request["name"]}
    table[request["name"]] = {**identity, "labels": request["labels"], **fields}


def find(table, request):
    for entry in table.values():
        if entry["id"] == request["id"]:
            return entry
    raise Refused("not_found", f"{request['id']} does not exist")


def handle(request):
    machines, volumes, resources = cloud["machines"], cloud["volumes"], cloud["resources"]
    verb = request["verb"]
    if verb == "list":
        listing = {kind: list(cloud[kind].values()) for kind in ("machines", "volumes", "resources")}
        return {"complete": True, **listing}
    if verb == "get_machine":
        if request["name"] not in machines:
            raise Refused("not_found", f"{request['name']} does not exist")
        return machines[request["name"]]
    if verb == "create_resource":
        add(resources, request, subnet=request["fields"].get("subnet"))
    elif verb == "delete_resource":
        del resources[find(resources, request)["name"]]
    elif verb == "create_volume":
        add(volumes, request, bytes=request["bytes"])
    elif verb == "label_volume":
        find(volumes, request)["labels"][request["label"]] = request["value"]
    elif verb == "delete_volume":
        del volumes[find(volumes, request)["name"]]
    elif verb == "create_machine":
        add(machines, request, state="stopped", has_run=False, ips=[], volumes=[], exec=["sh", "-c", "exit 1"])
    elif verb == "prepare_machine":
        volume = request["volume"]
        find(machines, request).update(ips=[request["ip"]], volumes=[volume["id"]] if volume else [])
    elif verb in ("start_machine", "reboot_machine"):
        find(machines, request).update(state="running", has_run=True)
    elif verb == "stop_machine":
        find(machines, request).update(state="stopped")
    elif verb == "delete_machine":
        machine = find(machines, request)
        if machine["state"] == "running":
            raise Refused("retry", f"{machine['name']} is running")
        del machines[machine["name"]]
    else:
        raise Refused("unsupported", f"unknown verb {verb}")
    return None


request = json.load(sys.stdin)
os.chdir(request["provider"]["directory"])
lock = open("lock", "w")
fcntl.flock(lock, fcntl.LOCK_EX)
cloud = {"last_id": 0, "machines": {}, "volumes": {}, "resources": {}}
if os.path.exists("cloud.json"):
    with open("cloud.json") as file:
        cloud = json.load(file)
token = request["provider"].get("token")
try:
    if os.path.exists("token") and token != open("token").read():
        raise Refused("fatal", f"the token {token} is wrong")
    answer = {"result": handle(request)}
    # Kit may kill this process at any time.
    with open("cloud.new", "w") as file:
        json.dump(cloud, file)
    os.replace("cloud.new", "cloud.json")
except Refused as error:
    answer = {"error": {"kind": error.args[0], "message": error.args[1]}}
json.dump(answer, sys.stdout)
