"""Requests, responses and errors of EC2's query protocol."""

import hashlib
import re
import time
import uuid
from dataclasses import dataclass, replace
from typing import NamedTuple
from xml.sax.saxutils import escape

from moto.core import DEFAULT_ACCOUNT_ID
from moto.ec2.models import ec2_backends

XML_DECLARATION = '<?xml version="1.0" encoding="UTF-8"?>\n'
XML_TYPE = ("Content-Type", "text/xml;charset=UTF-8")


class ApiError(Exception):
    def __init__(self, code, message, status=400):
        super().__init__(message)
        self.code, self.message, self.status = code, message, status

    def response(self):
        error = "<Error><Code>%s</Code><Message>%s</Message></Error>" % (self.code, escape(self.message))
        body = "<Response><Errors>%s</Errors><RequestID>%s</RequestID></Response>" % (error, uuid.uuid4())
        return Response("%d Error" % self.status, [XML_TYPE], (XML_DECLARATION + body).encode())


def internal_error():
    return ApiError("InternalError", "An internal error has occurred", 500)


def instance_not_found(instance_id):
    return ApiError("InvalidInstanceID.NotFound", "The instance ID '%s' does not exist" % instance_id)


def volume_not_found(volume_id):
    return ApiError("InvalidVolume.NotFound", "The volume '%s' does not exist." % volume_id)


def ec2_backend(region):
    """Returns moto's state of a region."""
    return ec2_backends[DEFAULT_ACCOUNT_ID][region]


@dataclass(frozen=True)
class Request:
    environ: dict  # of WSGI
    access_key: str
    service: str
    region: str
    params: dict

    @property
    def action(self):
        return self.params.get("Action", "")

    @property
    def backend(self):
        return ec2_backend(self.region)

    @property
    def is_dry_run(self):
        return self.params.get("DryRun") == "true"

    def with_params(self, changes):
        return replace(self, params={**self.params, **changes})

    def list_param(self, name):
        """Returns the values of NAME.1, NAME.2 and so on."""
        return [value for key, value in self.params.items() if re.fullmatch(name + r"\.\d+", key)]

    def tags_for(self, resource_type):
        """Returns the tags in TagSpecifications for one resource type."""
        tags = {}
        for key, value in self.params.items():
            tag = re.fullmatch(r"(TagSpecification\.\d+\.)(Tag\..*)Key", key)
            if tag and self.params.get(tag[1] + "ResourceType") == resource_type:
                tags[value] = self.params.get(tag[1] + tag[2] + "Value", "")
        return tags

    def fingerprint(self):
        """Returns a hash of all parameters except ClientToken."""
        params = sorted(item for item in self.params.items() if item[0] != "ClientToken")
        return hashlib.sha256(repr(params).encode()).hexdigest()


class Response(NamedTuple):
    status: str
    headers: list
    body: bytes

    @property
    def ok(self):
        return self.status.startswith("200")

    def text_of(self, element):
        """Returns the text of the first XML element with this name, or an empty string."""
        match = re.search(b"<%s>([^<]*)" % element.encode(), self.body)
        return match[1].decode() if match else ""

    def send(self, start_response):
        """Returns the response to the WSGI server."""
        headers = [header for header in self.headers if header[0].lower() != "content-length"]
        start_response(self.status, headers + [("Content-Length", str(len(self.body)))])
        return [self.body]


def xml_response(action, content):
    body = '<%sResponse xmlns="http://ec2.amazonaws.com/doc/2016-11-15/">' % action
    body += "<requestId>%s</requestId>%s</%sResponse>" % (uuid.uuid4(), content, action)
    return Response("200 OK", [XML_TYPE], (XML_DECLARATION + body).encode())


def read_body(environ):
    length = int(environ.get("CONTENT_LENGTH") or 0)
    return environ["wsgi.input"].read(length).decode() if length else ""


def timestamp(seconds):
    return time.strftime("%Y-%m-%dT%H:%M:%SZ", time.gmtime(seconds))
