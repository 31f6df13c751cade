"""Volumes and snapshots."""

import re
import time

from machines.system import in_background

from ..protocol import ApiError, timestamp, xml_response

# Source: CreateVolume in aws-sdk-ec2 1.274, December 2026.
LIMITS = {
    "gp2": {"Size": (1, 16384)},
    "gp3": {"Size": (1, 65536), "Iops": (3000, 80000), "Throughput": (125, 2000)},
    "io2": {"Size": (4, 65536), "Iops": (100, 256000)},
}


def check_limits(volume_type, params):
    limits = LIMITS.get(volume_type)
    for name in params.keys() & {"Size", "Iops", "Throughput"} if limits else ():
        if name not in limits:
            raise ApiError("InvalidParameterCombination", "%s is not supported for %s volumes" % (name, volume_type))
        low, high = limits[name]
        if not low <= int(params[name]) <= high:
            raise ApiError(
                "InvalidParameterValue", "%s of a %s volume must be from %d to %d" % (name, volume_type, low, high)
            )


def requested_volume(request):
    return request.backend.volumes.get(request.params.get("VolumeId"))


def running_machine(account, volume):
    """Returns the machine to which a volume is attached, if that is on."""
    instance = account.instances.get(volume.attachment.instance.id) if volume.attachment else None
    return instance.machine if instance and instance.machine.pid else None


def create_volume(account, request):
    params, backend = request.params, request.backend
    zone = params.get("AvailabilityZone")
    if zone and zone not in {known.name for known in backend.describe_availability_zones()}:
        raise ApiError("InvalidZone.NotFound", "The zone '%s' does not exist." % zone)
    check_limits(params.get("VolumeType", "gp2"), params)
    snapshot_id = params.get("SnapshotId")
    if snapshot_id and snapshot_id not in backend.snapshots:
        raise ApiError("InvalidSnapshot.NotFound", "The snapshot '%s' does not exist." % snapshot_id)
    response = account.once(request, account.forward)
    if snapshot_id and account.options.machines and response.ok:
        account.disk(backend.volumes[response.text_of("volumeId")], snapshot_id)
    return response


def create_snapshot(account, request):
    volume = requested_volume(request)
    response = account.forward(request)
    if volume and account.options.machines and response.ok:
        machine = running_machine(account, volume)
        must_pause = machine and not machine.frozen
        if must_pause:
            machine.pause()
        try:
            account.host.disks.snapshot(account.disk(volume), response.text_of("snapshotId"))
        finally:
            if must_pause:
                machine.resume()
    return response


def check_attachable(volume, instance, device):
    if instance.state not in ("running", "stopped"):
        raise ApiError("IncorrectState", "Instance '%s' is not 'running'." % instance.id)
    if volume.status == "creating":
        raise ApiError("IncorrectState", "%s is not 'available'." % volume.id)
    if volume.attachment:
        raise ApiError("VolumeInUse", "%s is already attached to an instance" % volume.id)
    if volume.availability_zone != instance.model.availability_zone:
        raise ApiError(
            "InvalidVolume.ZoneMismatch",
            "The volume '%s' is not in the same availability zone as instance '%s'" % (volume.id, instance.id),
        )
    if not re.fullmatch(r"/dev/(sd|xvd)[a-z]{1,2}\d*", device):
        raise ApiError(
            "InvalidParameterValue",
            "Value (%s) for parameter device is invalid. %s is not a valid EBS device name." % (device, device),
        )
    if device in dict(instance.model.get_block_device_mapping):
        raise ApiError(
            "InvalidParameterValue",
            "Invalid value '%s' for unixDevice. Attachment point %s is already in use" % (device, device),
        )


def attach_volume(account, request):
    volume, instance = requested_volume(request), account.instances.get(request.params.get("InstanceId"))
    device = request.params.get("Device", "")
    if not volume or not instance or request.is_dry_run:
        return account.forward(request)
    check_attachable(volume, instance, device)
    response = account.forward(request)
    if response.ok:
        volume.attachment.status = "attaching"
        in_background(finish_attaching, account, instance, volume, volume.attachment)
    return response


def finish_attaching(account, instance, volume, attachment):
    try:
        if account.options.machines and instance.machine.pid:
            instance.machine.plug(instance.attachment(account.disk(volume), attachment.device))
        time.sleep(account.options.attach)
    finally:
        if attachment.status == "attaching":
            attachment.status = "attached"
        instance.times["attached " + volume.id] = time.time()


def detach_volume(account, request):
    volume, params = requested_volume(request), request.params
    if not volume or request.is_dry_run:
        return account.forward(request)
    attachment = volume.attachment
    if not attachment:
        raise ApiError("IncorrectState", "Volume '%s' is in the 'available' state." % volume.id)
    instance_id, device = attachment.instance.id, attachment.device
    if params.get("InstanceId", instance_id) != instance_id or params.get("Device", device) != device:
        raise ApiError("InvalidAttachment.NotFound", "The volume is not attached to that instance and device")
    instance = account.instances.get(instance_id)
    if instance and device == instance.model.root_device_name and instance.state == "running":
        raise ApiError(
            "OperationNotPermitted", "Unable to detach root volume '%s' from instance '%s'" % (volume.id, instance_id)
        )
    force = params.get("Force") == "true"
    if attachment.status != "detaching" or force:
        attachment.status = "detaching"
        in_background(finish_detaching, account, instance, volume, attachment, force)
    content = "<volumeId>%s</volumeId><instanceId>%s</instanceId><device>%s</device>" % (volume.id, instance_id, device)
    content += "<status>detaching</status><attachTime>%s</attachTime>" % timestamp(attachment.attach_time.timestamp())
    return xml_response(request.action, content)


def finish_detaching(account, instance, volume, attachment, force):
    disk = account.host.disks.get(volume.id)
    if disk:
        # Without Force, EC2 waits for the unmount.
        while not force and instance.machine.has_mounted(disk):
            time.sleep(0.2)
        instance.machine.unplug(instance.attachment(disk, attachment.device), force)
    time.sleep(account.options.attach)
    with account.lock:
        if volume.attachment is attachment:
            volume.ec2_backend.detach_volume(volume.id, instance.id, attachment.device)


def modify_volume(account, request):
    volume, params = requested_volume(request), request.params
    if volume and int(params.get("Size", volume.size)) < volume.size:
        raise ApiError("InvalidParameterValue", "New size cannot be smaller than existing size")
    check_limits(params.get("VolumeType", volume and volume.volume_type), params)
    if volume and volume.modifications:  # it takes minutes to hours
        raise ApiError(
            "IncorrectModificationState", "Volume %s is in OPTIMIZING state, cannot currently modify." % volume.id
        )
    response = account.forward(request)
    if response.ok and account.options.machines:
        disk = account.disk(volume)
        disk.resize(volume.size)
        if machine := running_machine(account, volume):
            machine.grow(disk)
    return response


def delete_volume(account, request):
    response = account.forward(request)
    if response.ok:
        account.host.disks.delete(request.params.get("VolumeId"))
    return response
