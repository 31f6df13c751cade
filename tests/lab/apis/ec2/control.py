"""The lab's own API at /_lab/VERB/ARGUMENT. `hypervisor ctl` is its client."""

import datetime
import json
import os
import time
import uuid

from machines.system import after

from .protocol import Response, ec2_backend, timestamp
from .settings import AMI


def handle(account, path, body):
    verb, _, argument = path.partition("/")
    if verb == "share" and account.options.share:
        return shared_file(os.path.join(account.options.share, os.path.basename(argument)))
    try:
        status, result = "200 OK", run_verb(account, verb, argument, body)
    except Exception as error:
        status, result = "400 Bad Request", {"error": str(error)}
    return Response(status, [("Content-Type", "application/json")], json.dumps(result, indent=1).encode())


def shared_file(path):
    content = open(path, "rb").read() if os.path.isfile(path) else b""
    return Response("200 OK" if content else "404 Not Found", [], content)


def run_verb(account, verb, argument, body):
    if verb == "":
        machines = [describe(instance) for instance in list(account.instances.values())]
        return {"ami": AMI, "run": account.options.run_id, "machines": machines}
    if verb == "calls":
        return account.call_log.calls
    if verb == "signal":  # the presigned URL of a wait condition or a custom resource
        return account.signals.setdefault(argument, json.loads(body)) if body else account.signals.get(argument)
    if verb == "denied":
        return account.call_log.denials()
    if verb == "calls-clear":
        account.call_log.calls.clear()
    elif verb == "fault":
        account.faults.pending.append(json.loads(body))
    elif verb == "fault-clear":
        account.faults.pending.clear()
    elif verb == "policies":
        account.authorizer.user_policies[argument] = json.loads(body) or None
    elif verb == "quota":
        account.vcpu_quota = int(argument)
    elif verb == "lag":
        account.options.consistency = float(argument)
    elif verb == "age":  # the argument is a region
        with account.lock:
            for volume in ec2_backend(argument).volumes.values():
                volume.create_time -= datetime.timedelta(days=1)
    elif verb == "close":
        account.sold_out.add(argument)
    elif verb == "open":
        account.sold_out.discard(argument)
    elif argument in account.instances:
        damage(account.instances[argument], verb)
    else:
        raise KeyError("no machine " + argument)
    return {"ok": True}


def describe(instance):
    machine, disks = instance.machine, instance.account.host.disks
    volumes = {
        device: {"id": mapping.volume_id, "loop": getattr(disks.get(mapping.volume_id), "loop", None)}
        for device, mapping in instance.model.get_block_device_mapping
    }
    seconds = {event: round(at - instance.times["asked"], 2) for event, at in instance.times.items()}
    return {
        "id": instance.id,
        "ip": instance.ip,
        "state": instance.state,
        "frozen": machine.frozen,
        "cut": machine.disconnected,
        "pid": machine.pid,
        "volumes": volumes,
        "seconds": seconds,
    }


def damage(instance, verb):
    """Injects a fault into an instance or its host, or ends one."""
    if verb == "kill":
        instance.machine.kill()
    elif verb in ("freeze", "thaw"):
        instance.machine.set_frozen(verb == "freeze")
    elif verb in ("cut", "mend"):
        instance.machine.set_disconnected(verb == "cut")
    elif verb == "impair":
        instance.impaired = True
        if instance.options.machines:
            instance.machine.set_frozen(True)
    elif verb == "retire":
        instance.events = [
            {
                "InstanceEventId": "instance-event-" + uuid.uuid4().hex[:17],
                "Code": "instance-retirement",
                "Description": "The instance is running on degraded hardware",
                "NotBefore": timestamp(time.time() + 14 * 86400),
            }
        ]
    elif verb == "interrupt":  # a spot instance ends two minutes after the notice
        instance.interrupted = True
        after(120, lambda: instance.is_protected or instance.terminate())
    elif verb == "rebalance":  # only the metadata service shows it
        instance.times["rebalance"] = time.time()
    else:
        raise KeyError("no verb " + verb)
