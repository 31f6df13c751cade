"""Private networks, their subnets, and the addresses of their members."""

import ipaddress
from dataclasses import dataclass

from machines.interface import first_address

from ..catalog import NETWORK_ZONES
from ..project import Action
from ..protocol import ApiError, Fields, invalid, page_of, route
from .base import Resource, action_route

PRIVATE_RANGES = [ipaddress.ip_network(cidr) for cidr in ("10.0.0.0/8", "172.16.0.0/12", "192.168.0.0/16")]
PUBLIC_GATEWAY = "172.31.1.1"
MOST_MEMBERS = 100


@dataclass
class Subnet:
    type: str
    ip_range: ipaddress.IPv4Network
    network_zone: str


@dataclass
class Member:
    """A server or a load balancer in a network. It holds its address in each status."""

    network: "Network"
    resource: Resource
    ip: str
    subnet: Subnet
    status: str = "attaching"

    def attach(self, after=None):
        self.network.members.append(self)

        def finish():
            self.status = "ok"

        return Action(self.network.project, "attach_to_network", [self.resource], None, finish, self.remove, after)

    def detach(self):
        self.status = "detaching"

        def undo():
            self.status = "error"

        return Action(self.network.project, "detach_from_network", [self.resource], None, self.remove, undo)

    def remove(self):
        self.network.members = [member for member in self.network.members if member is not self]

    def to_json(self):
        identity = {"id": self.resource.id, "type": self.resource.kind}
        return {**identity, "ip": self.ip, "alias_ips": [], "subnet": str(self.subnet.ip_range), "status": self.status}


class Network(Resource):
    kind = "network"

    def __init__(self, project, body):
        super().__init__(project, body)
        self.ip_range = body.cidr("ip_range")
        if not any(contains(private, self.ip_range) for private in PRIVATE_RANGES) or self.ip_range.prefixlen > 24:
            raise invalid("ip_range", "must be a range of RFC 1918, and at least a /24")
        self.gateway = first_address(self.ip_range)
        self.subnets, self.members = [], []
        for subnet in body.objects("subnets"):
            self.subnets.append(self.read_subnet(subnet))

    def read_subnet(self, body):
        def is_free(cidr):
            return not any(cidr.overlaps(other.ip_range) for other in self.subnets)

        if "ip_range" in body:
            ip_range = body.cidr("ip_range")
        else:
            ip_range = next(filter(is_free, self.ip_range.subnets(new_prefix=24)), self.ip_range)
        if not contains(self.ip_range, ip_range) or ip_range.prefixlen > 30 or not is_free(ip_range):
            raise body.invalid("ip_range", "must be a free part of the network, and at least a /30")
        zone = body.choice("network_zone", NETWORK_ZONES)
        if any(other.network_zone != zone for other in self.subnets):
            raise body.invalid("network_zone", "all subnets must be in one network zone")
        return Subnet(body.choice("type", ["cloud", "server"]), ip_range, zone)

    def unlocked(self):
        if self.running_actions:
            raise ApiError("conflict", "the network is being changed, please retry")
        return self

    def new_member(self, resource, body=None):
        """Returns a member with the address that `body` asks for, or with a free one. Changes nothing."""
        body = body or Fields({})
        for other in memberships(resource):
            if other.network is self:
                raise ApiError(resource.kind + "_already_attached", "%s is already attached" % resource.kind)
            if other.network.ip_range.overlaps(self.ip_range):
                raise ApiError("networks_overlap", "the network overlaps with another one of the server")
        if len(self.members) >= MOST_MEMBERS:
            details = {"limits": [{"name": "network_members"}]}
            raise ApiError("resource_limit_exceeded", "a network has at most %d members" % MOST_MEMBERS, details)
        subnets = [subnet for subnet in self.subnets if subnet.network_zone == resource.location["network_zone"]]
        if "ip_range" in body:
            subnets = [subnet for subnet in subnets if subnet.ip_range == body.cidr("ip_range")]
        if not subnets:
            raise ApiError("no_subnet_available", "no subnet is available in the network zone")
        used = {self.gateway, PUBLIC_GATEWAY, *(member.ip for member in self.members)}
        wanted = body.get("ip", str, None)
        for subnet in subnets:
            for ip in map(str, subnet.ip_range.hosts()):
                if ip not in used and wanted in (None, ip):
                    return Member(self, resource, ip, subnet)
        if wanted:
            raise ApiError("ip_not_available", "the IP %s is not available" % wanted)
        raise ApiError("no_subnet_available", "no IP is available in the network")

    def fields(self):
        def ids_of(kind):
            return [member.resource.id for member in self.members if member.resource.kind == kind]

        subnets = [
            {**vars(subnet), "ip_range": str(subnet.ip_range), "gateway": self.gateway, "vswitch_id": None}
            for subnet in self.subnets
        ]
        return {
            "ip_range": str(self.ip_range),
            "subnets": subnets,
            "routes": [],
            "servers": ids_of("server"),
            "load_balancers": ids_of("load_balancer"),
            "expose_routes_to_vswitch": False,
        }


def contains(outer, inner):
    return inner.version == 4 and inner.subnet_of(outer)


def memberships(resource):
    networks = resource.project.all("network")
    return [member for network in networks for member in network.members if member.resource is resource]


@route("POST /networks")
def create(project, request):
    return {"network": Network(project, request.body).add()}


@route("GET /networks/{id}/members")
def list_members(project, request):
    members = [member.to_json() for member in project.find("network", request.id).members]
    return page_of(request, "members", members, ("type", "status", "subnet"))


@action_route("network", "add_subnet")
def add_subnet(network, body):
    subnet = network.read_subnet(body)
    return Action(network.project, "add_subnet", [network], finish=lambda: network.subnets.append(subnet))


@action_route("server", "attach_to_network")
@action_route("load_balancer", "attach_to_network")
def attach_to_network(resource, body):
    network = resource.project.find("network", body.get("network", int))
    if resource.kind == "load_balancer" and memberships(resource):
        raise ApiError("load_balancer_already_attached", "the load balancer is already attached to a network")
    return network.unlocked().new_member(resource, body).attach()


@action_route("server", "detach_from_network")
@action_route("load_balancer", "detach_from_network")
def detach_from_network(resource, body):
    for member in memberships(resource):
        if member.network.id == body.get("network", int):
            return member.detach()
    raise ApiError(resource.kind + "_not_attached_to_network", "%s is not attached to the network" % resource.kind)
