"""The actions of EC2 in which the lab differs from moto. Each is a function of the `Account` and the `Request`."""

from . import instances, launch, networks, tags, volumes

HANDLERS = {
    "RunInstances": launch.run_instances,
    "ImportKeyPair": launch.import_key_pair,
    "DescribeInstances": instances.describe_instances,
    "DescribeSpotInstanceRequests": instances.describe_spot_instance_requests,
    "GetConsoleOutput": instances.get_console_output,
    "RebootInstances": instances.reboot_instances,
    "StartInstances": instances.start_instances,
    "StopInstances": instances.stop_instances,
    "TerminateInstances": instances.terminate_instances,
    "AttachVolume": volumes.attach_volume,
    "CreateSnapshot": volumes.create_snapshot,
    "CreateVolume": volumes.create_volume,
    "DeleteVolume": volumes.delete_volume,
    "DetachVolume": volumes.detach_volume,
    "ModifyVolume": volumes.modify_volume,
    "AssociateAddress": networks.associate_address,
    "CreateNatGateway": networks.create_nat_gateway,
    "CreateNetworkInterface": networks.create_network_interface,
    "CreateRouteTable": networks.create_route_table,
    "CreateSubnet": networks.create_subnet,
    "CreateVpc": networks.create_vpc,
    "DeleteNetworkInterface": networks.delete_network_interface,
    "CreateTags": tags.create_tags,
}


def run(account, request):
    """Returns the response to a request, or raises `ApiError`. The caller holds the account's lock."""
    if request.action in HANDLERS:
        return HANDLERS[request.action](account, request)
    # EC2 shows a deleted NAT gateway for an hour, with its tags.
    if request.action.startswith("Delete") and request.action not in ("DeleteTags", "DeleteNatGateway"):
        return tags.delete_with_tags(account, request)
    return account.forward(request)
