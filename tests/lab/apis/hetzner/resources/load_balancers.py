"""Load balancers. They check the health of their targets, but forward no connections."""

import fnmatch
import http.client
import time
from dataclasses import dataclass, field

from machines.system import in_background

from ..catalog import INCLUDED_TRAFFIC, LOAD_BALANCER_TYPES, LOCATIONS, NETWORK_ZONES, lookup, read_location
from ..labels import parse_selector
from ..project import Action
from ..protocol import REQUIRED, ApiError, Fields, invalid, route
from .base import Resource, action_route
from .networks import memberships

HTTP_DEFAULTS = {
    "cookie_name": "HCLBSTICKY",
    "cookie_lifetime": 300,
    "timeout_idle": 50,
    "certificates": [],
    "redirect_http": False,
    "sticky_sessions": False,
}


@dataclass
class Target:
    """Has either a server or a label selector."""

    server: Resource | None
    selector: str | None
    use_private_ip: bool = field(compare=False)


class LoadBalancer(Resource):
    kind = "load_balancer"

    def __init__(self, project, body):
        super().__init__(project, body)
        self.type = lookup(LOAD_BALANCER_TYPES, body, "load_balancer_type")
        if ("location" in body) == ("network_zone" in body):
            raise invalid("location", "needs either location or network_zone")
        zone = body.choice("network_zone", NETWORK_ZONES, None)
        self.location = next((place for place in LOCATIONS if place["network_zone"] == zone), None) or read_location(body)
        algorithm = body.object("algorithm", {"type": "round_robin"})
        self.algorithm = algorithm.choice("type", ["round_robin", "least_connections"])
        self.is_public = body.get("public_interface", bool, True)
        self.ip = project.new_public_ip()
        self.services, self.targets = [], []
        self.health = {}  # by server and listen port

    def add(self):
        super().add()
        in_background(self.watch_health)
        return self

    def watch_health(self):
        """Checks each second, not at the service's interval, and believes the first result."""
        while self.id in self.project.resources[self.kind]:
            with self.project.lock:
                servers = [server for target in self.targets for server in self.servers_of(target)]
                pairs = [(server, service) for server in servers for service in self.services]
            self.health = {
                (server, service["listen_port"]): "healthy" if passes(server, service["health_check"]) else "unhealthy"
                for server, service in pairs
            }
            time.sleep(1)

    def find_service(self, body):
        for service in self.services:
            if service["listen_port"] == body.get("listen_port", int):
                return service
        raise ApiError("not_found", "service not found")

    def add_service(self, service):
        if any(other["listen_port"] == service["listen_port"] for other in self.services):
            raise ApiError("source_port_already_used", "the source port is already in use")
        self.check_room("services", len(self.services) + 1)
        self.services.append(service)

    def read_target(self, body):
        use_private_ip = body.get("use_private_ip", bool, False)
        if body.choice("type", ["server", "label_selector"]) == "server":
            return Target(self.project.find("server", body.object("server").get("id", int)), None, use_private_ip)
        selector = body.object("label_selector").get("selector", str)
        parse_selector(selector)
        return Target(None, selector, use_private_ip)

    def add_target(self, target, network):
        if target in self.targets:
            raise ApiError("target_already_defined", "the target is already defined")
        if target.use_private_ip and not network:
            raise ApiError("load_balancer_not_attached_to_network", "the load balancer is not attached to a network")
        if target.server and not reaches(target, target.server, network):
            interface = "private" if target.use_private_ip else "public"
            raise ApiError("resolve_cloud_%s_targets_error" % interface, "the server has no %s address" % interface)
        self.check_room("targets", len(self.targets) + 1)
        self.targets.append(target)

    def check_room(self, what, count):
        if count > self.type["max_" + what]:
            details = {"limits": [{"name": "max_" + what}]}
            raise ApiError("resource_limit_exceeded", "too many %s for the type %s" % (what, self.type["name"]), details)

    def network(self):
        return next((member.network for member in memberships(self)), None)

    def servers_of(self, target):
        if target.server:
            return [target.server]
        matches, network = parse_selector(target.selector), self.network()
        servers = self.project.all("server")
        return [server for server in servers if matches(server.labels) and reaches(target, server, network)]

    def delete(self):
        """Returns an action since 2026-10-05."""
        self.remove()

        def finish():
            for member in memberships(self):
                member.remove()

        return {"action": Action(self.project, "delete_load_balancer", [self], finish=finish, undo=self.add)}

    def describe(self, target):
        def health_of(server):
            ports = [service["listen_port"] for service in self.services]
            return [{"listen_port": port, "status": self.health.get((server, port), "unknown")} for port in ports]

        common = {"use_private_ip": target.use_private_ip}
        servers = [
            {"type": "server", "server": {"id": server.id}, "health_status": health_of(server), **common}
            for server in self.servers_of(target)
        ]
        if target.server:
            return servers[0]
        return {"type": "label_selector", "label_selector": {"selector": target.selector}, "targets": servers, **common}

    def fields(self):
        ipv6 = "2001:db8:%x::1" % (self.id & 0xFFFF)
        return {
            "load_balancer_type": self.type,
            "location": self.location,
            "algorithm": {"type": self.algorithm},
            "public_net": {
                "enabled": self.is_public,
                "ipv4": {"ip": self.ip, "dns_ptr": None},
                "ipv6": {"ip": ipv6, "dns_ptr": None},
            },
            "private_net": [{"network": member.network.id, "ip": member.ip} for member in memberships(self)],
            "services": self.services,
            "targets": [self.describe(target) for target in self.targets],
            "included_traffic": INCLUDED_TRAFFIC,
            "ingoing_traffic": None,
            "outgoing_traffic": None,
        }


