"""The commands of tests/lab/hypervisor. They need only Python's standard library, until `serve`."""

import json
import os
import signal
import subprocess
import sys
import time
import urllib.error
import urllib.request

from machines.containers import ENGINE_FILE, ContainerHost, engine_address
from machines.disks import Disks
from machines.operator_computer import exec_as_operator, proxy_stdio
from machines.system import LAB_HOME

from .settings import AMI, DISKS_DIR, STATE_DIR, STATE_FILE, VENV, parse_options

PROGRAM = os.path.join(LAB_HOME, "hypervisor")


def running_state():
    """Returns the state file of the running API, or None."""
    try:
        with open(STATE_FILE) as file:
            state = json.load(file)
        with open("/proc/%d/cmdline" % state["pid"]) as file:
            return state if "hypervisor" in file.read() else None
    except (OSError, ValueError):
        return None


def require_state():
    return running_state() or sys.exit("hypervisor: not running")


def call_control_api(path, data=None):
    url = "http://127.0.0.1:%d/_lab/%s" % (require_state()["port"], path)
    with urllib.request.urlopen(url, data=data) as response:
        return response.read().decode()


def serve(options, host):
    """Serves the API until a signal ends it. Needs the virtual environment."""
    # Moto reads these when it is imported.
    os.environ.setdefault("MOTO_ENABLE_AMI_VALIDATION", "true")
    os.environ.setdefault("MOTO_EC2_ENABLE_INSTANCE_TYPE_VALIDATION", "true")
    from . import server

    server.run(options, host)


def run(argv):
    if os.path.realpath(sys.prefix) != os.path.realpath(VENV):
        subprocess.run([os.path.join(LAB_HOME, "apis", "ec2", "moto"), "venv"], check=True)
        python = os.path.join(VENV, "bin", "python")
        os.execv(python, [python, PROGRAM, "run", *argv])
    options = parse_options(argv)
    serve(options, ContainerHost(STATE_DIR, Disks(DISKS_DIR), options.run_id))


def start(argv):
    if "--machines" in argv:
        vm = os.path.join(LAB_HOME, "vm")
        os.execv(vm, [vm, "start", *argv])
    if running_state():
        sys.exit("hypervisor: already running; stop it first")
    os.makedirs(STATE_DIR, exist_ok=True)
    with open(os.path.join(STATE_DIR, "log"), "ab") as log:
        command = [sys.executable, PROGRAM, "run", *argv]
        process = subprocess.Popen(command, stdin=subprocess.DEVNULL, stdout=log, stderr=log, start_new_session=True)
    for _ in range(6000):
        if running_state():
            return print_environment([])
        if process.poll() is not None:
            break
        time.sleep(0.1)
    sys.exit("hypervisor: did not start; see %s/log" % STATE_DIR)


def stop(_argv):
    state = running_state()
    if state:
        os.kill(state["pid"], signal.SIGTERM)
        for _ in range(600):
            if not running_state():
                break
            time.sleep(0.1)
        else:
            os.kill(state["pid"], signal.SIGKILL)
    try:  # cleans up after a run that was killed
        with open(STATE_FILE) as file:
            run_id = json.load(file)["run"]
    except (OSError, ValueError):
        return
    os.environ["DOCKER_HOST"] = engine_address()
    ContainerHost(STATE_DIR, Disks(DISKS_DIR), run_id).close()
    os.unlink(STATE_FILE)


def print_environment(_argv):
    port = require_state()["port"]
    print("export AWS_ENDPOINT_URL=http://127.0.0.1:%d AWS_REGION=us-east-1 AWS_DEFAULT_REGION=us-east-1" % port)
    print("export AWS_ACCESS_KEY_ID=lab AWS_SECRET_ACCESS_KEY=lab KIT_LAB_AMI=" + AMI)
    if os.path.exists(ENGINE_FILE):
        print("export DOCKER_HOST=" + engine_address())


def ctl(argv):
    require_state()
    verb, argument = [*argv, "", ""][:2]
    if verb == "fault":
        path, data = verb, argument.encode()
    elif verb == "policies":
        path, data = "policies/" + argument, json.dumps([json.load(open(file)) for file in argv[2:]]).encode()
    else:
        path, data = "/".join(argv), None
    try:
        print(call_control_api(path, data))
    except urllib.error.HTTPError as error:
        sys.exit(error.read().decode())


def operator(command):
    exec_as_operator(require_state()["operator"], command)


def jump(argv):
    state = require_state()
    host, port = argv
    if host.startswith("i-"):
        host = next(machine["ip"] for machine in json.loads(call_control_api(""))["machines"] if machine["id"] == host)
    proxy_stdio(state["pid"], host, int(port))


def main(argv, usage):
    commands = {
        "run": run,
        "start": start,
        "stop": stop,
        "env": print_environment,
        "ctl": ctl,
        "operator": operator,
        "jump": jump,
    }
    if not argv or argv[0] not in commands:
        sys.exit(usage)
    commands[argv[0]](argv[1:])
