"""The lab's AMIs."""

import copy
import hashlib

from .protocol import ec2_backend
from .settings import AMI

DEBIAN_ACCOUNT = "136693071363"
DEBIAN_RELEASES = {"bookworm": "12", "trixie": "13"}
# Only for checks of plans: its machines have the architecture of the lab.
ARM64_AMI = "ami-00000000000000a64"


def ami_of(vm_image):
    return "ami-" + hashlib.sha256(vm_image.encode()).hexdigest()[:17]


def register_images(account):
    """Adds an AMI for each disk image of virtual machines, and the default one."""
    amis = ec2_backend("us-east-1").amis
    template = next(iter(amis.values()))

    def register(ami_id, release):
        ami = amis[ami_id] = copy.copy(template)
        # The examples search for an image with this name and owner.
        ami.id, ami.name, ami.owner_id = ami_id, "debian-%s-amd64-lab" % release, DEBIAN_ACCOUNT
        ami.architecture, ami.platform = "x86_64", None
        ami.root_device_name = "/dev/sda1"  # where moto puts the root volume

    for image in account.host.images() if account.host.is_virtual else ():
        register(ami_of(image), DEBIAN_RELEASES.get(image, image))
    register(AMI, "13")
    register(ARM64_AMI, "13")
    amis[ARM64_AMI].name, amis[ARM64_AMI].architecture = "debian-13-arm64-lab", "arm64"


def machine_image(account, ami_id):
    """Returns the image from which the machine of an AMI boots."""
    if not account.host.is_virtual:
        return account.options.image
    return next((image for image in account.host.images() if ami_of(image) == ami_id), "trixie")
