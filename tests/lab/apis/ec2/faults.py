"""Injected faults, and EC2's request limits."""

import time

from .protocol import ApiError

INJECTED = "injected by the lab"


class Faults:
    """The faults of `hypervisor ctl fault`. Each is a dictionary with action, code, status, count, when and delay."""

    def __init__(self, lock):
        self.lock = lock
        self.pending = []

    def take(self, action, wildcard=True):
        """Returns the next fault for an action and counts it. Without a fault, the dictionary is empty."""
        with self.lock:
            for fault in self.pending:
                if fault["action"] == action or wildcard and fault["action"] == "*":
                    fault["count"] = fault.get("count", 1) - 1
                    if fault["count"] <= 0:
                        self.pending.remove(fault)
                    return fault
        return {}


def raise_injected(fault):
    """Raises the error of a fault, if it has one."""
    if fault.get("code"):
        raise ApiError(fault["code"], INJECTED, fault.get("status", 500))


class TokenBucket:
    def __init__(self, size, refill_per_second):
        self.size, self.refill_per_second = size, refill_per_second
        self.level, self.updated = size, time.time()

    def take(self, count):
        now = time.time()
        self.level = min(self.size, self.level + (now - self.updated) * self.refill_per_second)
        self.updated = now
        if self.level < count:
            return False
        self.level -= count
        return True


class Throttle:
    """Token buckets as documented by EC2, times a factor: per action, and per launched instance."""

    def __init__(self, factor):
        self.factor = factor
        self.buckets = {}

    def check(self, request):
        if request.action == "RunInstances":
            self._take(request.action, 5, 2)
            self._take("instances", 1000, 2, int(request.params.get("MaxCount", 1)))
        elif request.action.startswith("Describe"):
            self._take(request.action, 100, 20)
        else:
            self._take(request.action, 50, 5)

    def _take(self, name, size, refill_per_second, count=1):
        bucket = self.buckets.setdefault(name, TokenBucket(size * self.factor, refill_per_second * self.factor))
        if not bucket.take(count):
            raise ApiError("RequestLimitExceeded", "Request limit exceeded.", 503)
