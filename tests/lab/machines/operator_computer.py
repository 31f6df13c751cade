"""The operator's computer: namespaces that reach only the API, and the SSH ports of public addresses. Needs containers."""

import ipaddress
import os
import select
import shutil
import socket
import subprocess
import sys
import threading

from .system import in_background, in_netns, sh

PUBLIC_IPS = ipaddress.ip_network("198.18.0.0/15")  # reserved for tests by RFC 2544
OPERATOR_IP = ipaddress.ip_address("203.0.113.7")
SSH_PORTS = 22, 2222


class OperatorComputer:
    """Exists as long as this object.

    pid          the process that keeps the namespaces
    public_key   of the only key in its ~/.ssh
    api_socket   listens on its 127.0.0.1; the API must serve it
    """

    def __init__(self, ssh_directory, api_port, login_target):
        """`login_target(public_ip, port)` returns the machine's private address, or None if a firewall drops the login."""
        self._login_target = login_target
        self.public_key = create_key(ssh_directory)
        script = (
            'ip link set lo up && ip route add local "$1" dev lo && '
            'mkdir -p ~root/.ssh && mount --bind "$0" ~root/.ssh && echo && exec cat'
        )
        self._keeper = subprocess.Popen(
            ["unshare", "--net", "--mount", "sh", "-c", script, ssh_directory, str(PUBLIC_IPS)],
            stdin=subprocess.PIPE,
            stdout=subprocess.PIPE,
        )
        if not self._keeper.stdout.readline():
            sys.exit("hypervisor: cannot create the operator's namespaces")
        self.pid = self._keeper.pid

        def listen():
            self._ssh_sockets = [socket.create_server(("", port)) for port in SSH_PORTS]
            self.api_socket = socket.create_server(("127.0.0.1", api_port))

        # Threads inherit the namespace of their creator, so another thread only creates the sockets.
        creator = threading.Thread(target=in_netns, args=(self.pid, listen))
        creator.start()
        creator.join()
        for listener in self._ssh_sockets:
            in_background(self._accept_logins, listener)

    def _accept_logins(self, listener):
        while True:
            in_background(self._forward_login, listener.accept()[0])

    def _forward_login(self, client):
        with client:
            public_ip, port = client.getsockname()
            private_ip = self._login_target(public_ip, port)
            if not private_ip:
                while client.recv(4096):
                    pass
                return
            try:
                with socket.create_connection((private_ip, port)) as server:
                    for end in client, server:
                        end.setsockopt(socket.IPPROTO_TCP, socket.TCP_NODELAY, 1)
                    pump(client.fileno(), client.fileno(), server)
            except OSError:
                pass


def create_key(ssh_directory):
    """Replaces the directory by one with a new key, and returns the public key."""
    shutil.rmtree(ssh_directory, ignore_errors=True)
    os.makedirs(ssh_directory, 0o700)
    key = os.path.join(ssh_directory, "id_ed25519")
    sh("ssh-keygen", "-qt", "ed25519", "-N", "", "-C", "ops", "-f", key)
    with open(key + ".pub") as file:
        return file.read()


def exec_as_operator(operator_pid, command):
    """Replaces this process by a command on the operator's computer."""
    os.environ.pop("DOCKER_HOST", None)
    nsenter = ["nsenter", "--target", str(operator_pid), "--net", "--mount"]
    os.execvp("nsenter", [*nsenter, "env", "--chdir=" + os.getcwd(), *command])


def proxy_stdio(api_pid, ip, port):
    """Connects standard input and output to a private address, from the network of the API's process."""
    pump(0, 1, in_netns(api_pid, lambda: socket.create_connection((ip, port))))


def pump(input_fd, output_fd, connection):
    """Copies bytes between two file descriptors and a socket, until one side ends."""
    try:
        while True:
            for source in select.select([input_fd, connection.fileno()], [], [])[0]:
                data = os.read(source, 1 << 18)
                if not data:
                    return
                destination = connection.fileno() if source == input_fd else output_fd
                while data:
                    data = data[os.write(destination, data) :]
    except OSError:
        pass
