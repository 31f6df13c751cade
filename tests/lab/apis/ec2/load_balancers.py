"""Gives the targets of load balancers real health checks, and the states `initial` and `draining`.

Source: RegisterTargets and DeregisterTargets in aws-sdk-elasticloadbalancingv2 1.134, December 2026.
"""

import http.client
import socket
import time

from moto.elbv2.models import ELBv2Backend, FakeHealthStatus, FakeTargetGroup


def patch_target_health(account):
    def describe_target_health(backend, arn, _targets):
        group = backend.describe_target_groups(None, [arn], None)[0]
        targets = [target for target in list(group.targets.values()) if target.get("until", float("inf")) > time.time()]
        return [
            FakeHealthStatus(
                target["Id"], target["Port"], group.health_check_port, target_state(account, group, target)
            )
            for target in targets
        ]

    FakeTargetGroup.deregister = deregister
    ELBv2Backend.describe_target_health = describe_target_health


def deregister(group, targets):
    """An unknown target is no error."""
    until = time.time() + int(group.attributes["deregistration_delay.timeout_seconds"])
    for target in targets:
        group.targets.get(target["Id"], {}).setdefault("until", until)


def target_state(account, group, target):
    instance = account.instances[target["Id"]]
    if "until" in target:
        return "draining"
    if instance.state != "running":
        return "unused"
    if time.time() - target.setdefault("since", time.time()) < account.options.status_delay:
        return "initial"
    return "healthy" if not account.options.machines or passes_health_check(group, instance.ip) else "unhealthy"


def passes_health_check(group, ip):
    try:
        with socket.create_connection((ip, int(group.port)), timeout=0.5) as connection:
            if group.health_check_protocol == "TCP":
                return True
            connection.sendall(b"GET %s HTTP/1.0\r\n\r\n" % group.health_check_path.encode())
            response = http.client.HTTPResponse(connection)
            response.begin()
            return response.status < 400
    except (OSError, http.client.HTTPException):
        return False
