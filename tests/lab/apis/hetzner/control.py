"""The commands of `hetzner ctl`."""

import json

from .catalog import EVERYWHERE
from .protocol import ROUTES, ApiError, encode
from .resources.base import KINDS

MACHINE_FAULTS = {
    "kill": lambda machine: machine.kill(),
    "freeze": lambda machine: machine.set_frozen(True),
    "thaw": lambda machine: machine.set_frozen(False),
    "cut": lambda machine: machine.set_disconnected(True),
    "mend": lambda machine: machine.set_disconnected(False),
}


def run(project, words):
    """Returns the output of a command."""
    if len(words) == 2 and words[0] in MACHINE_FAULTS:
        return encode(MACHINE_FAULTS[words[0]](project.find("server", int(words[1])).machine))
    with project.lock:
        result = run_locked(project, words)
        return result.encode() if isinstance(result, str) else encode(result)


def run_locked(project, words):
    match words:
        case []:
            resources = {kind + "s": project.all(kind) for kind in KINDS}
            return {**resources, "containers": {server.id: server.machine.name for server in project.all("server")}}
        case ["calls"]:
            return project.calls
        case ["calls-clear"]:
            project.calls.clear()
        case ["routes"]:
            return sorted(ROUTES)
        case ["fault", fault]:
            project.faults.append(json.loads(fault))
        case ["fault-clear"]:
            project.faults.clear()
        case ["sell-out", type, *locations]:
            project.sold_out |= {(type, location) for location in locations or EVERYWHERE}
        case ["restock", type, *locations]:
            project.sold_out -= {(type, location) for location in locations or EVERYWHERE}
        case ["close", *locations]:
            project.closed_locations = set(locations)
        case ["remaining", count]:
            project.rate_limit.set(int(count))
        case ["limit", kind, count]:
            project.limits[kind] = int(count)
        case ["token"] | ["token", "read-only"]:
            return project.new_token(may_write=len(words) == 1)
        case ["revoke", token]:
            project.tokens.pop(token, None)
        case _:
            raise ApiError("not_found", "unknown command; see tests/lab/hetzner --help")
    return None
