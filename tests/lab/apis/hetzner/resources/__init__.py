"""The resources of a project. Importing a module registers its calls; base.py has those that all kinds share."""

from . import firewalls, load_balancers, networks, placement_groups, primary_ips, servers, ssh_keys, volumes

__all__ = ["firewalls", "load_balancers", "networks", "placement_groups", "primary_ips", "servers", "ssh_keys", "volumes"]
