"""The state of the AWS account in addition to moto's, and the call of moto."""

import io
import re
import threading
import urllib.parse

from machines.system import log

from .call_log import CallLog
from .faults import Faults
from .iam import Authorizer
from .protocol import ApiError, Response, internal_error
from .settings import VENV


class Account:
    def __init__(self, options, host, moto):
        self.options, self.host, self.moto = options, host, moto
        self.lock = threading.RLock()  # held during each action, and while moto's objects change
        self.boot_slots = threading.Semaphore(options.parallel)
        self.this_thread = threading.local()  # `forwards` is true while moto handles a request
        self.instances = {}  # by ID
        self.instances_by_key = {}  # by the access key of their role
        self.public_keys = {}  # by the name of the key pair
        self.vcpu_quota = 100_000
        self.signals = {}  # of the wait conditions of CloudFormation
        self.sold_out = set()  # zones and instance types
        self.faults = Faults(self.lock)
        self.call_log = CallLog()
        self.authorizer = Authorizer(VENV)
        self._client_tokens = {}  # (action, region, token) -> (fingerprint, response)

    def forward(self, request):
        """Returns moto's response to a request."""
        body = urllib.parse.urlencode(request.params).encode()
        environ = {
            **request.environ,
            "wsgi.input": io.BytesIO(body),
            "CONTENT_LENGTH": str(len(body)),
            "CONTENT_TYPE": "application/x-www-form-urlencoded; charset=utf-8",
        }
        head = {}

        def start_response(status, headers, _exception=None):
            head.update(status=status, headers=headers)

        self.this_thread.forwards = True
        try:
            output = b"".join(self.moto(environ, start_response))
        except ApiError:
            raise
        except NotImplementedError as error:  # raised by moto for unknown filters
            name = re.search(r"for '([^']*)'", str(error))
            raise ApiError("InvalidParameterValue", "The filter '%s' is invalid" % (name[1] if name else error))
        except Exception as error:
            log("moto failed:", request.action, repr(error))
            raise internal_error()
        finally:
            self.this_thread.forwards = False
        if b"<Code>InvalidInstanceType.NotFound" in output:
            instance_type = request.params.get("InstanceType")
            raise ApiError("InvalidParameterValue", "Invalid value '%s' for InstanceType." % instance_type)
        return Response(head["status"], head["headers"], output)

    def once(self, request, handler):
        """Calls `handler(request)`, or repeats the first response to a request with the same ClientToken."""
        if not request.params.get("ClientToken"):
            return handler(request)
        fingerprint, response = self._client_tokens.get(token_key(request), (request.fingerprint(), None))
        if fingerprint != request.fingerprint():
            raise ApiError(
                "IdempotentParameterMismatch",
                "Arguments on this idempotent request are inconsistent with arguments used in previous request(s).",
            )
        if not response:
            response = handler(request)
            if response.ok:
                self._client_tokens[token_key(request)] = (fingerprint, response)
        return response

    def reserve_token(self, request):
        """Binds the ClientToken of a failed request to its parameters."""
        if request.params.get("ClientToken"):
            self._client_tokens.setdefault(token_key(request), (request.fingerprint(), None))

    def disk(self, volume, snapshot=None):
        """Returns the disk of one of moto's volumes. It is created when it is first needed."""
        disks = self.host.disks
        return disks.get(volume.id) or disks.create(volume.id, int(volume.size), volume.id.replace("-", ""), snapshot)

    def login_target(self, public_ip, port):
        """Returns the private address behind a public one, if the operator may log in there."""
        for instance in list(self.instances.values()):
            if instance.machine.pid and instance.model.public_ip == public_ip:
                return instance.ip if instance.admits_operator(port) else None
        return None


def token_key(request):
    return request.action, request.region, request.params["ClientToken"]
