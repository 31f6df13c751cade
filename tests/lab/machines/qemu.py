"""Machines of QEMU. Their disks are NVMe devices."""

import json
import os
import socket
import subprocess
import time

from .system import sh
from .vms import IMAGES, MAX_DISKS, VirtualMachine


def block_device(disk):
    file = {"driver": "file", "filename": disk.path}
    return {"node-name": disk.name, "driver": "raw", "discard": "unmap", "file": file}


def nvme_device(slot, disk):
    return {"driver": "nvme", "id": disk.serial, "serial": disk.serial, "drive": disk.name, "bus": "port%d" % slot}


class Qemu(VirtualMachine):
    """Emulated hardware. The name and the serial number of a disk must begin with a letter."""

    ACCELERATOR, CPU = "tcg", "max"

    def _spawn(self, **options):
        root, image = os.path.join(self.directory, "root"), os.path.join(IMAGES, self.spec.image)
        if not os.path.exists(root):
            sh("qemu-img", "create", "-q", "-f", "qcow2", "-F", "raw", "-b", image + ".img", root, "8G")
        vendor, product, uuid = self.spec.firmware.vendor, self.spec.firmware.product, self.spec.firmware.uuid
        command = ["qemu-system-x86_64", "-machine", "q35,accel=" + self.ACCELERATOR, "-cpu", self.CPU]
        command += ["-m", self.memory, "-nodefaults", "-no-user-config", "-display", "none", "-serial", "stdio"]
        command += ["-qmp", "unix:%s/qmp,server=on,wait=off" % self.directory]
        command += ["-kernel", image + ".vmlinuz", "-initrd", image + ".initrd"]
        command += ["-append", "root=LABEL=root ro console=ttyS0 panic=-1"]
        command += ["-smbios", "type=0,vendor=%s,version=1.0" % vendor]
        command += ["-smbios", "type=1,manufacturer=%s,product=%s,uuid=%s,serial=%s" % (vendor, product, uuid, uuid)]
        command += ["-drive", "if=none,id=root,format=qcow2,discard=unmap,file=" + root]
        command += ["-device", "nvme,serial=root,drive=root"]
        command += ["-netdev", "tap,id=net,script=no,downscript=no,ifname=" + self.tap]
        command += ["-device", "virtio-net-pci,netdev=net,mac=" + self.spec.mac, "-device", "virtio-rng-pci"]
        for slot in range(1, MAX_DISKS + 1):
            command += ["-device", "pcie-root-port,id=port%d,chassis=%d,slot=%d" % (slot, slot, slot)]
        for disk, slot in self.slots.items():
            command += ["-blockdev", json.dumps(block_device(disk)), "-device", json.dumps(nvme_device(slot, disk))]
        return subprocess.Popen(command, **options)

    def _qmp(self, command, arguments):
        with socket.socket(socket.AF_UNIX) as client:
            client.settimeout(20)
            client.connect(os.path.join(self.directory, "qmp"))
            stream = client.makefile("rw")
            stream.readline()  # greeting
            for request in ({"execute": "qmp_capabilities"}, {"execute": command, "arguments": arguments}):
                stream.write(json.dumps(request) + "\n")
                stream.flush()
                reply = {}
                while "return" not in reply and "error" not in reply:  # events come in between
                    reply = json.loads(stream.readline())
        if "error" in reply:
            raise RuntimeError("%s: %s" % (command, reply["error"]))

    def _plug_slot(self, slot, disk):
        self._qmp("blockdev-add", block_device(disk))
        self._qmp("device_add", nvme_device(slot, disk))

    def _unplug_slot(self, slot, disk):
        self._qmp("device_del", {"id": disk.serial})
        for _ in range(60):
            try:
                return self._qmp("blockdev-del", {"node-name": disk.name})
            except RuntimeError:  # the guest has not released the device yet
                time.sleep(0.5)

    def grow(self, disk):
        self._qmp("block_resize", {"node-name": disk.name, "size": os.path.getsize(disk.path)})


class Kvm(Qemu):
    """Virtual hardware. Needs /dev/kvm."""

    ACCELERATOR, CPU = "kvm", "host"
