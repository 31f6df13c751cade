"""Starts the API with its machines and the operator's computer, and removes them at the end."""

import json
import os
import shutil
import signal
import threading

from moto.moto_server.werkzeug_app import DomainDispatcherApplication, MotoRequestHandler, create_backend_app
from werkzeug.serving import make_server

from machines.operator_computer import OperatorComputer
from machines.system import in_background, log

from .account import Account
from .endpoint import Endpoint
from .images import register_images
from .load_balancers import patch_target_health
from .moto_patches import patch_moto
from .settings import DISKS_DIR, STATE_DIR, STATE_FILE


class QuietHandler(MotoRequestHandler):
    protocol_version = "HTTP/1.1"

    def log(self, *_):
        pass


def run(options, host):
    for directory in DISKS_DIR, os.path.join(STATE_DIR, "console"):
        shutil.rmtree(directory, ignore_errors=True)
        os.makedirs(directory, exist_ok=True)
    account = Account(options, host, DomainDispatcherApplication(create_backend_app))
    patch_moto(account)
    patch_target_health(account)
    register_images(account)
    endpoint = Endpoint(account)

    def listen(ip, fd=None):
        server = make_server(ip, options.port, endpoint, threaded=True, request_handler=QuietHandler, fd=fd)
        in_background(server.serve_forever)

    if options.machines or host.is_virtual:
        host.open(listen)
    listen("127.0.0.1")
    operator = None
    if options.machines and not host.is_virtual:  # virtual machines have their own network
        operator = OperatorComputer(os.path.join(STATE_DIR, "ssh"), options.port, account.login_target)
        account.public_keys["ops"] = operator.public_key
        listen("127.0.0.1", operator.api_socket.detach())

    stopping = threading.Event()
    for number in signal.SIGTERM, signal.SIGINT:
        signal.signal(number, lambda *_: stopping.set())
    state = {"pid": os.getpid(), "port": options.port, "run": options.run_id, "operator": operator and operator.pid}
    with open(STATE_FILE, "w") as file:
        json.dump(state, file)
    log("hypervisor on 127.0.0.1:%d, run %s" % (options.port, options.run_id))
    stopping.wait()
    host.close()
    os.unlink(STATE_FILE)
    os._exit(0)
