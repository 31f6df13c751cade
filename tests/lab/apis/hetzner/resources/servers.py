"""Servers. A server gets its machine when it is first powered on."""

import secrets

from machines.system import in_background

from ..catalog import IMAGES, INCLUDED_TRAFFIC, LOCATIONS, lookup, read_location, server_types
from ..machine import ServerOwner
from ..project import Action
from ..protocol import ApiError, Fields, invalid, route
from .base import Resource, action_route
from .firewalls import check_count
from .networks import memberships
from .primary_ips import PrimaryIp

USER_DATA_BYTES = 32 * 1024
HOST_LABEL = r"[a-zA-Z0-9]([a-zA-Z0-9-]{0,61}[a-zA-Z0-9])?"


class Server(Resource):
    kind = "server"
    name_pattern = rf"(?=.{{1,253}}$){HOST_LABEL}(\.{HOST_LABEL})*"
    filters = ("name", "status")

    def __init__(self, project, body):
        super().__init__(project, body)
        self.location = read_location(body) if "location" in body or "datacenter" in body else LOCATIONS[0]
        self.type = lookup(server_types(project.sold_out), body, "server_type")
        architecture = self.type["architecture"]
        self.image = lookup([image for image in IMAGES if image["architecture"] == architecture], body, "image")
        self.user_data = body.get("user_data", str, "")
        if len(self.user_data.encode()) > USER_DATA_BYTES:
            raise invalid("user_data", "Length must be between 0 and %d." % USER_DATA_BYTES)
        self.public_keys = [find_key(project, key).public_key for key in body.array("ssh_keys", (str, int))]
        self.placement_group = None
        if "placement_group" in body:
            self.placement_group = project.find("placement_group", body.get("placement_group", int))
            self.placement_group.check_room()
        self.status = "initializing"
        self.mac = "86:00:" + self.id.to_bytes(4, "big").hex(":")
        self.owner = ServerOwner(self)
        self.machine = self.owner.machine

    def check_available(self):
        # Source: issue 1991 of kube-hetzner, read in December 2026. Volumes can still be created there.
        if self.location["name"] in self.project.closed_locations:
            raise ApiError("resource_unavailable", "server location disabled")
        offer = next((offer for offer in self.type["locations"] if offer["name"] == self.location["name"]), None)
        if not offer or offer["deprecation"]:
            raise invalid("server_type", "unsupported location for server type")
        if not offer["available"]:
            raise ApiError("resource_unavailable", "server type %s is unavailable in %s" % (self.type["name"], offer["name"]))

    def volumes(self):
        return [volume for volume in self.project.all("volume") if volume.server is self]

    def memberships(self):
        """Returns its places in networks, without those that are still being attached."""
        return [member for member in memberships(self) if member.status != "attaching"]

    def primary_ip(self, type):
        return next((ip for ip in self.project.all("primary_ip") if ip.server is self and ip.type == type), None)

    def is_public(self):
        return bool(self.primary_ip("ipv4") or self.primary_ip("ipv6"))

    def firewalls(self):
        return [firewall for firewall in self.project.all("firewall") if firewall.applies_to(self)]

    def change_power(self, command, work, status_during, status_after, after=None):
        status_before = "off" if after else self.status
        if not after:
            self.status = status_during

        def finish():
            self.status = status_after

        def undo():
            self.status = status_before

        return Action(self.project, command, [self], work, finish, undo, after)

    def release(self):
        """Removes the server, and detaches all its resources."""
        self.remove()
        for volume in self.volumes():
            volume.server = None
        for member in memberships(self):
            member.remove()
        for primary_ip in filter(None, map(self.primary_ip, ["ipv4", "ipv6"])):
            primary_ip.server = None
            if primary_ip.auto_delete:
                primary_ip.remove()
        for firewall in self.project.all("firewall"):
            firewall.targets = [target for target in firewall.targets if target is not self]
        for balancer in self.project.all("load_balancer"):
            balancer.targets = [target for target in balancer.targets if target.server is not self]

    def delete(self):
        """The server leaves the listings at once. It keeps its addresses and volumes until the action ends."""
        self.remove()
        return {"action": Action(self.project, "delete_server", [self], self.owner.delete, self.release, self.add)}

    def public_net(self):
        def address(type, dns_ptr):
            primary_ip = self.primary_ip(type)
            return primary_ip and {"id": primary_ip.id, "ip": primary_ip.ip, "blocked": False, "dns_ptr": dns_ptr}

        return {
            "ipv4": address("ipv4", "static.%d.example" % self.id),
            "ipv6": address("ipv6", []),
            "floating_ips": [],
            "firewalls": [{"id": firewall.id, "status": "applied"} for firewall in self.firewalls()],
        }

    def fields(self):
        balancers = [
            balancer.id
            for balancer in self.project.all("load_balancer")
            if any(self in balancer.servers_of(target) for target in balancer.targets)
        ]
        return {
            "status": self.status,
            "locked": bool(self.running_actions),
            "server_type": self.type,
            "image": self.image,
            "location": self.location,
            "public_net": self.public_net(),
            "private_net": [
                {"network": member.network.id, "ip": member.ip, "alias_ips": [], "mac_address": self.mac}
                for member in self.memberships()
            ],
            "volumes": [volume.id for volume in self.volumes()],
            "load_balancers": balancers,
            "placement_group": self.placement_group and self.placement_group.to_json(),
            "protection": {"delete": self.is_protected, "rebuild": self.is_protected},
            "primary_disk_size": self.type["disk"],
            "iso": None,
            "rescue_enabled": False,
            "backup_window": None,
            "included_traffic": INCLUDED_TRAFFIC,
            "ingoing_traffic": None,
            "outgoing_traffic": None,
        }


