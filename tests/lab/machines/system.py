"""Paths of the lab, commands, threads and network namespaces."""

import ctypes
import os
import subprocess
import threading
import time

LAB_HOME = os.path.dirname(os.path.dirname(os.path.abspath(__file__)))
LAB_DIR = os.environ.get("KIT_LAB_DIR", "/var/tmp/kit-lab")
CLONE_NEWNET = 0x40000000


def sh(*command, check=True):
    """Returns the output of a command. Raises RuntimeError if it fails, unless `check` is false."""
    result = subprocess.run(command, capture_output=True, text=True)
    if check and result.returncode:
        raise RuntimeError("%s: %s" % (" ".join(command[:4]), result.stderr.strip()[-400:]))
    return result.stdout.strip()


def log(*words):
    print(time.strftime("%H:%M:%S"), *words, flush=True)


def in_background(function, *arguments):
    threading.Thread(target=function, args=arguments, daemon=True).start()


def after(seconds, function):
    timer = threading.Timer(seconds, function)
    timer.daemon = True
    timer.start()


def in_netns(pid, function):
    """Moves this thread to the network namespace of a process, where it stays, and calls the function."""
    fd = os.open("/proc/%d/ns/net" % pid, os.O_RDONLY)
    libc = ctypes.CDLL(None, use_errno=True)
    try:
        if libc.setns(fd, CLONE_NEWNET):
            raise OSError(ctypes.get_errno(), "setns")
    finally:
        os.close(fd)
    return function()
