"""The interface between a cloud API and its machines. Containers and virtual machines implement it."""

import ipaddress
import threading
from abc import ABC, abstractmethod
from dataclasses import dataclass, field

from .disks import Disk

CONSOLE_BYTES = 65536


@dataclass
class Network:
    name: str
    gateway: str  # the first address, at which machines reach the API


@dataclass
class Firmware:
    """What a virtual machine reads from DMI. cloud-init recognizes its cloud by it."""

    vendor: str
    product: str
    uuid: str


@dataclass
class Spec:
    """The properties of a new machine."""

    image: str  # a Docker image, or one of `VmHost.images()`
    hostname: str
    network: Network
    subnet: ipaddress.IPv4Network
    ip: str
    mac: str
    memory: str | None = None  # such as 512m
    # Only for containers:
    environment: dict[str, str] = field(default_factory=dict)  # of the init process
    share: str | None = None  # a directory that the machine has read-only at /opt/lab
    # Only for virtual machines:
    domain: str = "internal"
    firmware: Firmware | None = None  # required


@dataclass
class Attachment:
    """A disk in a machine. A container has it at `paths`; a virtual machine names it itself, from its serial number."""

    disk: Disk
    paths: list[str]


class Owner(ABC):
    """The API's side of one machine. The machine calls these methods from any thread."""

    @abstractmethod
    def attachments(self):
        """Returns the `Attachment`s with which the machine starts, without its root disk."""

    @abstractmethod
    def metadata_handler(self):
        """Returns a subclass of `BaseHTTPRequestHandler` that answers the machine at http://169.254.169.254."""

    @abstractmethod
    def on_start(self):
        """The machine has started to boot."""

    @abstractmethod
    def on_exit(self, status):
        """The machine has ended by itself or by `kill`; the status 0 is a shutdown. Call `release` or `delete`."""


class Machine(ABC):
    """One machine. It uses no resources until `create`."""

    def __init__(self, host, name, owner):
        self.host, self.name, self.owner = host, name, owner
        self.spec = None
        self.pid = 0  # 0 while the machine is off
        self.frozen = False
        self.disconnected = False
        self.lock = threading.RLock()  # held while the machine starts, stops or changes its disks
        self._should_run = False  # if so, its end is reported to the owner

    # Life cycle

    def create(self, spec):
        """Creates the machine and starts it."""
        with self.lock:
            self.spec = spec
            self._should_run = True
            self._create()
            self.owner.on_start()

    def start(self):
        with self.lock:
            self._should_run = True
            self._start()
            self.owner.on_start()

    def stop(self, force=False):
        """Shuts the machine down. With `force`, cuts its power."""
        self._should_run = False
        with self.lock:
            if force:
                self._power_off()
            else:
                self._shut_down()
            self.release()

    def reboot(self):
        with self.lock:
            self.stop()
            self.start()

    def release(self):
        """Frees the disks and the metadata service of a machine that has ended. It can start again."""
        self.pid = 0
        self.frozen = False

    def delete(self):
        """Cuts the power and removes the machine with its root disk. Other disks remain."""
        self._should_run = False
        with self.lock:
            self._power_off()
            self._remove()

    @abstractmethod
    def console(self):
        """Returns the last `CONSOLE_BYTES` of the machine's output."""

    # Disks

    @abstractmethod
    def plug(self, attachment):
        """Adds a disk to the running machine."""

    @abstractmethod
    def unplug(self, attachment, force):
        """Removes a disk. With `force`, a machine that has it mounted may hang."""

    @abstractmethod
    def has_mounted(self, disk):
        """Returns whether a file system of the disk is mounted."""

    @abstractmethod
    def grow(self, disk):
        """Shows the new size of a disk to the running machine."""

    # Faults

    @abstractmethod
    def kill(self):
        """Cuts the power, as a failure would: the owner gets `on_exit`."""

    @abstractmethod
    def pause(self):
        """Stops all processes for a moment. Unlike `set_frozen`, this is no fault."""

    @abstractmethod
    def resume(self):
        """Ends a `pause`."""

    def set_frozen(self, frozen):
        if frozen:
            self.pause()
        else:
            self.resume()
        self.frozen = frozen

    def set_disconnected(self, disconnected):
        self._set_link("down" if disconnected else "up")
        self.disconnected = disconnected

    # For implementations

    @abstractmethod
    def _create(self):
        """Creates the machine from `spec`, and starts it."""

    @abstractmethod
    def _start(self):
        """Starts the machine with the owner's disks, and sets `pid`."""

    @abstractmethod
    def _shut_down(self):
        """Asks the machine to shut down, and cuts its power if that takes too long."""

    @abstractmethod
    def _power_off(self):
        """Cuts the power. The machine may be off, or may not have been created."""

    @abstractmethod
    def _remove(self):
        """Calls `release`, and removes the machine's files."""

    @abstractmethod
    def _set_link(self, state):
        """Sets the network interface "up" or "down"."""


class Host(ABC):
    """Runs the machines, networks and disks of one API."""

    is_virtual: bool  # whether machines have their own kernel, and a real cloud-init

    def __init__(self, directory, disks):
        self.directory, self.disks = directory, disks
        self._machines = {}  # by name
        self._networks = {}  # by CIDR
        self._network_lock = threading.Lock()
        self._serve_api = None

    def open(self, serve_api):
        """Prepares to run machines. Calls `serve_api(ip)` once for each address at which machines reach the API."""
        self._serve_api = serve_api

    def network(self, cidr, name):
        """Returns the `Network` with these addresses, and creates it if necessary. It remains until `close`."""
        with self._network_lock:
            if cidr not in self._networks:
                self._networks[cidr] = self._create_network(ipaddress.ip_network(cidr), name)
            return self._networks[cidr]

    def machine(self, name, owner):
        """Returns a new `Machine`. The name must be unique, also in its last eight characters."""
        self._machines[name] = self._new_machine(name, owner)
        return self._machines[name]

    @abstractmethod
    def close(self):
        """Removes all machines, networks and disks."""

    @abstractmethod
    def _create_network(self, cidr, name):
        """Returns a new `Network`, at whose gateway the API listens."""

    @abstractmethod
    def _new_machine(self, name, owner):
        """Returns a `Machine` of this host's kind."""


def first_address(cidr):
    return str(cidr.network_address + 1)
