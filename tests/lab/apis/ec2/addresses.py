"""Private addresses of subnets."""

import ipaddress

from .protocol import ApiError


def check_address(subnet, ip, count=1):
    """Raises EC2's error if `count` new interfaces cannot have this address."""
    cidr, address = subnet.cidr, ipaddress.ip_address(ip)
    if count > 1:
        raise ApiError(
            "InvalidParameterCombination",
            "The parameter PrivateIpAddress cannot be used when launching more than one instance",
        )
    if address not in cidr:
        raise ApiError("InvalidParameterValue", "Address %s does not fall within the subnet's address range" % ip)
    if int(address) - int(cidr.network_address) < 4 or address == cidr.broadcast_address:
        raise ApiError("InvalidParameterValue", "Address %s is in subnet's reserved address range" % ip)
    interfaces = subnet.ec2_backend.enis.values()
    if ip in subnet._subnet_ips or any(
        one.private_ip_address == ip and one.subnet.id == subnet.id for one in interfaces
    ):
        raise ApiError("InvalidIPAddress.InUse", "Address %s is in use." % ip)


def hold_address(interface):
    """Reserves the address of an unattached interface, which moto would assign to others."""
    interface.subnet._unused_ips.discard(interface.private_ip_address)
    interface.subnet._subnet_ips[interface.private_ip_address] = None


def exclude_taken_addresses(subnet):
    """Prevents moto from assigning addresses that are in use or reserved."""
    taken = [
        ip for ip in subnet._unused_ips if ip in subnet._subnet_ips or ipaddress.ip_address(ip) in subnet._reserved_ips
    ]
    subnet._unused_ips.difference_update(taken)
