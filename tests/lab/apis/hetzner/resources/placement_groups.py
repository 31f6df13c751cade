"""Placement groups."""

from ..protocol import ApiError, route
from .base import Resource

MOST_SERVERS = 10


class PlacementGroup(Resource):
    kind = "placement_group"
    filters = ("name", "type")
    has_actions = has_protection = False

    def __init__(self, project, body):
        super().__init__(project, body)
        self.type = body.choice("type", ["spread"])

    def servers(self):
        return [server for server in self.project.all("server") if server.placement_group is self]

    def check_room(self):
        if len(self.servers()) >= MOST_SERVERS:
            raise ApiError("service_error", "placement group %d already contains %d servers" % (self.id, MOST_SERVERS))

    def delete(self):
        # Assumption: the description does not say whether a group with servers can be deleted.
        if self.servers():
            raise ApiError("resource_in_use", "placement group still contains servers")
        self.remove()

    def fields(self):
        return {"type": self.type, "servers": [server.id for server in self.servers()]}


@route("POST /placement_groups")
def create(project, request):
    return {"placement_group": PlacementGroup(project, request.body).add(), "action": None}
