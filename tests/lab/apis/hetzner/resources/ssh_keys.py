"""SSH keys."""

import base64
import hashlib

from ..protocol import invalid, not_unique, route
from .base import Resource


class SshKey(Resource):
    kind = "ssh_key"
    filters = ("name", "fingerprint")
    has_actions = has_protection = False

    def __init__(self, project, body):
        super().__init__(project, body)
        self.public_key = body.get("public_key", str).strip()
        self.fingerprint = fingerprint_of(self.public_key)
        if any(other.fingerprint == self.fingerprint for other in project.all(self.kind)):
            raise not_unique("public_key", "SSH key with the same fingerprint already exists")

    def fields(self):
        return {"public_key": self.public_key, "fingerprint": self.fingerprint}


def fingerprint_of(public_key):
    try:
        algorithm, encoded = public_key.split()[:2]
        key = base64.b64decode(encoded, validate=True)
    except ValueError:
        raise invalid("public_key", "is not a public key in the format of OpenSSH")
    if not key.startswith(len(algorithm).to_bytes(4, "big") + algorithm.encode()):
        raise invalid("public_key", "is not a key of the type " + algorithm)
    return hashlib.md5(key).digest().hex(":")


@route("POST /ssh_keys")
def create(project, request):
    return {"ssh_key": SshKey(project, request.body).add()}
