"""A DHCP server that gives each virtual machine the address of its `Spec`."""

import socket
import struct

from .interface import first_address

# Options and message types of RFC 2132.
SUBNET_MASK, ROUTER, DNS_SERVER, HOST_NAME, DOMAIN_NAME = 1, 3, 6, 12, 15
LEASE_TIME, MESSAGE_TYPE, SERVER_ID, END = 51, 53, 54, 255
DISCOVER, OFFER, REQUEST, ACK = b"\x01", b"\x02", b"\x03", b"\x05"
MAGIC_COOKIE = b"\x63\x82\x53\x63"


def parse_options(request):
    options, at = {}, 240
    while at + 1 < len(request) and request[at] != END:
        if request[at]:
            options[request[at]] = request[at + 2 : at + 2 + request[at + 1]]
            at += 1 + request[at + 1]
        at += 1
    return options


def build_reply(request, message_type, spec):
    ip, router = socket.inet_aton(spec.ip), socket.inet_aton(first_address(spec.subnet))
    reply = struct.pack("!BBBB4sHH4s4s4s4s", 2, 1, 6, 0, request[4:8], 0, 0x8000, bytes(4), ip, router, bytes(4))
    reply += request[28:44] + bytes(192) + MAGIC_COOKIE
    options = {
        MESSAGE_TYPE: message_type,
        SERVER_ID: router,
        LEASE_TIME: struct.pack("!I", 3600),
        SUBNET_MASK: spec.subnet.netmask.packed,
        ROUTER: router,
        DNS_SERVER: router,
        HOST_NAME: spec.hostname.encode(),
        DOMAIN_NAME: spec.domain.encode(),
    }
    for code, value in options.items():
        reply += bytes([code, len(value)]) + value
    return reply + bytes([END])


def serve_dhcp(device, spec_with_mac):
    """Answers requests on a network device. `spec_with_mac(mac)` returns the `Spec` of a machine, or None."""
    server = socket.socket(socket.AF_INET, socket.SOCK_DGRAM)
    server.setsockopt(socket.SOL_SOCKET, socket.SO_BROADCAST, 1)
    server.setsockopt(socket.SOL_SOCKET, socket.SO_BINDTODEVICE, device.encode())
    server.bind(("", 67))
    while True:
        request = server.recv(2048)
        spec = spec_with_mac(request[28:34].hex(":"))
        reply_type = {DISCOVER: OFFER, REQUEST: ACK}.get(parse_options(request).get(MESSAGE_TYPE))
        if spec and reply_type:
            server.sendto(build_reply(request, reply_type, spec), ("255.255.255.255", 68))
