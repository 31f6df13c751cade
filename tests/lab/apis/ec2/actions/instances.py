"""Actions on existing instances."""

import base64
import re
import time

from ..instance import STATE_CODES, Instance
from ..protocol import ApiError, instance_not_found, timestamp, xml_response


def requested_instances(account, request):
    """Returns the instances of a request; none if moto must reject it."""
    instances = [account.instances.get(instance_id) for instance_id in request.list_param("InstanceId")]
    return [] if None in instances or request.is_dry_run else instances


def require_state(instances, states, participle):
    for instance in instances:
        if instance.state not in states:
            raise ApiError(
                "IncorrectInstanceState",
                "The instance '%s' is not in a state from which it can be %s." % (instance.id, participle),
            )


def change_states(request, instances, change):
    """Calls `change` for each instance, and responds with the previous and the current states."""

    def state_xml(element, state):
        return "<%s><code>%d</code><name>%s</name></%s>" % (element, STATE_CODES[state], state, element)

    items = ""
    for instance, previous in [(instance, instance.state) for instance in instances]:
        change(instance)
        states = state_xml("currentState", instance.state) + state_xml("previousState", previous)
        items += "<item><instanceId>%s</instanceId>%s</item>" % (instance.id, states)
    return xml_response(request.action, "<instancesSet>%s</instancesSet>" % items)


def terminate_instances(account, request):
    instances = requested_instances(account, request)
    if not instances or any(instance.is_protected for instance in instances):
        return account.forward(request)
    return change_states(request, instances, Instance.terminate)


def stop_instances(account, request):
    instances = requested_instances(account, request)
    if not instances:
        return account.forward(request)
    require_state(instances, ("running", "stopped", "stopping"), "stopped")
    return change_states(request, instances, Instance.stop)


def start_instances(account, request):
    instances = requested_instances(account, request)
    if not instances:
        return account.forward(request)
    require_state(instances, ("running", "stopped", "pending"), "started")
    return change_states(request, instances, Instance.start)


def reboot_instances(account, request):
    for instance in requested_instances(account, request):
        instance.reboot()
    return account.forward(request)


def get_console_output(account, request):
    instance = account.instances.get(request.params.get("InstanceId"))
    if not instance:
        raise instance_not_found(request.params.get("InstanceId"))
    output = base64.b64encode(instance.machine.console()).decode()
    content = "<instanceId>%s</instanceId><timestamp>%s</timestamp><output>%s</output>"
    return xml_response(request.action, content % (instance.id, timestamp(time.time()), output))


def describe_spot_instance_requests(account, request):
    """Only those of interrupted instances, for which Kit asks."""
    item = "<item><instanceId>%s</instanceId><status><code>marked-for-termination</code></status></item>"
    items = "".join(item % instance.id for instance in list(account.instances.values()) if instance.interrupted)
    return xml_response(request.action, "<spotInstanceRequestSet>%s</spotInstanceRequestSet>" % items)


def describe_instances(account, request):
    """Lists N fictitious machines for the cluster UID many-N, because moto needs minutes to create 10,000."""
    many = re.fullmatch(r"many-(\d+)", request.params.get("Filter.1.Value.1", ""))
    if not many:
        return account.forward(request)
    uid, count = many[0], int(many[1])
    start = int(request.params.get("NextToken", 0))
    end = min(start + int(request.params.get("MaxResults", 1000)), count)
    items = "".join(fictitious_reservation(uid, number) for number in range(start, end))
    next_token = "<nextToken>%d</nextToken>" % end if end < count else ""
    return xml_response(request.action, "<reservationSet>%s</reservationSet>%s" % (items, next_token))


def fictitious_reservation(uid, number):
    tags = {
        "uid": uid,
        "cluster": "many",
        "address": "workers.%d" % (number + 1),
        "generation": 1,
        "content": "%032x" % 7,
        "token": "%064x" % number,
        "request": "%032x" % number,
    }
    tag_items = "".join("<item><key>kit:%s</key><value>%s</value></item>" % tag for tag in tags.items())
    ip = "10.%d.%d.%d" % (number >> 16, number >> 8 & 255, number & 255)
    return (
        "<item><reservationId>r-%017x</reservationId><instancesSet><item><instanceId>i-%017x</instanceId>"
        "<instanceState><code>16</code><name>running</name></instanceState><privateIpAddress>%s</privateIpAddress>"
        "<tagSet>%s</tagSet></item></instancesSet></item>" % (number, number, ip, tag_items)
    )
