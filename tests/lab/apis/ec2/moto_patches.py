"""Changes to moto's classes, where its responses differ from EC2's."""

import base64
import copy
import re
import time

from moto.core.responses import ActionResult
from moto.ec2.models import elastic_network_interfaces
from moto.ec2.models.core import TaggedEC2Resource
from moto.ec2.models.elastic_block_store import EBSBackend, Volume
from moto.ec2.models.instances import Instance, InstanceBackend
from moto.ec2.models.subnets import Subnet
from moto.ec2.responses.instances import InstanceResponse
from moto.ec2.utils import EC2_PREFIX_TO_RESOURCE, get_prefix

from machines.operator_computer import PUBLIC_IPS

from .protocol import ApiError, instance_not_found, volume_not_found


def patch_moto(account):
    patch_security_groups()
    public_ips = PUBLIC_IPS.hosts()
    elastic_network_interfaces.random_public_ip = lambda: str(next(public_ips))
    # See findings/moto-subnet-ipv6-state-is-a-python-dict.sh.
    Subnet.ipv6_cidr_block_association_set = property(lambda subnet: list(subnet.ipv6_cidr_block_associations.values()))
    TaggedEC2Resource.get_tags = get_tags
    InstanceResponse.describe_instances = lambda handler: describe_instances(handler, account.options)
    patch_terminated_instances()
    patch_status_checks(account)
    patch_volumes(account)


def get_tags(resource):
    """Faster than moto's, which searches all tags of a region."""
    tags = resource.ec2_backend.tags.get(resource.id, {}) if resource.id else {}
    return [
        {
            "resource_id": resource.id,
            "key": key,
            "value": value,
            "resource_type": EC2_PREFIX_TO_RESOURCE.get(get_prefix(resource.id), ""),
        }
        for key, value in list(tags.items())
    ]


def patch_terminated_instances():
    """A terminated instance has no address, subnet or interface."""

    def unless_terminated(getter):
        return property(
            lambda model: None if model._state.code == 48 and hasattr(model, "_terminated_at") else getter(model)
        )

    addresses = "private_ip", "private_ip_address", "private_dns_name", "public_ip", "public_ip_address"
    for name in *addresses, "public_dns_name", "vpc_id", "subnet_id":
        setattr(Instance, name, unless_terminated(getattr(Instance, name).fget))


def patch_status_checks(account):
    def check(status, reachability):
        return {"Status": status, "Details": [{"Name": "reachability", "Status": reachability}]}

    def instance_status(model):
        instance = account.instances.get(model.id)
        if model._state.name != "running":
            return {"Status": "not-applicable"}
        if instance and (instance.machine.frozen or instance.machine.disconnected):
            return check("impaired", "failed")
        if instance and time.time() - instance.running_since < account.options.status_delay:
            return check("initializing", "initializing")
        return check("ok", "passed")

    def system_status(model):
        instance = account.instances.get(model.id)
        if model._state.name != "running":
            return {"Status": "not-applicable"}
        return check("impaired", "failed") if instance and instance.impaired else check("ok", "passed")

    Instance.instance_status = property(instance_status)
    Instance.system_status = property(system_status)
    Instance.events = property(lambda model: getattr(account.instances.get(model.id), "events", []))


def patch_volumes(account):
    """A new volume is `creating` at first, and appears late in listings."""
    options = account.options
    moto_init, moto_status, moto_describe = Volume.__init__, Volume.status.fget, EBSBackend.describe_volumes

    def age(volume):
        return time.time() - volume._created_at

    def init(volume, *arguments, **keywords):
        moto_init(volume, *arguments, **keywords)
        volume._created_at = time.time()
        if volume.volume_type == "gp3":
            volume.throughput = volume.throughput or 125

    def status(volume):
        return moto_status(volume) if volume.attachment or age(volume) > options.volume_delay else "creating"

    def describe_volumes(backend, volume_ids=None, filters=None):
        volumes = moto_describe(backend, volume_ids, filters)
        if not getattr(account.this_thread, "forwards", False):
            return volumes
        visible = [volume for volume in volumes if age(volume) >= options.consistency or volume.attachment]
        if volume_ids and len(visible) < len(volume_ids) and not filters:
            raise volume_not_found((set(volume_ids) - {volume.id for volume in visible}).pop())
        return visible

    Volume.__init__, Volume.status, EBSBackend.describe_volumes = init, property(status), describe_volumes


