"""The HTTP server of the metadata service. The API supplies its responses."""

import socket
from http.server import ThreadingHTTPServer

METADATA_IP = "169.254.169.254"


class MetadataServer(ThreadingHTTPServer):
    """Listens in the network namespace of the thread that creates it."""

    daemon_threads = True

    def __init__(self, handler_for):
        """`handler_for(ip)` returns the class of request handlers for the machine with that address."""
        self.handler_for = handler_for
        super().__init__((METADATA_IP, 80), None)

    def server_bind(self):  # without the lookup of the host name in the base class
        self.socket.setsockopt(socket.SOL_SOCKET, socket.SO_REUSEADDR, 1)
        self.socket.bind(self.server_address)
        self.server_name, self.server_port = self.server_address

    def finish_request(self, request, client_address):
        self.handler_for(client_address[0])(request, client_address, self)

    def run(self):
        """Serves requests until `shutdown`."""
        self.serve_forever(0.2)
        self.server_close()
