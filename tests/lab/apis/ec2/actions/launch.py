"""RunInstances, and the key pairs for it."""

import base64
import collections
import functools
import re
import time

from moto.ec2.models.instance_types import INSTANCE_TYPE_OFFERINGS, INSTANCE_TYPES

from ..addresses import check_address, exclude_taken_addresses, hold_address
from ..instance import Instance
from ..protocol import ApiError


@functools.cache
def offerings(region):
    """Returns the instance types of each zone. Moto has them from a real account, where us-east-1e lacks most."""
    zones = collections.defaultdict(set)
    for offer in INSTANCE_TYPE_OFFERINGS["availability-zone"][region]:
        zones[offer["Location"]].add(offer["InstanceType"])
    return zones


def find_subnet(backend, subnet_id):
    return next((subnet for subnet in backend.describe_subnets() if subnet.id == subnet_id), None)


def import_key_pair(account, request):
    account.public_keys[request.params["KeyName"]] = base64.b64decode(request.params["PublicKeyMaterial"]).decode()
    return account.forward(request)


def run_instances(account, request):
    return account.once(request, functools.partial(launch, account))


def launch(account, request):
    count = instance_count(request.params)
    check_properties(request)
    prefix = primary_interface_prefix(request.params)
    interface = existing_interface(request, prefix)
    subnet_id = request.params.get("SubnetId") or request.params.get(prefix + "SubnetId")
    if not subnet_id and not interface:
        subnet_id = default_subnet(request).id
        request = request.with_params({prefix + "SubnetId": subnet_id})
    subnet = find_subnet(request.backend, subnet_id)
    if subnet:
        check_zone(account, request, subnet.availability_zone)
    check_quota(account, request.params, count)
    if subnet:
        prepare_addresses(request.params, prefix, subnet, count)

    changes = {"MinCount": str(count)}
    if interface:
        # Moto needs the subnet in the request, to find the zone.
        changes[prefix + "SubnetId"] = interface.subnet.id
        changes[prefix + "PrivateIpAddress"] = interface.private_ip_address
        interface.subnet.del_subnet_ip(interface.private_ip_address)
    response = account.forward(request.with_params(changes))
    if response.ok:
        for model in request.backend.reservations[response.text_of("reservationId")].instances:
            add_instance(account, request, model)
        return response
    if interface:
        hold_address(interface)
    if b"<Code>NoSuchEntity" in response.body:
        raise ApiError(
            "InvalidParameterValue",
            "Value (%s) for parameter iamInstanceProfile.name is invalid. Invalid IAM Instance Profile name"
            % request.params.get("IamInstanceProfile.Name", ""),
        )
    return response


def add_instance(account, request, model):
    """Completes an instance that moto has created, and launches its machine."""
    backend = request.backend
    # Moto tags only instances and volumes.
    if tags := request.tags_for("network-interface"):
        for interface in list(model.nics.values()):
            backend.create_tags([interface.id], tags)
    # Moto gives the profile only to the first instance.
    profile = request.params.get("IamInstanceProfile.Name")
    if profile and model.id not in backend.iam_instance_profile_associations:
        backend.associate_iam_instance_profile(model.id, iam_instance_profile_name=profile)
    model._visible_at = time.time() + account.options.consistency
    instance = Instance(account, model)
    account.instances[instance.id] = account.instances_by_key[instance.access_key] = instance
    instance.launch()


def instance_count(params):
    minimum, maximum = int(params.get("MinCount", 1)), int(params.get("MaxCount", 1))
    if minimum > maximum or minimum < 1:
        raise ApiError(
            "InvalidParameterCombination",
            "Value (%d) for parameter maxCount is invalid. maxCount must be at least minCount" % maximum,
        )
    return maximum


def check_properties(request):
    """Checks the user data, the image and the key pair."""
    params, backend = request.params, request.backend
    if len(base64.b64decode(params.get("UserData", ""))) > 16384:
        raise ApiError("InvalidParameterValue", "User data is limited to 16384 bytes")
    ami_id = params.get("ImageId")
    if ami_id and not re.fullmatch(r"ami-([0-9a-f]{8}|[0-9a-f]{17})", ami_id):
        raise ApiError("InvalidAMIID.Malformed", 'Invalid id: "%s"' % ami_id)
    instance_type = INSTANCE_TYPES.get(params.get("InstanceType"))
    if ami_id in backend.amis and instance_type:
        supported = instance_type["ProcessorInfo"]["SupportedArchitectures"]
        architecture = backend.amis[ami_id].architecture
        if architecture not in supported:
            raise ApiError(
                "InvalidParameterValue",
                "The architecture '%s' of the specified instance type does not match "
                "the architecture '%s' of the specified AMI." % (supported[0], architecture),
            )
    key_name = params.get("KeyName")
    if key_name and key_name not in {pair.key_name for pair in backend.describe_key_pairs([], None)}:
        raise ApiError("InvalidKeyPair.NotFound", "The key pair '%s' does not exist" % key_name)


