"""Machines as containers of the lab's Docker Engine. Their disks are loop devices."""

import ctypes
import json
import os
import signal
import stat
import subprocess
import threading

from .interface import CONSOLE_BYTES, Host, Machine, Network, first_address
from .metadata import METADATA_IP, MetadataServer
from .system import LAB_DIR, LAB_HOME, in_background, in_netns, log, sh

ENGINE_FILE = os.path.join(LAB_DIR, "engine", "host")
PR_SET_PDEATHSIG = 1


def engine_address():
    """Returns DOCKER_HOST of the lab's engine."""
    with open(ENGINE_FILE) as file:
        return file.read().strip()


class Container(Machine):
    def __init__(self, host, name, owner):
        super().__init__(host, name, owner)
        self._metadata_server = None
        self._disks = set()
        self._saved_console = os.path.join(host.directory, "console", name + ".log")

    def _path(self, path):
        """Returns where this host sees a file of the running container."""
        return "/proc/%d/root%s" % (self.pid, path)

    def _ip(self, *arguments):
        sh("nsenter", "--net=/proc/%d/ns/net" % self.pid, "ip", *arguments)

    def _create(self):
        spec = self.spec
        command = ["docker", "run", "-d", "--name", self.name, "--hostname", spec.hostname]
        command += ["--label", self.host.label, "--label", "kit.lab.instance=" + self.name]
        command += ["--network", spec.network.name, "--ip", spec.ip]
        for variable in spec.environment.items():
            command += ["-e", "%s=%s" % variable]
        if spec.memory:
            command += ["--memory", spec.memory]
        if spec.share:
            command += ["-v", os.path.abspath(spec.share) + ":/opt/lab:ro"]
        sh(*command, *self.host.machine_flags, spec.image)
        self._connect()

    def _start(self):
        sh("docker", "start", self.name)
        self._connect()

    def _connect(self):
        """Adds the disks and starts the metadata service, after each start of the container."""
        self.pid = int(sh("docker", "inspect", "-f", "{{.State.Pid}}", self.name))
        self._ip("addr", "add", METADATA_IP + "/32", "dev", "lo")
        for attachment in self.owner.attachments():
            self.plug(attachment)
        handler = self.owner.metadata_handler()
        listening = threading.Event()

        def serve():
            server = self._metadata_server = in_netns(self.pid, lambda: MetadataServer(lambda _ip: handler))
            listening.set()
            server.run()

        in_background(serve)
        listening.wait(10)

    def _shut_down(self):
        sh("docker", "stop", "-t", "30", self.name, check=False)

    def _power_off(self):
        sh("docker", "kill", self.name, check=False)

    def release(self):
        if self._metadata_server:
            self._metadata_server.shutdown()
            self._metadata_server = None
        super().release()
        disks, self._disks = self._disks, set()
        for disk in disks:
            disk.close()

    def _remove(self):
        sh("docker", "cp", self.name + ":/var/log/cloud-init-output.log", self._saved_console, check=False)
        self.release()
        sh("docker", "rm", "-fv", self.name, check=False)

    def _on_die(self, status):
        if self._should_run:
            self._should_run = False
            log("died:", self.name, "exit code", status)
            in_background(self.owner.on_exit, status)

    def console(self):
        try:
            output = read_bytes(self._path("/var/log/cloud-init-output.log"))
            # A container has no console, so the first write creates a file.
            if os.path.isfile(self._path("/dev/console")):
                output += read_bytes(self._path("/dev/console"))
            return output[-CONSOLE_BYTES:]
        except OSError:
            return read_bytes(self._saved_console) if os.path.exists(self._saved_console) else b""

    def plug(self, attachment):
        with self.lock:
            self._disks.add(attachment.disk)
            device = os.stat(attachment.disk.open()).st_rdev
            for path in map(self._path, attachment.paths):
                os.makedirs(os.path.dirname(path), exist_ok=True)
                if os.path.lexists(path):
                    os.unlink(path)
                os.mknod(path, stat.S_IFBLK | 0o660, device)

    def unplug(self, attachment, force):
        with self.lock:
            if force and self.has_mounted(attachment.disk):
                # A system whose disk disappears hangs.
                sh("docker", "pause", self.name, check=False)
                self.frozen = True
                sh("sync")
            for path in attachment.paths if self.pid else ():
                try:
                    os.unlink(self._path(path))
                except OSError:
                    pass
            self._disks.discard(attachment.disk)
            attachment.disk.close()

    def has_mounted(self, disk):
        if not (self.pid and disk.loop):
            return False
        device = os.stat(disk.loop).st_rdev
        numbers = " %d:%d " % (os.major(device), os.minor(device))
        try:
            with open("/proc/%d/mountinfo" % self.pid) as mounts:
                return any(numbers in line for line in mounts)
        except OSError:
            return False

    def grow(self, disk):
        sh("losetup", "-c", disk.loop)

    def kill(self):
        sh("docker", "kill", self.name)

    def pause(self):
        sh("docker", "pause", self.name)

    def resume(self):
        sh("docker", "unpause", self.name)

    def _set_link(self, state):
        self._ip("link", "set", "eth0", state)


class ContainerHost(Host):
    """Saves the console output of deleted machines in the existing directory `console` of its directory."""

    is_virtual = False

    def __init__(self, directory, disks, run_id):
        """`run_id` labels all resources. With that of a process that was killed, `close` removes what it left."""
        super().__init__(directory, disks)
        self.run_id, self.label = run_id, "kit.lab.run=" + run_id
        self.machine_flags = []
        self._events = None

    def open(self, serve_api):
        super().open(serve_api)
        sh(os.path.join(LAB_HOME, "machines", "image"), "build")
        os.environ["DOCKER_HOST"] = engine_address()
        script = '. "$1/lib/lab.sh"; machine_flags; printf "%s\\n" "${MACHINE_FLAGS[@]}"'
        self.machine_flags = sh("bash", "-c", script, "-", LAB_HOME).splitlines()
        in_background(self._watch)

    def _watch(self):
        """Notices containers that end."""
        self._events = subprocess.Popen(
            ["docker", "events", "--filter", "event=die", "--filter", "label=" + self.label, "--format", "{{json .}}"],
            stdout=subprocess.PIPE,
            text=True,
            preexec_fn=lambda: ctypes.CDLL(None).prctl(PR_SET_PDEATHSIG, signal.SIGKILL),
        )
        for line in self._events.stdout:
            attributes = json.loads(line)["Actor"]["Attributes"]
            container = self._machines.get(attributes.get("kit.lab.instance"))
            if container:
                container._on_die(int(attributes.get("exitCode", -1)))

    def _new_machine(self, name, owner):
        return Container(self, name, owner)

    def _create_network(self, cidr, name):
        network = Network("kit-lab-%s-%s" % (self.run_id, name), first_address(cidr))
        addresses = ["--subnet", str(cidr), "--gateway", network.gateway]
        labels = ["--label", "kit.lab=net", "--label", self.label]
        sh("docker", "network", "create", "--internal", *addresses, *labels, network.name)
        self._serve_api(network.gateway)
        return network

    def close(self):
        if self._events:
            self._events.kill()
        containers = sh("docker", "ps", "-aq", "--filter", "label=" + self.label, check=False).split()
        if containers:
            sh("docker", "rm", "-fv", *containers, check=False)
        networks = sh("docker", "network", "ls", "-q", "--filter", "label=" + self.label, check=False).split()
        if networks:
            sh("docker", "network", "rm", *networks, check=False)
        self.disks.sweep()
        self.disks.delete_all()


def read_bytes(path):
    with open(path, "rb") as file:
        return file.read()