def describe_instances(handler, options):
    """Has pages of instances instead of reservations, shows new instances late, and forgets terminated ones."""
    handler.error_on_dryrun()
    ids, limit = handler._get_param("InstanceIds", []), handler._get_param("MaxResults")
    check_listing(ids, limit)
    backend, filters, now = handler.ec2_backend, handler._filters_from_querystring(), time.time()
    if ids:
        reservations = backend.get_reservations_by_instance_ids(ids, filters=filters)
    else:
        reservations = backend.describe_instances(filters=filters)

    def is_visible(model):
        return getattr(model, "_visible_at", 0) <= now < getattr(model, "_terminated_at", now) + options.forget

    rows = [
        (reservation, model) for reservation in reservations for model in reservation.instances if is_visible(model)
    ]
    listed_ids = [model.id for _, model in rows]
    for instance_id in set(ids) - set(listed_ids):
        if not is_visible(backend.get_instance(instance_id)):
            raise instance_not_found(instance_id)
    start = page_start(listed_ids, handler._get_param("NextToken"))
    end = start + (int(limit) if limit else len(rows) if ids else 1000)
    page = {}
    for reservation, model in rows[start:end]:
        if reservation.id not in page:
            page[reservation.id] = copy.copy(reservation)
            page[reservation.id].instances = []
        page[reservation.id].instances.append(model)
    next_token = base64.b64encode(listed_ids[end - 1].encode()).decode() if len(rows) > end else None
    return ActionResult({"Reservations": list(page.values()), "NextToken": next_token})


def patch_security_groups():
    """An instance has the groups of its first interface: "ModifyInstanceAttribute" in the EC2 API Reference; added in December 2026.
    See findings/moto-instance-keeps-replaced-security-group.sh."""
    interfaces = elastic_network_interfaces.NetworkInterfaceBackend
    modify_interface = interfaces.modify_network_interface_attribute

    def of_interface(backend, eni_id, group_ids, *others, **named):
        modify_interface(backend, eni_id, group_ids, *others, **named)
        interface = backend.get_network_interface(eni_id)
        if group_ids and interface.instance:
            interface.instance.security_groups = list(interface._group_set)

    def of_instance(backend, instance_id, group_ids):
        of_interface(backend, backend.get_instance(instance_id).nics[0].id, group_ids)

    interfaces.modify_network_interface_attribute = of_interface
    InstanceBackend.modify_instance_security_groups = of_instance


def check_listing(ids, limit):
    for instance_id in ids:
        if not re.fullmatch(r"i-([0-9a-f]{8}|[0-9a-f]{17})", instance_id):
            raise ApiError("InvalidInstanceID.Malformed", 'Invalid id: "%s"' % instance_id)
    if ids and limit:
        raise ApiError(
            "InvalidParameterCombination", "The parameter instancesSet cannot be used with the parameter maxResults"
        )
    if limit is not None and not 5 <= int(limit) <= 1000:
        raise ApiError(
            "InvalidParameterValue",
            "Value ( %s ) for parameter maxResults is invalid. Expecting a value between 5 and 1000." % limit,
        )


def page_start(ids, token):
    """The token is the last ID of the previous page."""
    try:
        return ids.index(base64.b64decode(token, validate=True).decode()) + 1 if token else 0
    except ValueError:
        raise ApiError("InvalidParameterValue", "Unable to parse pagination token")