def find_key(project, reference):
    for key in project.all("ssh_key"):
        if reference in (key.id, key.name):
            return key
    raise invalid("ssh_keys", "SSH key %s not found" % reference)


def read_primary_ips(server, public_net):
    """Returns the existing and the new Primary IPs of a new server. Changes nothing."""
    project, primary_ips = server.project, []
    for type in "ipv4", "ipv6":
        if not public_net.get("enable_" + type, bool, True):
            if type in public_net:
                raise public_net.invalid(type, "needs enable_" + type)
        elif type in public_net:
            primary_ip = project.find("primary_ip", public_net.get(type, int)).unlocked()
            if primary_ip.type != type:
                raise ApiError("primary_ip_version_mismatch", "the Primary IP has the wrong IP version")
            if primary_ip.server:
                raise ApiError("primary_ip_assigned", "the Primary IP is already assigned to a server")
            primary_ip.check_location(server)
            primary_ips.append(primary_ip)
        else:
            fields = {"name": "primary_ip-%d-%s" % (server.id, type), "type": type, "auto_delete": True}
            primary_ips.append(PrimaryIp(project, Fields(fields), server.location))
    return primary_ips


@route("POST /servers")
def create(project, request):
    body = request.body
    server = Server(project, body)
    starts = body.get("start_after_create", bool, True)
    primary_ips = read_primary_ips(server, body.object("public_net", {}))
    members = [project.find("network", id).new_member(server) for id in body.array("networks", int)]
    volumes = [project.find("volume", id) for id in body.array("volumes", int)]
    firewalls = [project.find("firewall", entry.get("firewall", int)) for entry in body.objects("firewalls")]
    for volume in volumes:
        volume.check_attachable(server)
    check_count({*firewalls, *server.firewalls()})
    if firewalls and not primary_ips:
        raise ApiError("private_net_only_server", "a firewall needs a public interface")
    if starts and not primary_ips and not members:
        raise invalid("public_net", "a server without a network interface cannot be started")
    server.check_available()

    server.add()
    for primary_ip in primary_ips:
        primary_ip.add().server = server
    for firewall in firewalls:
        firewall.targets.append(server)

    def finish():
        server.status = "starting" if starts else "off"

    # Hetzner deletes a server whose creation fails.
    actions = [Action(project, "create_server", [server], finish=finish, undo=server.release)]
    for member in members:
        actions.append(member.attach(after=actions[-1]))
    for volume in volumes:
        actions.append(volume.attach(server, after=actions[-1]))
    if starts:
        actions.append(server.change_power("start_server", server.owner.power_on, "starting", "running", actions[-1]))
    root_password = None if server.public_keys else secrets.token_urlsafe(15)
    return {"server": server, "action": actions[0], "next_actions": actions[1:], "root_password": root_password}


def check_interface(server):
    if not server.is_public() and not server.memberships():
        raise ApiError("service_error", "a server without a network interface cannot be started")


@action_route("server", "poweron")
def power_on(server, _body):
    """Assumption: a server that runs accepts this, as one that is off accepts `poweroff`."""
    check_interface(server)
    status = "running" if server.status == "running" else "starting"
    return server.change_power("start_server", server.owner.power_on, status, "running")


@action_route("server", "remove_from_placement_group")
def remove_from_placement_group(server, _body):
    server.placement_group = None
    return Action(server.project, "remove_from_placement_group", [server])


@action_route("server", "poweroff")
def power_off(server, _body):
    return server.change_power("stop_server", server.owner.power_off, "off" if server.status == "off" else "stopping", "off")


@action_route("server", "reset")
def reset(server, _body):
    check_interface(server)
    return server.change_power("reset_server", server.owner.reset, server.status, "running")


@action_route("server", "shutdown")
def shut_down(server, _body):
    """The action only sends an ACPI request, which a machine that hangs ignores."""
    return Action(server.project, "shutdown_server", [server], finish=lambda: in_background(server.owner.shut_down))


@action_route("server", "reboot")
def reboot(server, _body):
    """The action only sends an ACPI request, which a machine that hangs ignores."""
    return Action(server.project, "reboot_server", [server], finish=lambda: in_background(server.owner.reboot))