def primary_interface_prefix(params):
    """Returns the prefix of the first interface's parameters, such as "NetworkInterface.1.", or an empty string."""
    for key, value in params.items():
        if re.fullmatch(r"NetworkInterface\.\d+\.DeviceIndex", key) and value == "0":
            return key.removesuffix("DeviceIndex")
    return ""


def existing_interface(request, prefix):
    """Returns the interface that the request names, or None. Such a request may have no other interface options."""
    params = request.params
    interface_id = params.get(prefix + "NetworkInterfaceId")
    if not interface_id:
        return None
    interface = request.backend.enis.get(interface_id)
    if not interface:
        raise ApiError(
            "InvalidNetworkInterfaceID.NotFound", "The networkInterface ID '%s' does not exist" % interface_id
        )
    options = {
        key.removeprefix(prefix).split(".")[0]
        for key, value in params.items()
        if key.startswith(prefix) and value != "false"
    }
    options -= {"DeviceIndex", "NetworkInterfaceId", "NetworkCardIndex"}
    if options or params.get("SubnetId") or params.get("PrivateIpAddress"):
        raise ApiError(
            "InvalidParameterCombination",
            "A network interface may not specify both a network interface ID and what one is made of",
        )
    if request.tags_for("network-interface"):
        raise ApiError(
            "InvalidParameterValue",
            "You cannot specify tags for network interfaces if there are no network interfaces "
            "being created by the request.",
        )
    if interface.instance:
        raise ApiError("InvalidNetworkInterface.InUse", "Interface: [%s] in use." % interface_id)
    return interface


def default_subnet(request):
    zone = request.params.get("Placement.AvailabilityZone")
    subnets = [
        subnet
        for subnet in request.backend.describe_subnets()
        if subnet.default_for_az and zone in (None, subnet.availability_zone)
    ]
    if not subnets:
        raise ApiError("MissingInput", "No subnets found for the default VPC. Please specify a subnet.")
    return min(subnets, key=lambda subnet: subnet.availability_zone)


def check_zone(account, request, zone):
    # Capacity is per type and zone. Source: "Troubleshoot instance launch issues" in the EC2 User Guide; added in December 2026.
    if account.sold_out & {zone, request.params.get("InstanceType")}:
        raise ApiError(
            "InsufficientInstanceCapacity",
            "We currently do not have sufficient capacity in the Availability Zone you requested (%s)." % zone,
            500,
        )
    type_name = request.params.get("InstanceType")
    if type_name in INSTANCE_TYPES and type_name not in offerings(request.region)[zone]:
        raise ApiError(
            "Unsupported",
            "Your requested instance type (%s) is not supported in your requested Availability Zone (%s)."
            % (type_name, zone),
        )


def check_quota(account, params, count):
    """Spot instances do not count."""
    if params.get("InstanceType") not in INSTANCE_TYPES or "InstanceMarketOptions.MarketType" in params:
        return
    running = [instance.model for instance in account.instances.values() if instance.state in ("pending", "running")]
    type_names = [model.instance_type for model in running if not model.lifecycle] + [params["InstanceType"]] * count
    if sum(INSTANCE_TYPES[name]["VCpuInfo"]["DefaultVCpus"] for name in type_names) > account.vcpu_quota:
        raise ApiError(
            "VcpuLimitExceeded",
            "You have requested more vCPU capacity than your current vCPU limit of %d allows for the instance "
            "bucket that the specified instance type belongs to." % account.vcpu_quota,
        )


def prepare_addresses(params, prefix, subnet, count):
    if params.get(prefix + "Ipv6AddressCount", "0") != "0" and not subnet.ipv6_cidr_block_associations:
        raise ApiError("InvalidParameterValue", "The subnet has no IPv6 addresses")
    ip = params.get("PrivateIpAddress") or params.get(prefix + "PrivateIpAddress")
    if ip:
        check_address(subnet, ip, count)
    else:
        exclude_taken_addresses(subnet)
