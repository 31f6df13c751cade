"""The machine of a server, and its metadata service."""

import base64
import json
import os
from http.server import BaseHTTPRequestHandler

from machines.interface import Owner, Spec

with open(os.path.join(os.path.dirname(__file__), "cloud-init"), "rb") as script:
    CLOUD_INIT = base64.b64encode(script.read()).decode()


class ServerOwner(Owner):
    """Its methods block, and must be called without the project's lock."""

    def __init__(self, server):
        self.server, self.project = server, server.project
        self.machine = self.project.host.machine("hcloud-%s-%d" % (self.project.host.run_id, server.id), self)

    # Calls of the API

    def power_on(self):
        with self.machine.lock:
            if not self.machine.spec:
                self.machine.create(self._spec())
            elif not self.machine.pid:
                self.machine.start()

    def power_off(self):
        if self.machine.pid:
            self.machine.stop(force=True)

    def reset(self):
        self.power_off()
        self.power_on()

    def shut_down(self):
        if self.machine.frozen:
            return
        if self.machine.pid:
            self.machine.stop()
        self.server.status = "off"

    def reboot(self):
        if self.machine.pid and not self.machine.frozen:
            self.machine.reboot()

    def delete(self):
        if self.machine.spec:
            self.machine.delete()

    # Calls of the machine

    def attachments(self):
        return [volume.attachment() for volume in self.server.volumes()]

    def metadata_handler(self):
        documents = self._metadata

        class Handler(BaseHTTPRequestHandler):
            def do_GET(self):
                text = documents().get(self.path.removeprefix("/hetzner/v1/"))
                self.send_response(404 if text is None else 200)
                self.end_headers()
                self.wfile.write((text or "").encode())

            def log_message(self, *_):
                pass

        return Handler

    def on_start(self):
        pass

    def on_exit(self, _status):
        self.machine.release()
        self.server.status = "off"

    def _metadata(self):
        """Returns the documents by their paths. Each process of the machine can read them, without a token."""
        server = self.server
        with self.project.lock:
            public_ip = server.primary_ip("ipv4")
            values = {
                "hostname": server.name,
                "instance-id": server.id,
                "public-ipv4": public_ip.ip if public_ip else "",
                "availability-zone": server.location["name"] + "-dc1",
                "region": server.location["network_zone"],
            }
            networks = [
                "- ip: %s\n  network_id: %d\n  network: %s\n  subnet: %s\n  gateway: %s\n"
                % (member.ip, member.network.id, member.network.ip_range, member.subnet.ip_range, member.network.gateway)
                for member in server.memberships()
            ]
        return {
            "metadata": "".join("%s: %s\n" % entry for entry in values.items()),
            **{"metadata/" + name: str(value) for name, value in values.items()},
            "metadata/private-networks": "".join(networks) or "[]\n",
            "metadata/public-keys": json.dumps(server.public_keys),
            "userdata": server.user_data,
        }

    def _spec(self):
        """A machine has one interface: in the server's first network, or else in the lab's public one."""
        server, project = self.server, self.project
        with project.lock:
            members, public_ip = server.memberships(), server.primary_ip("ipv4")
        if members:
            name, cidr, ip = str(members[0].network.id), members[0].network.ip_range, members[0].ip
        elif public_ip:
            name, cidr, ip = "public", project.public_range, public_ip.ip
        else:
            raise RuntimeError("the lab cannot start a machine that has only IPv6")
        network = project.host.network(str(cidr), name)
        environment = {
            "KIT_USER_DATA": CLOUD_INIT,
            "KIT_BOOT_DOCKER": "0",
            "HCLOUD_ENDPOINT": "http://%s:%d/v1" % (network.gateway, project.options.port),
        }
        return Spec(
            image=project.options.image,
            hostname=server.name.split(".")[0],
            network=network,
            subnet=cidr,
            ip=ip,
            mac=server.mac,
            environment=environment,
            share=project.options.share,
        )
