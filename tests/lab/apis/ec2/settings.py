"""Paths and options of the EC2 API."""

import argparse
import os
import uuid

from machines.system import LAB_DIR

VENV = os.path.join(LAB_DIR, "venv")
STATE_DIR = os.path.join(LAB_DIR, "hypervisor")
STATE_FILE = os.path.join(STATE_DIR, "state.json")  # exists while the API is ready
DISKS_DIR = os.path.join(STATE_DIR, "ebs")
AMI = "ami-0000000000000c175"  # the lab's own image; any other known AMI boots the same


def parse_options(argv):
    parser = argparse.ArgumentParser(prog="hypervisor")
    add = parser.add_argument
    add("--port", type=int, default=4566)
    add("--image", default=os.environ.get("KIT_LAB_IMAGE", "kit-lab/node"))
    add("--share", help="directory that machines have read-only at /opt/lab")
    add("--no-machines", dest="machines", action="store_false", help="only the API, without containers")
    add("--docker-off", action="store_true", help="machines boot without dockerd; user-data starts it")
    add("--memory", help="memory limit of a machine, e.g. 512m")
    add("--nitro", action="store_true", help="volumes are /dev/nvme*n1 and by-id, as on Nitro")
    add("--parallel", type=int, default=4, help="machines booting at once")
    add("--pending", type=float, default=0.5, help="minimum seconds pending")
    add("--shutdown", type=float, default=0.5, help="minimum seconds shutting-down")
    add("--attach", type=float, default=0.2, help="seconds attaching or detaching")
    add("--volume-delay", type=float, default=0.2, help="seconds a volume is creating")
    add("--status-delay", type=float, default=1.0, help="seconds status checks are initializing")
    add("--consistency", type=float, default=0.0, help="seconds until Describe shows new resources")
    add("--forget", type=float, default=3600, help="seconds a terminated instance stays in Describe")
    add("--throttle", type=float, default=0.0, help="EC2's documented request limits times this (0: none)")
    add("--strict-auth", action="store_true", help="reject keys other than the lab's and those from IMDS")
    parser.set_defaults(run_id=uuid.uuid4().hex[:8])
    return parser.parse_args(argv)
