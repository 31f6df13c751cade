"""Virtual machines: each is a process with a TAP device on one bridge.

The host changes its network and its mounts and does not undo that, so it must run in namespaces of its own.
"""

import os
import signal
import subprocess
import threading
from abc import abstractmethod

from .dhcp import serve_dhcp
from .interface import CONSOLE_BYTES, Host, Machine, Network, first_address
from .metadata import METADATA_IP, MetadataServer
from .system import in_background, log, sh

VM_DIR = os.environ.get("KIT_VM_DIR", "/var/tmp/kit-vm")
IMAGES = os.path.join(VM_DIR, "images")
BRIDGE = "kit0"
MAX_DISKS = 6  # of one machine, without its root disk


class VirtualMachine(Machine):
    def __init__(self, host, name, owner):
        super().__init__(host, name, owner)
        self.directory = os.path.join(host.directory, "vm", name)
        self.console_path = os.path.join(self.directory, "console")
        self.boot_offset = 0  # where the current boot begins in the console output
        self.tap = "t" + name[-8:]
        self.process = None
        self.slots = {}  # the number of each disk, from 1
        self.metadata_handler = None
        self._ended = threading.Event()  # the process has ended and left nothing behind

    @abstractmethod
    def _spawn(self, **options):
        """Starts the machine's process with these options of `Popen`, and returns it."""

    @abstractmethod
    def _plug_slot(self, slot, disk):
        """Adds a disk to the running process."""

    @abstractmethod
    def _unplug_slot(self, slot, disk):
        """Removes a disk from the running process."""

    def _asks_for_restart(self):
        """True if the process has ended because the guest reboots."""
        return False

    @property
    def memory(self):
        return self.spec.memory or "1536M"

    def _ssh(self, command):
        """Returns the output of a command in the machine; nothing if it fails."""
        ssh = ["timeout", "10", "ssh", "-i", os.path.join(IMAGES, "key")]
        for option in "StrictHostKeyChecking=no", "UserKnownHostsFile=/dev/null", "ConnectTimeout=3", "LogLevel=ERROR":
            ssh += ["-o", option]
        try:
            return sh(*ssh, "root@" + self.spec.ip, command)
        except RuntimeError:
            return ""

    def _create(self):
        sh("ip", "addr", "add", first_address(self.spec.subnet) + "/32", "dev", BRIDGE, check=False)
        os.makedirs(self.directory)
        self.metadata_handler = self.owner.metadata_handler()
        self._start()

    def _start(self):
        sh("ip", "tuntap", "add", self.tap, "mode", "tap")
        sh("ip", "link", "set", self.tap, "master", BRIDGE, "up")
        self.slots = {attachment.disk: slot for slot, attachment in enumerate(self.owner.attachments(), 1)}
        self._ended = threading.Event()
        with open(self.console_path, "ab") as console:
            self.boot_offset = console.tell()
            self.process = self._spawn(stdin=subprocess.DEVNULL, stdout=console, stderr=console, start_new_session=True)
        in_background(self._wait, self.process, self._ended)
        self.pid = self.process.pid

    def _wait(self, process, ended):
        status = process.wait()
        try:  # end and reap the other processes of the machine
            os.killpg(process.pid, signal.SIGKILL)
            while True:
                os.waitpid(-process.pid, 0)
        except OSError:
            pass
        sh("ip", "link", "del", self.tap, check=False)
        ended.set()
        with self.lock:
            if not self._should_run or process is not self.process:
                return
            if self._asks_for_restart():
                log("rebooted:", self.name)
                self._start()
                self.owner.on_start()
                return
            self._should_run = False
        log("died:", self.name, "exit status", status)
        if status:  # the console is deleted with the machine
            log("its console ends with:\n" + self.console()[-2000:].decode(errors="replace"))
        self.owner.on_exit(status)

    def _shut_down(self):
        self._ssh("systemctl poweroff")
        self._ended.wait(60)
        self._power_off()

    def _power_off(self):
        """What the guest has not written to its disks is lost."""
        if self.process:
            self.process.kill()
            self._ended.wait()

    def _remove(self):
        self.release()
        for path in os.path.join(self.directory, "root"), self.console_path:
            if os.path.exists(path):
                os.unlink(path)

    def console(self):
        try:
            with open(self.console_path, "rb") as console:
                return console.read()[-CONSOLE_BYTES:]
        except OSError:
            return b""

    def plug(self, attachment):
        with self.lock:
            slot = next(slot for slot in range(1, MAX_DISKS + 1) if slot not in self.slots.values())
            self.slots[attachment.disk] = slot
            self._plug_slot(slot, attachment.disk)

    def unplug(self, attachment, force):
        with self.lock:
            slot = self.slots.pop(attachment.disk, None)
            if self.pid and slot:
                self._unplug_slot(slot, attachment.disk)

    def has_mounted(self, disk):
        lines = self._ssh("lsblk -rno SERIAL,MOUNTPOINTS").splitlines() if self.pid else []
        return any(line.startswith(disk.serial + " /") for line in lines)

    def kill(self):
        self._power_off()

    def pause(self):
        os.killpg(self.process.pid, signal.SIGSTOP)

    def resume(self):
        os.killpg(self.process.pid, signal.SIGCONT)

    def _set_link(self, state):
        sh("ip", "link", "set", self.tap, state)


class VmHost(Host):
    is_virtual = True

    def __init__(self, directory, disks, machine_class):
        """`machine_class` is `Uml`, `Qemu` or `Kvm`."""
        super().__init__(directory, disks)
        self._machine_class = machine_class

    def images(self):
        """Returns the names of the disk images that `vm-image` has built, such as trixie."""
        return sorted(name.removesuffix(".img") for name in os.listdir(IMAGES) if name.endswith(".img"))

    def public_key(self):
        """Returns the SSH key with which the lab logs in."""
        with open(os.path.join(IMAGES, "key.pub")) as file:
            return file.read()

    def open(self, serve_api):
        super().open(serve_api)
        sh("ip", "link", "set", "lo", "up")
        # Without a fixed MAC address the bridge takes that of a port, and machines lose their router for 30 s when
        # that port goes.
        sh("ip", "link", "add", BRIDGE, "address", "02:00:00:00:00:01", "type", "bridge")
        sh("ip", "link", "set", BRIDGE, "up")
        sh("ip", "addr", "add", METADATA_IP + "/32", "dev", BRIDGE)
        serve_api(METADATA_IP)
        in_background(MetadataServer(self._metadata_handler).run)
        in_background(serve_dhcp, BRIDGE, self._spec_with_mac)

    def _newest_first(self):
        """Returns the created machines. A new one may have the address of a deleted one."""
        return [machine for machine in reversed(list(self._machines.values())) if machine.spec]

    def _metadata_handler(self, ip):
        return next(machine.metadata_handler for machine in self._newest_first() if machine.spec.ip == ip)

    def _spec_with_mac(self, mac):
        return next((machine.spec for machine in self._newest_first() if machine.spec.mac.lower() == mac), None)

    def _new_machine(self, name, owner):
        return self._machine_class(self, name, owner)

    def _create_network(self, cidr, name):
        """Makes the bridge the router of the network."""
        network = Network(BRIDGE, first_address(cidr))
        if network not in self._networks.values():
            sh("ip", "addr", "add", "%s/%d" % (network.gateway, cidr.prefixlen), "dev", BRIDGE)
            self._serve_api(network.gateway)
        return network

    def close(self):
        # Without the machines' locks, which a shutdown holds for a minute.
        for machine in list(self._machines.values()):
            machine._should_run = False
            machine._power_off()
            machine._remove()
        self.disks.delete_all()
