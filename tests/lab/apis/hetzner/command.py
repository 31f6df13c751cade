"""The commands of tests/lab/hetzner, their options, and the start of the API."""

import argparse
import ipaddress
import json
import os
import random
import shutil
import signal
import socket
import subprocess
import sys
import threading
import time
import urllib.error
import urllib.request
import uuid

from machines.containers import ContainerHost, engine_address
from machines.disks import Disks
from machines.operator_computer import OPERATOR_IP, PUBLIC_IPS, OperatorComputer, exec_as_operator
from machines.system import LAB_DIR, LAB_HOME, log

from .endpoint import serve
from .project import Project
from .protocol import Fields
from .resources.firewalls import admits
from .resources.ssh_keys import SshKey

STATE_DIR = os.path.join(LAB_DIR, "hetzner", os.environ.get("KIT_LAB_HETZNER", "default"))
STATE_FILE = os.path.join(STATE_DIR, "state.json")  # exists while the API is ready
# Without machines, public addresses are loopback addresses: a connection to one never leaves the host.
LOOPBACK_RANGE = ipaddress.ip_network("127.18.0.0/22")


def parse_options(argv):
    parser = argparse.ArgumentParser(prog="hetzner run")
    add = parser.add_argument
    add("--port", type=int, default=0, help="default: a free one")
    add("--image", default=os.environ.get("KIT_LAB_IMAGE", "kit-lab/node"))
    add("--share", help="directory that machines have read-only at /opt/lab")
    add("--no-machines", dest="machines", action="store_false", help="only the API, without root and containers")
    add("--slow", type=float, default=1, help="factor for the time of actions, which is 0.2 to 0.5 s")
    return parser.parse_args(argv)


def new_host(run_id):
    return ContainerHost(STATE_DIR, Disks(os.path.join(STATE_DIR, "volumes")), run_id)


def create_public_network(host):
    """Returns the range of public addresses. It is a network of the lab, so that no packet to one leaves the host."""
    for cidr in random.sample(list(PUBLIC_IPS.subnets(new_prefix=22)), 5):
        try:
            host.network(str(cidr), "public")
            return cidr
        except RuntimeError as error:  # another API may have this range
            log(error)
    sys.exit("hetzner: cannot create the public network")


def login_target(project, public_ip, port):
    with project.lock:
        server = next((ip.server for ip in project.all("primary_ip") if ip.ip == public_ip), None)
        return server.machine.spec.ip if server and server.machine.pid and admits(server, OPERATOR_IP, port) else None


def run(argv):
    options = parse_options(argv)
    host = new_host(uuid.uuid4().hex[:8])
    for directory in host.disks.directory, os.path.join(STATE_DIR, "console"):
        shutil.rmtree(directory, ignore_errors=True)
        os.makedirs(directory)
    listener = socket.create_server(("127.0.0.1", options.port))
    options.port = listener.getsockname()[1]
    project = Project(options, host, LOOPBACK_RANGE)
    serve(project, listener)
    state = {"pid": os.getpid(), "port": options.port, "token": project.new_token()}
    if options.machines:
        host.open(lambda ip: serve(project, socket.create_server((ip, options.port))))
        project.use_public_range(create_public_network(host))
        operator = OperatorComputer(os.path.join(STATE_DIR, "ssh"), options.port, lambda *to: login_target(project, *to))
        serve(project, operator.api_socket)
        SshKey(project, Fields({"name": "ops", "public_key": operator.public_key})).add()
        state.update(run=host.run_id, operator=operator.pid)

    stopping = threading.Event()
    for number in signal.SIGTERM, signal.SIGINT:
        signal.signal(number, lambda *_: stopping.set())
    with open(STATE_FILE, "w") as file:
        json.dump(state, file)
    log("Hetzner's API on 127.0.0.1:%d" % options.port)
    stopping.wait()
    if options.machines:
        project.lock.acquire()  # no further call starts a machine
        host.close()
    os.unlink(STATE_FILE)
    os._exit(0)


def read_state():
    try:
        with open(STATE_FILE) as file:
            return json.load(file)
    except (OSError, ValueError):
        return None


def running_state():
    """Returns the state file of the running API, or None."""
    state = read_state()
    try:
        with open("/proc/%d/cmdline" % state["pid"]) as file:
            return state if "hetzner" in file.read() else None
    except (OSError, TypeError):
        return None


def require_state():
    return running_state() or sys.exit("hetzner: not running")


def start(argv):
    if running_state():
        sys.exit("hetzner: already running; stop it first")
    parse_options(argv)
    stop([])
    os.makedirs(STATE_DIR, exist_ok=True)
    with open(os.path.join(STATE_DIR, "log"), "wb") as output:
        command = [sys.executable, os.path.join(LAB_HOME, "hetzner"), "run", *argv]
        process = subprocess.Popen(command, stdin=subprocess.DEVNULL, stdout=output, stderr=output, start_new_session=True)
    while process.poll() is None:
        if running_state():
            return print_environment([])
        time.sleep(0.05)
    sys.exit("hetzner: did not start; see %s/log" % STATE_DIR)


def stop(_argv):
    if state := running_state():
        os.kill(state["pid"], signal.SIGTERM)
        for _ in range(600):
            if not running_state():
                break
            time.sleep(0.1)
        else:
            os.kill(state["pid"], signal.SIGKILL)
    if state := read_state():  # of a run that was killed
        if "run" in state:
            os.environ["DOCKER_HOST"] = engine_address()
            new_host(state["run"]).close()
        os.unlink(STATE_FILE)


def print_environment(_argv):
    state = require_state()
    print("export HCLOUD_ENDPOINT=http://127.0.0.1:%d/v1 HCLOUD_TOKEN=%s" % (state["port"], state["token"]))
    if "run" in state:
        print("export DOCKER_HOST=" + engine_address())


def ctl(argv):
    url = "http://127.0.0.1:%d/_lab/" % require_state()["port"]
    if len(argv) >= 3 and argv[0] == "api":
        request = urllib.request.Request(url + "api" + argv[2], "".join(argv[3:]).encode(), method=argv[1])
    else:
        request = urllib.request.Request(url + "ctl", json.dumps(argv).encode())
    try:
        with urllib.request.urlopen(request) as response:
            if output := response.read().decode():
                print(output)
    except urllib.error.HTTPError as error:
        sys.exit(error.read().decode())


def operator(command):
    exec_as_operator(require_state().get("operator") or sys.exit("hetzner: runs without machines"), command)


def main(argv, usage):
    commands = {"run": run, "start": start, "stop": stop, "env": print_environment, "ctl": ctl, "operator": operator}
    if not argv or argv[0] not in commands:
        sys.exit(usage)
    commands[argv[0]](argv[1:])
