"""Machines, disks and networks for the lab's cloud APIs. This package knows no cloud.

An API creates one `Host`, and one `Machine` for each of its servers. It implements `Owner`, through which a machine
asks for its disks and its metadata service, and reports that it has ended.

    host = ContainerHost(directory, Disks(disk_directory), run_id)
    host.open(serve_api)
    network = host.network("10.0.0.0/16", "demo")
    machine = host.machine("server-1", owner)
    machine.create(Spec(image="kit-lab/node", hostname="one", network=network, subnet=subnet, ip="10.0.0.5", mac=mac))
    machine.plug(Attachment(host.disks.create("volume-1", 10, serial="1"), ["/dev/sdb"]))
    machine.delete()
    host.close()

    interface.py           Host, Machine, Owner and Spec: read this first
    disks.py               disks as sparse files
    containers.py          machines as containers of the lab's Docker Engine
    vms.py                 virtual machines; uml.py and qemu.py run them, and dhcp.py gives them their addresses
    metadata.py            the HTTP server of the metadata service
    operator_computer.py   a computer outside the cloud, which reaches only public addresses
    system.py              paths, commands and namespaces

Calls block until they are done, which can take a minute. The API keeps states such as "starting", and their delays.
"""
