"""Errors, routes, the fields of requests, and pages."""

import ipaddress
import json
import math
import re
import time
from dataclasses import dataclass, field

DEFAULT_PAGE, LARGEST_PAGE = 25, 50
# All other codes have the status 422.
STATUS_BY_CODE = {
    "json_error": 400,
    "unauthorized": 401,
    "token_readonly": 401,
    "forbidden": 403,
    "maintenance": 403,
    "resource_limit_exceeded": 403,
    "not_found": 404,
    "method_not_allowed": 405,
    "uniqueness_error": 409,
    "conflict": 409,
    "deprecated_api_endpoint": 410,
    "resource_unavailable": 412,
    "primary_ip_version_mismatch": 412,
    "source_port_already_used": 412,
    "locked": 423,
    "protected": 423,
    "rate_limit_exceeded": 429,
    "server_error": 500,
    "bad_gateway": 502,
    "unavailable": 503,
    "timeout": 504,
}
REQUIRED = object()
ROUTES = {}  # handlers by method and path, such as "GET /servers/{id}"


class ApiError(Exception):
    def __init__(self, code, message, details=None, status=None):
        super().__init__(message)
        self.code, self.message, self.details = code, message, details
        self.status = status or STATUS_BY_CODE.get(code, 422)

    def to_json(self):
        return {"error": {"code": self.code, "message": self.message, "details": self.details}}


def invalid(name, reason):
    details = {"fields": [{"name": name, "messages": [reason]}]}
    return ApiError("invalid_input", "invalid input in field '%s'" % name, details)


def not_unique(name, message):
    return ApiError("uniqueness_error", message, {"fields": [{"name": name}]})


def route(name):
    """Registers `handler(project, request)`. It returns the body of the reply, or None."""

    def register(handler):
        ROUTES[name] = handler
        return handler

    return register


def timestamp(seconds=None):
    return time.strftime("%Y-%m-%dT%H:%M:%SZ", time.gmtime(seconds))


def encode(reply):
    """Returns the JSON of a reply, which may contain objects with a method `to_json`."""
    return b"" if reply is None else json.dumps(reply, default=lambda value: value.to_json()).encode()


class Fields:
    """A JSON object of a request. A null counts as missing, and unknown fields are ignored."""

    def __init__(self, values, prefix=""):
        self.values, self.prefix = values, prefix

    def __contains__(self, name):
        return self.values.get(name) is not None

    def invalid(self, name, reason):
        return invalid(self.prefix + name, reason)

    def get(self, name, types, default=REQUIRED):
        if name not in self:
            if default is REQUIRED:
                raise self.invalid(name, "Missing data for required field.")
            return default
        if not has_type(self.values[name], types):
            raise self.invalid(name, "Invalid type.")
        return self.values[name]

    def choice(self, name, choices, default=REQUIRED):
        value = self.get(name, str, default)
        if name in self and value not in choices:
            raise self.invalid(name, "Must be one of: %s." % ", ".join(choices))
        return value

    def number(self, name, least, most, default=REQUIRED):
        value = self.get(name, int, default)
        if not least <= value <= most:
            raise self.invalid(name, "Must be between %d and %d." % (least, most))
        return value

    def array(self, name, types, default=()):
        values = self.get(name, list, default)
        if not all(has_type(value, types) for value in values):
            raise self.invalid(name, "Invalid type of an element.")
        return list(values)

    def object(self, name, default=REQUIRED):
        return Fields(self.get(name, dict, default), self.prefix + name + ".")

    def objects(self, name, default=()):
        values = self.array(name, dict, default)
        return [Fields(value, "%s%s[%d]." % (self.prefix, name, index)) for index, value in enumerate(values)]

    def cidr(self, name):
        return parse_cidr(self.prefix + name, self.get(name, str))


def has_type(value, types):
    # In Python, a bool is also an int.
    return type(value) in (types if isinstance(types, tuple) else (types,))


def parse_cidr(name, text):
    try:
        if "/" in text:
            return ipaddress.ip_network(text)
    except ValueError:
        pass
    raise invalid(name, "%s is not a CIDR block with empty host bits" % text)


@dataclass
class Request:
    method: str
    path: str  # without /v1
    query: dict[str, list[str]] = field(default_factory=dict)
    body: Fields | None = None

    @property
    def route(self):
        return self.method + " " + re.sub(r"/\d+(?=/|$)", "/{id}", self.path)

    @property
    def id(self):
        return int(re.search(r"/(\d+)", self.path)[1])

    def parameter(self, name, default=None):
        return self.query.get(name, [default])[-1]

    def positive(self, name, default):
        text = self.parameter(name, str(default))
        if not text.isdecimal() or int(text) < 1:
            raise invalid(name, "Must be a positive integer.")
        return int(text)


def page_of(request, key, items, filters=("name",)):
    """Returns the reply to a listing: filtered by the parameters in `filters`, sorted, and cut to one page."""
    for name in filters:
        if name in request.query:
            items = [item for item in items if item[name] in request.query[name]]
    for order in reversed(request.query.get("sort", [])):
        name, _, direction = order.partition(":")
        if direction not in ("", "asc", "desc") or any(name not in item for item in items):
            raise invalid("sort", "cannot sort by " + order)
        items = sorted(items, key=lambda item: item[name] or "", reverse=direction == "desc")
    page, size = request.positive("page", 1), min(request.positive("per_page", DEFAULT_PAGE), LARGEST_PAGE)
    last_page = max(1, math.ceil(len(items) / size))
    pagination = {
        "page": page,
        "per_page": size,
        "previous_page": page - 1 or None,
        "next_page": page + 1 if page < last_page else None,
        "last_page": last_page,
        "total_entries": len(items),
    }
    return {key: items[(page - 1) * size : page * size], "meta": {"pagination": pagination}}
