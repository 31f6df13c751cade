"""Disks and their snapshots, as sparse files."""

import os
import shutil
import time

from .system import sh


class Disk:
    """A sparse file, and the loop device that it is on while a container uses it."""

    def __init__(self, name, path, serial):
        self.name, self.path, self.serial = name, path, serial
        self.loop = None

    def open(self):
        """Returns the disk's loop device."""
        if not self.loop:
            self.loop = sh("losetup", "-f", "--show", self.path)
        return self.loop

    def close(self):
        """Releases the loop device and waits until the kernel has removed it."""
        if self.loop:
            sh("losetup", "-d", self.loop, check=False)
            sysfs = "/sys/block/%s/loop" % os.path.basename(self.loop)
            for _ in range(600):
                if not os.path.exists(sysfs):
                    break
                time.sleep(0.05)
            self.loop = None

    def resize(self, gib):
        """A running machine sees the new size only after `Machine.grow`."""
        os.truncate(self.path, gib << 30)


class Disks:
    """All disks and snapshots of a host. Each is the file NAME.img in one directory."""

    def __init__(self, directory):
        self.directory = directory
        self._disks = {}

    def _path(self, name):
        return os.path.join(self.directory, name + ".img")

    def get(self, name):
        """Returns the disk, or None."""
        return self._disks.get(name)

    def create(self, name, gib, serial, snapshot=None):
        """Creates a disk. Without a snapshot it keeps an existing file, which a drill may have prepared."""
        disk = Disk(name, self._path(name), serial)
        if snapshot:
            sh("cp", "--sparse=always", self._path(snapshot), disk.path)
            disk.resize(gib)
        elif not os.path.exists(disk.path):
            with open(disk.path, "wb") as file:
                file.truncate(gib << 30)
        self._disks[name] = disk
        return disk

    def snapshot(self, disk, name):
        """Copies a disk. Pause its machine first, to get the data of one moment."""
        sh("sync")
        sh("cp", "--sparse=always", disk.path, self._path(name))

    def delete(self, name):
        """Deletes the disk, if it exists."""
        disk = self._disks.pop(name, None)
        if disk:
            disk.close()
            if os.path.exists(disk.path):
                os.unlink(disk.path)

    def delete_all(self):
        for name in list(self._disks):
            self.delete(name)

    def sweep(self):
        """Removes the directory and the loop devices of its files, also those of a process that was killed."""
        for line in sh("losetup", "-nO", "NAME,BACK-FILE", check=False).splitlines():
            loop, _, path = line.strip().partition(" ")
            if path.strip().startswith(self.directory + "/"):
                sh("losetup", "-d", loop, check=False)
        shutil.rmtree(self.directory, ignore_errors=True)
