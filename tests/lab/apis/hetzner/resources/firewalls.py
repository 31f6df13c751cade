"""Firewalls. They apply only to the public interface of a server."""

import ipaddress
import re

from ..labels import parse_selector
from ..project import Action
from ..protocol import REQUIRED, ApiError, invalid, parse_cidr, route
from .base import Resource, action_route

MOST_RULES, MOST_BLOCKS, MOST_PER_SERVER = 50, 100, 5


class Firewall(Resource):
    kind = "firewall"
    has_protection = False

    def __init__(self, project, body):
        super().__init__(project, body)
        self.rules = read_rules(body, default=())
        self.targets = []  # servers, and the texts of label selectors

    def servers_of(self, target):
        if not isinstance(target, str):
            return [target]
        matches = parse_selector(target)
        return [server for server in self.project.all("server") if matches(server.labels)]

    def applies_to(self, server):
        return any(
            parse_selector(target)(server.labels) if isinstance(target, str) else target is server
            for target in self.targets
        )

    def read_targets(self, entries):
        targets = []
        for entry in entries:
            if entry.choice("type", ["server", "label_selector"]) == "server":
                server = self.project.resources["server"].get(entry.object("server").get("id", int))
                if not server:
                    raise ApiError("firewall_resource_not_found", "the server was not found", status=404)
                targets.append(server)
            else:
                targets.append(entry.object("label_selector").get("selector", str))
                parse_selector(targets[-1])
        return targets

    def apply(self, entries):
        targets = self.read_targets(entries)
        for target in targets:
            if target in self.targets:
                raise ApiError("firewall_already_applied", "the firewall is already applied to the resource")
            if not isinstance(target, str) and not target.is_public():
                raise ApiError("private_net_only_server", "the server has no public interface")
            for server in self.servers_of(target):
                check_count({self, *server.firewalls()})
        self.targets += targets
        return [Action(self.project, "apply_firewall", [self]) for _ in targets]

    def delete(self):
        """A label selector counts as a use, also if it matches no server."""
        if self.targets:
            raise ApiError("resource_in_use", "firewall with ID %d is still in use" % self.id)
        self.remove()

    def fields(self):
        def describe(target):
            if not isinstance(target, str):
                return {"type": "server", "server": {"id": target.id}}
            servers = [describe(server) for server in self.servers_of(target)]
            return {"type": "label_selector", "label_selector": {"selector": target}, "applied_to_resources": servers}

        return {"rules": self.rules, "applied_to": [describe(target) for target in self.targets]}


def check_count(firewalls):
    if len(firewalls) > MOST_PER_SERVER:
        details = {"limits": [{"name": "firewalls_per_server"}]}
        raise ApiError("resource_limit_exceeded", "a server has at most %d firewalls" % MOST_PER_SERVER, details)


def read_rules(body, default):
    rules = [read_rule(rule) for rule in body.objects("rules", default)]
    if len(rules) > MOST_RULES:
        raise invalid("rules", "at most %d rules" % MOST_RULES)
    return rules


def read_rule(body):
    direction = body.choice("direction", ["in", "out"])
    protocol = body.choice("protocol", ["tcp", "udp", "icmp", "esp", "gre"])
    used, unused = ("source_ips", "destination_ips") if direction == "in" else ("destination_ips", "source_ips")
    blocks = [str(parse_cidr(body.prefix + used, block)) for block in body.array(used, str)]
    if not 1 <= len(blocks) <= MOST_BLOCKS or body.array(unused, str):
        raise body.invalid(used, "needs 1 to %d CIDR blocks, and no %s" % (MOST_BLOCKS, unused))
    port = body.get("port", str, None)
    if (port is not None) != (protocol in ("tcp", "udp")) or port is not None and not ports_of(port):
        raise body.invalid("port", "tcp and udp need a port or a range, and other protocols have none")
    description = body.get("description", str, None)
    if len(description or "") > 255:
        raise body.invalid("description", "is too long")
    return {"direction": direction, "protocol": protocol, "port": port, used: blocks, unused: [], "description": description}


def ports_of(text):
    """Returns the ports of a rule. The range is empty if the text is invalid."""
    match = re.fullmatch(r"([0-9]+)(?:-([0-9]+))?", "1-65535" if text == "any" else text)
    first, last = (int(match[1]), int(match[2] or match[1])) if match else (0, 0)
    return range(first, last + 1) if first >= 1 and last <= 65535 else range(0)


def admits(server, source_ip, port):
    """Returns whether a TCP connection reaches the server. Without a firewall, each one does."""
    firewalls = server.firewalls()
    return not firewalls or any(
        rule["protocol"] == "tcp" and port in ports_of(rule["port"]) and source_ip in ipaddress.ip_network(block)
        for firewall in firewalls
        for rule in firewall.rules
        for block in rule["source_ips"]
    )


@route("POST /firewalls")
def create(project, request):
    firewall = Firewall(project, request.body)
    actions = firewall.apply(request.body.objects("apply_to"))
    return {"firewall": firewall.add(), "actions": [Action(project, "set_firewall_rules", [firewall]), *actions]}


@action_route("firewall", "set_rules")
def set_rules(firewall, body):
    rules = read_rules(body, REQUIRED)

    def finish():
        firewall.rules = rules

    return [Action(firewall.project, "set_firewall_rules", [firewall], finish=finish)]


@action_route("firewall", "apply_to_resources")
def apply_to_resources(firewall, body):
    return firewall.apply(body.objects("apply_to", REQUIRED))


@action_route("firewall", "remove_from_resources")
def remove_from_resources(firewall, body):
    targets = firewall.read_targets(body.objects("remove_from", REQUIRED))
    for target in targets:
        if target not in firewall.targets:
            if not isinstance(target, str) and firewall.applies_to(target):
                raise ApiError("firewall_managed_by_label_selector", "a label selector applies the firewall")
            raise ApiError("firewall_resource_not_found", "the firewall is not applied to the resource", status=404)

    def finish():
        firewall.targets = [target for target in firewall.targets if target not in targets]

    return [Action(firewall.project, "remove_firewall", [firewall], finish=finish)]