def reaches(target, server, network):
    if target.use_private_ip:
        return any(member.network is network for member in memberships(server))
    return bool(server.primary_ip("ipv4"))


def passes(server, check):
    """Without machines, each running server passes."""
    if not server.machine.pid:
        return server.status == "running" and not server.project.options.machines
    connection = http.client.HTTPConnection(server.machine.spec.ip, check["port"], timeout=1)
    try:
        connection.connect()
        if check["protocol"] == "tcp":
            return True
        connection.request("GET", check["http"]["path"])
        status = str(connection.getresponse().status)
        return any(fnmatch.fnmatchcase(status, pattern) for pattern in check["http"]["status_codes"])
    except (OSError, http.client.HTTPException):
        return False
    finally:
        connection.close()


def read_service(body):
    protocol = body.choice("protocol", ["tcp", "http", "https"])
    listen_port = body.number("listen_port", 1, 65535, {"http": 80, "https": 443}.get(protocol, REQUIRED))
    destination_port = body.number("destination_port", 1, 65535, REQUIRED if protocol == "tcp" else 80)
    default_check = {"protocol": "tcp", "port": destination_port, "interval": 15, "timeout": 10, "retries": 3}
    service = {
        "protocol": protocol,
        "listen_port": listen_port,
        "destination_port": destination_port,
        "proxyprotocol": body.get("proxyprotocol", bool, False),
        "health_check": read_health_check(body.object("health_check", default_check)),
    }
    if protocol != "tcp":
        service["http"] = HTTP_DEFAULTS | body.get("http", dict, {})
    return service


def read_health_check(body):
    check = {
        "protocol": body.choice("protocol", ["tcp", "http"]),
        "port": body.number("port", 1, 65535),
        "interval": body.number("interval", 3, 60),
        "timeout": body.number("timeout", 1, 60),
        "retries": body.number("retries", 1, 5),
    }
    if check["protocol"] == "http":
        defaults = {"domain": None, "path": "/", "response": "", "status_codes": ["2??", "3??"], "tls": False}
        check["http"] = defaults | body.get("http", dict, {})
    return check


@route("POST /load_balancers")
def create(project, request):
    body = request.body
    balancer = LoadBalancer(project, body)
    network = project.find("network", body.get("network", int)) if "network" in body else None
    # The load balancer takes the first free address of the network.
    member = network and network.new_member(balancer)
    for service in body.objects("services"):
        balancer.add_service(read_service(service))
    for target in body.objects("targets"):
        balancer.add_target(balancer.read_target(target), network)
    if member:
        member.status = "ok"
        network.members.append(member)

    def undo():
        balancer.remove()
        if member:
            member.remove()

    return {"load_balancer": balancer.add(), "action": Action(project, "create_load_balancer", [balancer], undo=undo)}


@action_route("load_balancer", "add_service")
def add_service(balancer, body):
    balancer.add_service(read_service(body))
    return Action(balancer.project, "add_service", [balancer], undo=balancer.services.pop)


@action_route("load_balancer", "delete_service")
def delete_service(balancer, body):
    service = balancer.find_service(body)
    return Action(balancer.project, "delete_service", [balancer], finish=lambda: balancer.services.remove(service))


@action_route("load_balancer", "update_service")
def update_service(balancer, body):
    """Fields that are left out keep their values."""
    service = balancer.find_service(body)
    health_check = service["health_check"] | body.get("health_check", dict, {})
    changed = read_service(Fields(service | body.values | {"health_check": health_check}))
    return Action(balancer.project, "update_service", [balancer], finish=lambda: service.update(changed))


@action_route("load_balancer", "change_type")
def change_type(balancer, body):
    """Assumption: the present type is refused too."""
    new_type = lookup(LOAD_BALANCER_TYPES, body, "load_balancer_type")
    is_too_small = len(balancer.services) > new_type["max_services"] or len(balancer.targets) > new_type["max_targets"]
    if is_too_small or new_type is balancer.type:
        raise ApiError("invalid_load_balancer_type", "the type does not fit the load balancer")

    def finish():
        balancer.type = new_type

    return Action(balancer.project, "change_load_balancer_type", [balancer], finish=finish)


@action_route("load_balancer", "add_target")
def add_target(balancer, body):
    target = balancer.read_target(body)
    balancer.add_target(target, balancer.network())
    return Action(balancer.project, "add_target", [balancer], undo=lambda: drop_target(balancer, target))


@action_route("load_balancer", "remove_target")
def remove_target(balancer, body):
    target = balancer.read_target(body)
    if target not in balancer.targets:
        raise ApiError("not_found", "target not found")
    return Action(balancer.project, "remove_target", [balancer], finish=lambda: drop_target(balancer, target))


def drop_target(balancer, target):
    balancer.targets = [other for other in balancer.targets if other != target]
