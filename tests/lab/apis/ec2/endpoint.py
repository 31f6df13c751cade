"""The WSGI application in front of moto."""

import io
import json
import re
import time
import urllib.parse
import uuid
from xml.sax.saxutils import escape

from machines.system import log

from . import actions, control
from .faults import INJECTED, Throttle, raise_injected
from .protocol import ApiError, Request, Response, internal_error, read_body

SERVICES = "ec2|iam|elasticloadbalancing|secretsmanager|cloudformation|servicequotas"
CREDENTIAL_SCOPE = re.compile(r"Credential=(?P<key>[^/]*)/\d+/(?P<region>[^/]*)/(?P<service>%s)/" % SERVICES)
AMZ_JSON_TYPE = ("Content-Type", "application/x-amz-json-1.1")


class Endpoint:
    def __init__(self, account):
        self.account = account
        self.throttle = Throttle(account.options.throttle)

    def __call__(self, environ, start_response):
        path = environ.get("PATH_INFO", "")
        if path.startswith("/_lab/"):
            path = path.removeprefix("/_lab/").strip("/")
            return control.handle(self.account, path, read_body(environ)).send(start_response)
        if path == "/federation/credentials":
            return role_credentials().send(start_response)
        scope = CREDENTIAL_SCOPE.search(environ.get("HTTP_AUTHORIZATION", ""))
        if not scope or environ.get("REQUEST_METHOD") != "POST":
            return self.account.moto(environ, start_response)
        body = read_body(environ)
        request = Request(environ, scope["key"], scope["service"], scope["region"], parse_params(environ, body))
        denial = self.denial(request)
        start_response = with_request_id(start_response)
        if request.service == "ec2":
            return self.serve_ec2(request, denial).send(start_response)
        environ["wsgi.input"] = io.BytesIO(body.encode())
        return self.serve_other(request, denial, start_response)

    def denial(self, request):
        """Returns why IAM denies a request, or None. The key of a machine has the policies of its role."""
        with self.account.lock:
            instance = self.account.instances_by_key.get(request.access_key)
            role_name = instance and (instance.role() or (None, "without-a-role"))[1]
            return self.account.authorizer.denial(
                request.access_key, role_name, request.service, request.region, request.action, request.params
            )

    def serve_ec2(self, request, denial):
        started = time.time()
        try:
            if denial:
                raise ApiError(
                    "UnauthorizedOperation", "You are not authorized to perform this operation. " + denial, 403
                )
            response = self.run_with_faults(request)
            code = "" if response.ok else response.text_of("Code")
        except Exception as error:
            if not isinstance(error, ApiError):
                log("failed:", request.action, repr(error))
                error = internal_error()
            response, code = error.response(), error.code
        self.account.call_log.record_ec2(request, started, code, denial)
        return response

    def run_with_faults(self, request):
        account = self.account
        fault = {} if request.is_dry_run else account.faults.take(request.action)
        if fault.get("delay"):
            time.sleep(fault["delay"])
        if fault.get("code") == "InsufficientInstanceCapacity":
            # No instance is created, but the token belongs to this request.
            account.reserve_token(request)
        if fault.get("when") != "after":
            raise_injected(fault)
        is_known_key = request.access_key == "lab" or request.access_key in account.instances_by_key
        if account.options.strict_auth and not is_known_key:
            raise ApiError("AuthFailure", "AWS was not able to validate the provided access credentials", 401)
        with account.lock:
            if account.options.throttle:
                self.throttle.check(request)
            response = actions.run(account, request)
        raise_injected(fault)
        return response

    def serve_other(self, request, denial, start_response):
        """Forwards calls of other services than EC2 to moto. Records them and injects faults."""
        account, action = self.account, request.service + ":" + request.action
        fault = {"code": "AccessDenied", "status": 403} if denial else account.faults.take(action)
        account.call_log.record_other(request, fault.get("code", ""), denial)
        if fault.get("code"):
            if fault.get("when") == "after":
                b"".join(account.moto(request.environ, lambda *_: None))
            return other_error(request, fault, denial or INJECTED).send(start_response)
        if action == "servicequotas:GetServiceQuota":
            quota = {"QuotaCode": request.params["QuotaCode"], "Value": float(account.vcpu_quota)}
            return Response("200 OK", [AMZ_JSON_TYPE], json.dumps({"Quota": quota}).encode()).send(start_response)
        return account.moto(request.environ, start_response)


def parse_params(environ, body):
    """Returns the parameters of a request of the JSON protocol or the query protocol, with its Action."""
    target = environ.get("HTTP_X_AMZ_TARGET")
    if target:
        return dict(json.loads(body), Action=target.split(".")[-1])
    return dict(urllib.parse.parse_qsl(body, keep_blank_values=True))


def with_request_id(start_response):
    def start(status, headers, *more):
        headers = [header for header in headers if header[0].lower() != "x-amzn-requestid"]
        return start_response(status, headers + [("x-amzn-RequestId", str(uuid.uuid4()))], *more)

    return start


def role_credentials():
    """GetRoleCredentials of IAM Identity Center."""
    expiration_ms = int(time.time() + 3600) * 1000
    keys = {"accessKeyId": "lab", "secretAccessKey": "lab", "sessionToken": "lab", "expiration": expiration_ms}
    return Response("200 OK", [("Content-Type", "application/json")], json.dumps({"roleCredentials": keys}).encode())


def other_error(request, fault, message):
    """Returns an error in the format of another service than EC2."""
    status = "%d Error" % fault.get("status", 500)
    if "HTTP_X_AMZ_TARGET" in request.environ:
        body = json.dumps({"__type": fault["code"] + "Exception", "Message": message})
        return Response(status, [AMZ_JSON_TYPE], body.encode())
    error = "<Error><Type>Receiver</Type><Code>%s</Code><Message>%s</Message></Error>" % (
        fault["code"],
        escape(message),
    )
    body = "<ErrorResponse>%s<RequestId>%s</RequestId></ErrorResponse>" % (error, uuid.uuid4())
    return Response(status, [("Content-Type", "text/xml")], body.encode())
