"""Volumes. Hetzner has no snapshots of them."""

import string

from machines.interface import Attachment
from machines.system import sh

from ..catalog import read_location
from ..project import Action
from ..protocol import ApiError, invalid, route
from .base import Resource, action_route

SMALLEST_GB, LARGEST_GB = 10, 10240
MOST_PER_SERVER = 16


class Volume(Resource):
    kind = "volume"
    name_pattern = r"[a-zA-Z0-9]([a-zA-Z0-9_.-]{0,62}[a-zA-Z0-9])?"
    filters = ("name", "status")

    def __init__(self, project, body, server):
        super().__init__(project, body)
        self.size = body.number("size", SMALLEST_GB, LARGEST_GB)
        self.format = body.choice("format", ["ext4", "xfs"], None)
        self.location = server.location if server and "location" not in body else read_location(body)
        self.status = "creating"
        self.server = None
        self.device = None  # in its server, such as /dev/sdb
        self.linux_device = "/dev/disk/by-id/scsi-0HC_Volume_%d" % self.id
        self.disk = None

    def create(self):
        def work():
            self.disk = self.project.host.disks.create(str(self.id), self.size, str(self.id))
            if self.format:
                sh("mkfs." + self.format, "-q", self.disk.path)

        def finish():
            self.status = "available"

        return Action(self.project, "create_volume", [self.add()], work, finish, self.remove)

    def attachment(self):
        return Attachment(self.disk, [self.device, self.linux_device])

    def check_attachable(self, server):
        if self.unlocked().server:
            raise ApiError("volume_already_attached", "the volume is already attached to a server")
        if self.location != server.location:
            raise invalid("server", "the volume and the server must be in the same location")
        if len(server.volumes()) >= MOST_PER_SERVER:
            details = {"limits": [{"name": "volumes_per_server"}]}
            raise ApiError("resource_limit_exceeded", "a server has at most %d volumes" % MOST_PER_SERVER, details)

    def attach(self, server, after=None):
        """Listings show the server only when the action has succeeded."""

        def work():
            used = {volume.device for volume in server.volumes()}
            self.device = min({"/dev/sd" + letter for letter in string.ascii_lowercase[1:]} - used)
            if server.machine.pid:
                server.machine.plug(self.attachment())

        def finish():
            self.server = server

        return Action(self.project, "attach_volume", [self, server], work, finish, after=after)

    def delete(self):
        if self.server:
            raise ApiError("service_error", "volume with ID %d is still attached to a server" % self.id)
        self.remove()
        self.project.host.disks.delete(str(self.id))

    def fields(self):
        return {
            "size": self.size,
            "format": self.format,
            "status": self.status,
            "location": self.location,
            "linux_device": self.linux_device,
            "server": self.server and self.server.id,  # until 2027-10-27
            "assignee": self.server and {"id": self.server.id, "type": "server"},
        }


def read_server(project, body):
    if "assignee" not in body:
        return project.find("server", body.get("server", int)).unlocked()
    assignee = body.object("assignee")
    return project.find(assignee.choice("type", ["server"]), assignee.get("id", int)).unlocked()


@route("POST /volumes")
def create(project, request):
    body = request.body
    server = read_server(project, body) if "server" in body or "assignee" in body else None
    volume = Volume(project, body, server)
    if server:
        volume.check_attachable(server)
    action = volume.create()
    return {"volume": volume, "action": action, "next_actions": [volume.attach(server, action)] if server else []}


@action_route("volume", "attach")
def attach(volume, body):
    server = read_server(volume.project, body)
    volume.check_attachable(server)
    return volume.attach(server)


@action_route("volume", "detach")
def detach(volume, _body):
    """Does not wait until the server has unmounted the volume."""
    if not volume.server:
        raise ApiError("service_error", "the volume is not attached to a server")
    server = volume.server.unlocked()

    def work():
        server.machine.unplug(volume.attachment(), force=True)

    def finish():
        volume.server = None

    return Action(volume.project, "detach_volume", [volume, server], work, finish)


@action_route("volume", "resize")
def resize(volume, body):
    size = body.number("size", volume.size + 1, LARGEST_GB)

    def work():
        volume.disk.resize(size)
        if volume.server and volume.server.machine.pid:
            volume.server.machine.grow(volume.disk)

    def finish():
        volume.size = size

    return Action(volume.project, "resize_volume", [volume], work, finish)
