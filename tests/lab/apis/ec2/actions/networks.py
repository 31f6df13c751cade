"""VPCs, subnets, gateways, network interfaces that outlive instances, and Elastic IPs."""

from ..addresses import check_address, hold_address
from ..protocol import ApiError
from .launch import find_subnet, offerings


def create_vpc(account, request):
    if request.is_dry_run:  # moto would create it
        raise ApiError("DryRunOperation", "Request would have succeeded, but DryRun flag is set.", 412)
    return account.forward(request)


def create_subnet(account, request):
    """Without a zone in the request, EC2 may choose any. The lab chooses the one with the fewest instance types."""
    if not request.params.get("AvailabilityZone") and "AvailabilityZoneId" not in request.params:
        types = offerings(request.region)
        request = request.with_params({"AvailabilityZone": min(types, key=lambda zone: len(types[zone]))})
    return account.forward(request)


def create_route_table(account, request):
    return account.once(request, account.forward)


def create_nat_gateway(account, request):
    params = request.params
    if params.get("AvailabilityMode") == "regional":
        if params.get("SubnetId") or not params.get("VpcId"):
            raise ApiError("InvalidParameterCombination", "A regional NAT gateway has a VPC and no subnet")
        # Moto has zonal ones only.
        subnets = sorted(request.backend.describe_subnets(), key=lambda subnet: subnet.vpc_id != params["VpcId"])
        request = request.with_params({"SubnetId": subnets[0].id})
    return account.once(request, account.forward)


def create_network_interface(account, request):
    def create(request):
        subnet = find_subnet(request.backend, request.params.get("SubnetId"))
        if subnet and request.params.get("PrivateIpAddress"):
            check_address(subnet, request.params["PrivateIpAddress"])
        response = account.forward(request)
        if response.ok:
            interface = request.backend.enis[response.text_of("networkInterfaceId")]
            interface._outlives_instance = True
            hold_address(interface)
        return response

    return account.once(request, create)


def delete_network_interface(account, request):
    backend = request.backend
    interface = backend.enis.get(request.params.get("NetworkInterfaceId"))
    if interface and interface.instance:
        raise ApiError("InvalidParameterValue", "Network interface '%s' is currently in use." % interface.id)
    response = account.forward(request)
    if response.ok:
        backend.tags.pop(interface.id, None)
        interface.subnet.del_subnet_ip(interface.private_ip_address)
        for address in backend.addresses:
            if address.eni is interface:
                backend.disassociate_address(association_id=address.association_id)
    return response


def associate_address(account, request):
    params, backend = request.params, request.backend
    interface = backend.enis.get(params.get("NetworkInterfaceId"))
    address = next((one for one in backend.addresses if one.allocation_id == params.get("AllocationId")), None)
    gateways = backend.internet_gateways.values()
    if interface and not any(gateway.vpc and gateway.vpc.id == interface.vpc_id for gateway in gateways):
        raise ApiError("Gateway.NotAttached", "Network %s is not attached to any internet gateway" % interface.vpc_id)
    if address and address.association_id and params.get("AllowReassociation") == "false":
        # EC2 does not document the response if the interface already has the address.
        raise ApiError(
            "Resource.AlreadyAssociated",
            "resource %s is already associated with associate-id %s" % (address.allocation_id, address.association_id),
        )
    return account.forward(request.with_params({"AllowReassociation": "true"}))
