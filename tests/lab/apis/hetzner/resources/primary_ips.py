"""Primary IPs: the public addresses of servers. Those of IPv6 are records only."""

from ..catalog import read_location
from ..project import Action
from ..protocol import ApiError, route
from .base import Resource, action_route


class PrimaryIp(Resource):
    kind = "primary_ip"
    filters = ("name", "ip")

    def __init__(self, project, body, location):
        super().__init__(project, body)
        self.type = body.choice("type", ["ipv4", "ipv6"])
        self.auto_delete = body.get("auto_delete", bool, False)
        self.location = location
        self.ip = project.new_public_ip() if self.type == "ipv4" else "2001:db8:%x::/64" % (self.id & 0xFFFF)
        self.server = None

    def check_assignable(self, server):
        if server.status != "off":
            raise ApiError("server_not_stopped", "the server must be powered off")
        if self.server:
            raise ApiError("primary_ip_already_assigned", "the Primary IP is already assigned to a server")
        if server.primary_ip(self.type):
            raise ApiError("server_has_" + self.type, "the server already has an address of this type")
        self.check_location(server)

    def check_location(self, server):
        if self.location != server.location:
            raise ApiError("primary_ip_datacenter_mismatch", "the Primary IP is in another location")

    def set_server(self, server, command):
        def finish():
            self.server = server

        return Action(self.project, command, [self, server or self.server], finish=finish)

    def update(self, body):
        auto_delete = body.get("auto_delete", bool, self.auto_delete)
        super().update(body)
        self.auto_delete = auto_delete

    def delete(self):
        if self.server:
            raise ApiError("must_be_unassigned", "the Primary IP must be unassigned before it is deleted")
        self.remove()

    def fields(self):
        return {
            "type": self.type,
            "ip": self.ip,
            "location": self.location,
            "auto_delete": self.auto_delete,
            "assignee_type": "server" if self.server else "unassigned",
            "assignee_id": self.server and self.server.id,
            "blocked": False,
            "dns_ptr": [],
        }


def read_assignee(project, body):
    return project.find(body.choice("assignee_type", ["server"]), body.get("assignee_id", int)).unlocked()


@route("POST /primary_ips")
def create(project, request):
    body = request.body
    if "assignee_id" not in body:
        return {"primary_ip": PrimaryIp(project, body, read_location(body)).add()}
    server = read_assignee(project, body)
    primary_ip = PrimaryIp(project, body, server.location)
    primary_ip.check_assignable(server)
    return {"primary_ip": primary_ip.add(), "action": primary_ip.set_server(server, "create_primary_ip")}


@action_route("primary_ip", "assign")
def assign(primary_ip, body):
    server = read_assignee(primary_ip.project, body)
    primary_ip.check_assignable(server)
    return primary_ip.set_server(server, "assign_primary_ip")


@action_route("primary_ip", "unassign")
def unassign(primary_ip, _body):
    if not primary_ip.server:
        raise ApiError("service_error", "the Primary IP is not assigned")
    if primary_ip.server.unlocked().status != "off":
        raise ApiError("server_not_stopped", "the server must be powered off")
    return primary_ip.set_server(None, "unassign_primary_ip")
