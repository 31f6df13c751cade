"""The state of the project, and its actions."""

import collections
import fnmatch
import itertools
import secrets
import threading
import time
import traceback

from machines.system import in_background

from .protocol import ApiError, page_of, route, timestamp

# Seconds that an action takes at least, as on the lab's EC2. At Hetzner they take about 20 times as long.
ACTION_SECONDS = collections.defaultdict(lambda: 0.2, create_server=0.5, delete_server=0.5)
REQUESTS_PER_HOUR = 3600


class RateLimit:
    """A bucket of requests that refills by one each second."""

    def __init__(self):
        self.set(REQUESTS_PER_HOUR)

    def set(self, remaining):
        self.remaining, self.updated = remaining, time.time()

    def take(self):
        self.set(min(REQUESTS_PER_HOUR, self.remaining + (time.time() - self.updated) * REQUESTS_PER_HOUR / 3600))
        if self.remaining < 1:
            raise ApiError("rate_limit_exceeded", "limit of %d requests per hour reached" % REQUESTS_PER_HOUR)
        self.remaining -= 1

    def headers(self):
        full_at = self.updated + (REQUESTS_PER_HOUR - self.remaining) * 3600 / REQUESTS_PER_HOUR
        return {
            "RateLimit-Limit": REQUESTS_PER_HOUR,
            "RateLimit-Remaining": int(self.remaining),
            "RateLimit-Reset": int(full_at) + 1,
        }


class Project:
    """Calls and the ends of actions hold `lock`."""

    def __init__(self, options, host, public_range):
        self.options, self.host = options, host
        self.lock = threading.RLock()
        self.resources = collections.defaultdict(dict)  # by kind and ID
        self.actions = {}
        self.tokens = {}  # True for those that may write
        self.rate_limit = RateLimit()
        self.limits = {}  # by the plural of a kind
        self.sold_out = set()
        self.closed_locations = set()
        self.faults, self.calls = [], []
        self.ids = itertools.count(100_000_001)
        self.action_ids = itertools.count(600_000_000_000_001)  # more than 32 bits, as at Hetzner
        self.use_public_range(public_range)

    def use_public_range(self, cidr):
        self.public_range = cidr
        self._public_ips = itertools.cycle(list(cidr.hosts())[1:])  # the first is the gateway

    def all(self, kind):
        return list(self.resources[kind].values())

    def find(self, kind, id):
        if id not in self.resources[kind]:
            raise ApiError("not_found", "%s with ID %d not found" % (kind, id))
        return self.resources[kind][id]

    def new_token(self, may_write=True):
        token = secrets.token_hex(32)
        self.tokens[token] = may_write
        return token

    def new_public_ip(self):
        used = {owner.ip for owner in self.all("primary_ip") + self.all("load_balancer")}
        for ip in map(str, itertools.islice(self._public_ips, self.public_range.num_addresses)):
            if ip not in used:
                return ip
        raise ApiError("unavailable", "the lab has no free public address")

    def check_limit(self, kind):
        if len(self.resources[kind]) >= self.limits.get(kind + "s", float("inf")):
            details = {"limits": [{"name": kind + "_limit"}]}
            raise ApiError("resource_limit_exceeded", "%s limit exceeded" % kind.replace("_", " "), details)

    def take_fault(self, key, name, when="before"):
        """Returns the next fault whose pattern in `key` matches, and counts it. Without one, returns None."""
        for fault in self.faults:
            if key in fault and fnmatch.fnmatchcase(name, fault[key]) and fault.get("when", "before") == when:
                fault["count"] = fault.get("count", 1) - 1
                if fault["count"] <= 0:
                    self.faults.remove(fault)
                return fault
        return None


class Action:
    """Work in the background, which locks its resources. It begins when the action `after` has succeeded.

    work      runs without the project's lock, and may take long
    finish    runs after it, with the lock
    undo      runs instead of `finish` if the action fails
    """

    def __init__(self, project, command, resources, work=None, finish=None, undo=None, after=None):
        self.project, self.command, self.resources = project, command, resources
        self.id = next(project.action_ids)
        self.status, self.error = "running", None
        self.started, self.finished = timestamp(), None
        self.has_ended = threading.Event()
        project.actions[self.id] = self
        for resource in resources:
            resource.running_actions.add(self)
        in_background(self._run, work, finish, undo, after)

    def _run(self, work, finish, undo, after):
        error = self._work(work, after)
        with self.project.lock:
            if ending := undo if error else finish:
                ending()
            self.status, self.error, self.finished = "error" if error else "success", error, timestamp()
            for resource in self.resources:
                resource.running_actions.discard(self)
        self.has_ended.set()

    def _work(self, work, after):
        """Returns the error, or None."""
        if after and after.has_ended.wait() and after.error:
            return after.error
        with self.project.lock:
            fault = self.project.take_fault("action", self.command) or {}
        time.sleep(ACTION_SECONDS[self.command] * self.project.options.slow + fault.get("delay", 0))
        if "code" in fault:
            return {"code": fault["code"], "message": "injected by the lab"}
        try:
            if work and self.project.options.machines:
                work()
        except Exception as error:
            traceback.print_exc()
            return {"code": "action_failed", "message": str(error)}
        return None

    def to_json(self):
        return {
            "id": self.id,
            "command": self.command,
            "status": self.status,
            "progress": 0 if self.status == "running" else 100,
            "started": self.started,
            "finished": self.finished,
            "resources": [{"id": resource.id, "type": resource.kind} for resource in self.resources],
            "error": self.error,
        }


@route("GET /actions/{id}")
def get_action(project, request):
    if request.id not in project.actions:
        raise ApiError("not_found", "action not found")
    return {"action": project.actions[request.id]}


def page_of_actions(project, request, is_wanted):
    actions = [action.to_json() for action in project.actions.values() if any(map(is_wanted, action.resources))]
    if "id" in request.query:
        actions = [action for action in actions if str(action["id"]) in request.query["id"]]
    return page_of(request, "actions", actions, ("status",))
