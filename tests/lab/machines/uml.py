"""Machines of user-mode Linux: the guest's kernel is a process of this host."""

import os
import socket
import struct
import subprocess
import time

from .system import log, sh
from .vms import IMAGES, VM_DIR, VirtualMachine


def disk_option(slot, disk):
    return "ubd%dd=%s,,%s" % (slot, disk.path, disk.serial)


class Uml(VirtualMachine):
    def _spawn(self, **options):
        spec = self.spec
        root = os.path.join(IMAGES, spec.image + ".uml")
        if not os.path.ismount(root + "/proc"):
            for path in ("/dev", "/proc", VM_DIR):
                os.makedirs(root + path, exist_ok=True)
                sh("mount", "--bind", path, root + path)
            os.makedirs(root + "/tmp", exist_ok=True)
            sh("mount", "-t", "tmpfs", "-o", "size=90%", "tmpfs", root + "/tmp")  # memory of the guests
        # To reboot, the kernel runs argv[0] again, while its TAP device is still open. So argv[0] is `false`, and
        # `_wait` restarts the machine.
        command = ["/usr/bin/false", "mem=" + self.memory, "root=/dev/ubda1", "ro", "lab.uuid=" + spec.firmware.uuid]
        command += ["uml_dir=" + self.directory, "umid=uml"]
        command += ["ubd0=%s/root,%s/%s.img" % (self.directory, IMAGES, spec.image)]
        command += ["con0=null,fd:1", "con=null", "ssl=null", "pty.legacy_count=0"]  # udev is slow with 512 terminals
        command += ["vec0:transport=tap,ifname=%s,mac=%s,depth=128,gro=1" % (self.tap, spec.mac)]
        command += [disk_option(slot, disk) for disk, slot in self.slots.items()]
        # The kernel and its processes take turns at each system call, which is four times faster on one core.
        cores = sorted(os.sched_getaffinity(0))
        core = cores[int(spec.ip.split(".")[-1]) % len(cores)]
        return subprocess.Popen(
            command,
            executable="/usr/bin/linux.uml",
            env={"HOME": "/", "TMPDIR": "/tmp", "LD_PRELOAD": "/xsave.so"},
            preexec_fn=lambda: (os.chroot(root), os.chdir("/"), os.sched_setaffinity(0, [core])),
            **options,
        )

    def _mconsole(self, command):
        """Sends a command to the management console of the kernel."""
        path = os.path.join(self.directory, "client")
        with socket.socket(socket.AF_UNIX, socket.SOCK_DGRAM) as client:
            client.bind(path)
            try:
                client.settimeout(20)
                data = command.encode()
                request = struct.pack("=III", 0xCAFEBABE, 2, len(data)) + data.ljust(512, b"\0")
                client.sendto(request, os.path.join(self.directory, "uml", "mconsole"))
                error, more, output = 0, 1, b""
                while more:
                    reply = client.recv(65536)
                    error, more, size = struct.unpack("=III", reply[:12])
                    output += reply[12 : 12 + size]
            finally:
                os.unlink(path)
        if error:
            raise RuntimeError("%s: %s" % (command, output.decode(errors="replace")))

    def _is_on(self):
        return self._should_run and self.process.poll() is None

    def _has_printed(self, text):
        """True if the console has this text since the start of the process."""
        with open(self.console_path, "rb") as console:
            console.seek(self.boot_offset)
            return text in console.read()

    def _asks_for_restart(self):
        # The exit status does not tell: the process can abort after this line.
        return self._has_printed(b"reboot: Restarting system")

    def _plug_slot(self, slot, disk):
        # Disks are added only once systemd runs. A machine that is off gets the disk when it starts.
        while self._is_on() and not self._has_printed(b"systemd[1]"):
            time.sleep(0.2)
        if self._is_on():
            self._mconsole("config " + disk_option(slot, disk))

    def _unplug_slot(self, slot, disk):
        for _ in range(60):
            try:
                return self._mconsole("remove ubd%d" % slot)
            except RuntimeError as error:  # still in use
                log("unplug:", self.name, disk.name, error)
                time.sleep(0.5)

    def grow(self, disk):
        pass  # The kernel sees it at the next start.
