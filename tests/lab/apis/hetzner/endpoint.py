"""HTTP: tokens, the rate limit, injected faults and the call log."""

import json
import socket
import time
import traceback
import urllib.parse
from http.server import BaseHTTPRequestHandler, ThreadingHTTPServer

from machines.system import in_background

from . import control
from .protocol import ROUTES, ApiError, Fields, Request, encode


def serve(project, listener):
    """Answers the connections of a listening socket, in the background."""
    server = ThreadingHTTPServer(listener.getsockname(), Handler, bind_and_activate=False)
    server.socket.close()
    server.socket, server.project = listener, project
    in_background(server.serve_forever)


def dispatch(project, request):
    """Returns the status and the body of a successful call."""
    if request.path.startswith("/datacenters"):
        raise ApiError("deprecated_api_endpoint", "API functionality was removed on 2026-10-01")
    if request.route not in ROUTES:
        if any(name.split()[1] == request.route.split()[1] for name in ROUTES):
            raise ApiError("method_not_allowed", "the method is not allowed")
        raise ApiError("not_found", "the lab does not know the call " + request.route)
    with project.lock:
        body = encode(ROUTES[request.route](project, request))
    return 201 if request.method == "POST" else 200 if body else 204, body


def parse_request(method, target, content):
    url = urllib.parse.urlsplit(target)
    request = Request(method, url.path, urllib.parse.parse_qs(url.query, keep_blank_values=True))
    try:
        values = json.loads(content or b"{}")
    except ValueError:
        values = None
    request.body = Fields(values) if isinstance(values, dict) else None
    return request


def injected(fault):
    return ApiError(fault["code"], fault.get("message", "injected by the lab"), status=fault.get("status"))


class Handler(BaseHTTPRequestHandler):
    protocol_version = "HTTP/1.1"
    disable_nagle_algorithm = True

    def log_message(self, *_):
        pass

    def handle(self):
        try:
            super().handle()
        except ConnectionError:
            pass

    def answer(self):
        self.project = self.server.project
        content = self.rfile.read(int(self.headers.get("Content-Length", 0)))
        is_local = self.client_address[0] == "127.0.0.1"
        try:
            if self.path.startswith("/v1/"):
                self.answer_api(parse_request(self.command, self.path.removeprefix("/v1"), content), bool(content))
            elif self.path.startswith("/_lab/api/") and is_local:
                self.reply(*dispatch(self.project, parse_request(self.command, self.path.removeprefix("/_lab/api"), content)))
            elif self.path == "/_lab/ctl" and is_local:
                self.reply(200, control.run(self.project, json.loads(content)))
            else:
                raise ApiError("not_found", "the API is at /v1")
        except ApiError as error:
            self.reply(error.status, encode(error))

    do_GET = do_POST = do_PUT = do_DELETE = do_PATCH = answer

    def answer_api(self, request, has_content):
        project = self.project
        with project.lock:
            servers = project.all("server")
            caller = next((s for s in servers if s.machine.pid and s.machine.spec.ip == self.client_address[0]), None)
            # The API is on the internet, which a server reaches only through a public address.
            if caller and not caller.is_public():
                return self.hang_up()
            call = {
                "time": time.time(),
                "caller": caller.name if caller else "operator" if self.client_address[0] == "127.0.0.1" else "deleted",
                "agent": self.headers.get("User-Agent", ""),
                "call": request.route,
                "path": request.path,
                "query": request.query,
                "body": request.body and request.body.values,
                "status": None,
                "code": None,
                "lost": False,
            }
            project.calls.append(call)
        status, body = self.result_of(request, has_content, call)
        with project.lock:
            loss = status < 300 and project.take_fault("call", request.route, "after")
            call.update(status=status, lost=bool(loss))
            headers = project.rate_limit.headers()
        if loss:
            time.sleep(loss.get("delay", 0))
            if "code" not in loss:
                return self.hang_up()
            status, body = injected(loss).status, encode(injected(loss))
        self.reply(status, body, headers)

    def result_of(self, request, has_content, call):
        try:
            self.admit(request, has_content)
            return dispatch(self.project, request)
        except ApiError as error:
            failure = error
        except Exception as error:
            traceback.print_exc()
            failure = ApiError("server_error", "a fault of the lab: %r" % error)
        call["code"] = failure.code
        return failure.status, encode(failure)

    def admit(self, request, has_content):
        project = self.project
        scheme, _, token = self.headers.get("Authorization", "").partition(" ")
        with project.lock:
            if scheme != "Bearer" or token not in project.tokens:
                raise ApiError("unauthorized", "unable to authenticate")
            project.rate_limit.take()
            if request.method != "GET" and not project.tokens[token]:
                raise ApiError("token_readonly", "the token is only allowed to perform GET requests")
            exact_call = request.method + " " + request.path
            fault = project.take_fault("call", request.route) or project.take_fault("call", exact_call) or {}
        time.sleep(fault.get("delay", 0))
        if "code" in fault:
            raise injected(fault)
        if request.body is None or has_content and self.headers.get_content_type() != "application/json":
            raise ApiError("json_error", "the body must be a JSON object, with the type application/json")

    def reply(self, status, body, headers=None):
        self.send_response(status)
        for name, value in {"Content-Type": "application/json", "Content-Length": len(body), **(headers or {})}.items():
            self.send_header(name, value)
        self.end_headers()
        self.wfile.write(body)

    def hang_up(self):
        self.close_connection = True
        self.connection.shutdown(socket.SHUT_RDWR)
