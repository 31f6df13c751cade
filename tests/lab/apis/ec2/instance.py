"""The life cycle of an instance: its state in moto, and its machine."""

import ipaddress
import re
import time
import uuid

from machines.interface import Attachment, Firmware, Owner, Spec
from machines.operator_computer import OPERATOR_IP
from machines.system import after, in_background, log

from .addresses import hold_address
from .images import machine_image
from .metadata import handler_class

STATE_CODES = {"pending": 0, "running": 16, "shutting-down": 32, "terminated": 48, "stopping": 64, "stopped": 80}


class Instance(Owner):
    """`launch`, `start`, `stop`, `reboot` and `terminate` return at once, and continue in the background."""

    def __init__(self, account, model):
        self.account, self.options = account, account.options
        self.model = model  # moto's Instance
        self.id, self.ip = model.id, model.private_ip
        self.hostname = "ip-" + self.ip.replace(".", "-")
        self.subnet = model.ec2_backend.get_subnet(model.subnet_id)
        self.mac = model.nics[0].mac_address
        self.machine = account.host.machine(self.id, self)
        self.access_key = "ASIA" + uuid.uuid4().hex[:16].upper()  # of its role
        self.interrupted = False
        self.impaired, self.events = False, []  # state of its host, which changes with a stop and a start
        self.times = {"asked": time.time()}  # by event, for `hypervisor ctl`
        self.running_since = 0
        self._is_being_deleted = False

    @property
    def state(self):
        return self.model._state.name

    @state.setter
    def state(self, name):
        self.model._state.name, self.model._state.code = name, STATE_CODES[name]

    @property
    def is_protected(self):
        return self.model.disable_api_termination in (True, "true")

    def role(self):
        """Returns the ARN of the instance profile and the name of its role, or None."""
        association = self.model.ec2_backend.iam_instance_profile_associations.get(self.id)
        profile = association.iam_instance_profile if association else None
        return (profile.arn, profile.roles[0].name) if profile and profile.roles else None

    def admits_operator(self, port):
        """Returns whether a security group opens a TCP port to the operator's computer."""
        rules = [rule for group in self.model.nics[0].group_set for rule in group.ingress_rules]
        return any(
            rule.ip_protocol == "tcp"
            and int(rule.from_port) <= port <= int(rule.to_port)
            and "CidrIp" in rule.ip_range
            and OPERATOR_IP in ipaddress.ip_network(rule.ip_range["CidrIp"])
            for rule in rules
        )

    def attachment(self, disk, device):
        """Returns a disk with its device names: the requested one, or those of the instance type."""
        if self.options.nitro:
            number = sum(other < device for other, _ in self.model.get_block_device_mapping) + 1
            by_id = "/dev/disk/by-id/nvme-Amazon_Elastic_Block_Store_" + disk.serial
            return Attachment(disk, ["/dev/nvme%dn1" % number, by_id])
        if re.match(r"/dev/sd[a-z]", device):
            return Attachment(disk, [device, "/dev/xvd" + device.removeprefix("/dev/sd")])
        return Attachment(disk, [device])

    # Calls of the API

    def launch(self):
        self._begin_boot(lambda: self.machine.create(self._spec()))

    def start(self):
        if self.state == "stopped":
            self.times["asked"] = time.time()
            self._begin_boot(self.machine.start)

    def stop(self):
        if self.state == "running":
            self.state = "stopping"
            in_background(self._stop)

    def reboot(self):
        if self.options.machines and not self.impaired:  # a reboot does not change the host
            in_background(self.machine.reboot)

    def terminate(self):
        if self.state not in ("terminated", "shutting-down"):
            self.state = "shutting-down"
            in_background(self._delete, "Client.UserInitiatedShutdown", "User initiated shutdown")

    # Calls of the machine

    def attachments(self):
        volumes = self.model.ec2_backend.volumes
        return [
            self.attachment(self.account.disk(volumes[mapping.volume_id]), device)
            for device, mapping in self.model.get_block_device_mapping
            if device != self.model.root_device_name
        ]

    def metadata_handler(self):
        return handler_class(self)

    def on_start(self):
        self.times["up"] = time.time()

    def on_exit(self, status):
        if status == 0 and self.model.instance_initiated_shutdown_behavior == "stop":
            self._advance("running", "stopping")
            self.machine.release()
            self._advance("stopping", "stopped")
        else:
            code = "Client.InstanceInitiatedShutdown" if status == 0 else "Server.InternalError"
            self._delete(code, "the machine exited with status %d" % status)

    # Work in the background

    def _advance(self, expected_state, next_state):
        with self.account.lock:
            if self.state == expected_state:
                self.state = next_state
                if next_state == "running":
                    self.running_since = time.time()
                self.times.setdefault(next_state, time.time())

    def _spec(self):
        options, model = self.options, self.model
        vpc = model.ec2_backend.vpcs[self.subnet.vpc_id]
        # Networks cannot overlap, so a VPC gets that of a deleted one with its addresses.
        network = self.account.host.network(vpc.cidr_block, vpc.id[-6:])
        environment = {
            "KIT_DATASOURCE": "ec2",
            "AWS_ENDPOINT_URL": "http://%s:%d" % (network.gateway, options.port),
            "AWS_REGION": model.region_name,
            "AWS_DEFAULT_REGION": model.region_name,
        }
        if options.docker_off:
            environment["KIT_BOOT_DOCKER"] = "0"
        digits = "ec2" + self.id[2:].ljust(29, "0")[:29]  # EC2's system UUIDs begin with ec2
        system_uuid = "-".join([digits[:8], digits[8:12], digits[12:16], digits[16:20], digits[20:]])
        return Spec(
            image=machine_image(self.account, model.image_id),
            hostname=self.hostname,
            network=network,
            subnet=self.subnet.cidr,
            ip=self.ip,
            mac=self.mac,
            memory=options.memory,
            environment=environment,
            share=options.share,
            domain="ec2.internal",
            firmware=Firmware("Amazon EC2", model.instance_type, system_uuid),
        )

    def _begin_boot(self, power_on):
        self.state = "pending"
        if self.options.machines:
            in_background(self._boot, power_on)
        else:
            after(self.options.pending, lambda: self._advance("pending", "running"))

    def _boot(self, power_on):
        try:
            with self.machine.lock:
                if self.state != "pending":
                    return
                if fault := self.account.faults.take("Launch", wildcard=False):
                    after(1, lambda: self._delete(fault["code"], "Client error on launch"))
                    return
                with self.account.boot_slots:
                    power_on()
            sleep_until(self.times["asked"] + self.options.pending)
            self._advance("pending", "running")
        except Exception as error:
            log("launch failed:", self.id, error)
            self._delete("Server.InternalError", "Internal error on launch")

    def _stop(self):
        if self.options.machines:
            self.machine.stop(force=self.impaired)
        self.impaired, self.events = False, []
        if not self.options.machines:
            time.sleep(self.options.shutdown)
        self._advance("stopping", "stopped")

    def _delete(self, reason_code, reason):
        """Removes the machine, then releases its address and volumes."""
        model = self.model
        with self.account.lock:
            if self.state == "terminated" or self._is_being_deleted:
                return
            self._is_being_deleted = True
            self.state = "shutting-down"
        started = time.time()
        if self.options.machines:
            self.machine.delete()
        sleep_until(started + self.options.shutdown)
        with self.account.lock:
            own_volumes = [
                mapping.volume_id for _, mapping in model.get_block_device_mapping if mapping.delete_on_termination
            ]
            interfaces = list(model.nics.values())
            model.terminate()
            model.state_reason.code, model.state_reason.message = reason_code, reason_code + ": " + reason
            self.subnet.del_subnet_ip(self.ip)
            for interface in interfaces:
                if getattr(interface, "_outlives_instance", False):
                    model.detach_eni(interface)
                    hold_address(interface)
                else:
                    model.ec2_backend.enis.pop(interface.id, None)
            model._private_ips.clear()
            model._terminated_at = time.time()
            model.nics = {}
            self.times["terminated"] = time.time()
        for volume_id in own_volumes:
            self.account.host.disks.delete(volume_id)


def sleep_until(moment):
    time.sleep(max(0, moment - time.time()))
