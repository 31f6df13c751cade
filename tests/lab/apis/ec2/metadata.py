"""The instance metadata service, IMDSv2."""

import base64
import json
import time
import urllib.parse
import uuid
from http.server import BaseHTTPRequestHandler

from .protocol import timestamp


def handler_class(instance):
    """Returns the request handler of one instance. It has no tokens yet."""
    return type("InstanceHandler", (Handler,), {"instance": instance, "token_expiry": {}})


class Handler(BaseHTTPRequestHandler):
    protocol_version = "HTTP/1.1"
    instance: object  # both are set by `handler_class`
    token_expiry: dict[str, float]

    def log_message(self, *_):
        pass

    def reply(self, status, body=b"", headers=()):
        body = body.encode() if isinstance(body, str) else body
        self.send_response(status)
        self.send_header("Content-Type", "text/plain")
        self.send_header("Content-Length", str(len(body)))
        self.send_header("Server", "EC2ws")
        for name, value in headers:
            self.send_header(name, value)
        self.end_headers()
        self.wfile.write(body)

    def do_PUT(self):
        ttl = self.headers.get("X-aws-ec2-metadata-token-ttl-seconds", "")
        if self.headers.get("X-Forwarded-For"):
            return self.reply(403)
        if self.path != "/latest/api/token":
            return self.reply(405)
        if not ttl.isdigit() or not 1 <= int(ttl) <= 21600:
            return self.reply(400)
        token = uuid.uuid4().hex + "=="
        self.token_expiry[token] = time.time() + int(ttl)
        # Clients cache the token for this time.
        self.reply(200, token, [("x-aws-ec2-metadata-token-ttl-seconds", ttl)])

    def is_authorized(self):
        token = self.headers.get("X-aws-ec2-metadata-token")
        if token is None:
            return self.instance.model.metadata_options.http_tokens != "required"
        return self.token_expiry.get(token, 0) >= time.time()

    def do_GET(self):
        if not self.is_authorized():
            return self.reply(401)
        parts = [urllib.parse.unquote(part) for part in self.path.split("?")[0].split("/") if part]
        if not parts:
            return self.reply(200, "latest")
        node = tree(self.instance)
        for part in parts[1:]:
            node = node.get(part) if isinstance(node, dict) else None
            if node is None:
                return self.reply(404)
        if isinstance(node, dict):
            node = "\n".join(name + ("/" if isinstance(child, dict) else "") for name, child in node.items())
        self.reply(200, node)


def tree(instance):
    """Returns all paths below /latest, as nested dictionaries."""
    model = instance.model
    identity = {
        "instanceId": instance.id,
        "region": model.region_name,
        "availabilityZone": model.availability_zone,
        "privateIp": instance.ip,
        "imageId": model.image_id,
        "instanceType": model.instance_type,
        "accountId": model.owner_id,
        "architecture": "x86_64",
        "pendingTime": timestamp(instance.times["asked"]),
    }
    root = {
        "meta-data": meta_data(instance),
        "dynamic": {"instance-identity": {"document": json.dumps(identity, indent=1)}},
    }
    if model.user_data:
        root["user-data"] = decode_user_data(model.user_data)
    return root


def meta_data(instance):
    account, model, subnet = instance.account, instance.model, instance.subnet
    nic, hostname = model.nics[0], instance.hostname + ".ec2.internal"
    interface = {
        "subnet-id": subnet.id,
        "vpc-id": subnet.vpc_id,
        "local-ipv4s": instance.ip,
        "subnet-ipv4-cidr-block": str(subnet.cidr_block),
    }
    data = {
        "instance-id": instance.id,
        "ami-id": model.image_id,
        "instance-type": model.instance_type,
        "local-ipv4": instance.ip,
        "local-hostname": hostname,
        "hostname": hostname,
        "ami-launch-index": str(model.ami_launch_index),
        "instance-life-cycle": model.lifecycle or "on-demand",
        "mac": nic.mac_address,
        "security-groups": "\n".join(group.name for group in model.security_groups),
        "placement": {"availability-zone": model.availability_zone, "region": model.region_name},
        "services": {"domain": "amazonaws.com", "partition": "aws"},
        "block-device-mapping": {"root": model.root_device_name, "ami": model.root_device_name},
        "network": {"interfaces": {"macs": {nic.mac_address: interface}}},
    }
    if "rebalance" in instance.times:
        notice = {"noticeTime": timestamp(instance.times["rebalance"])}
        data["events"] = {"recommendations": {"rebalance": json.dumps(notice)}}
    if model.key_name in account.public_keys:
        data["public-keys"] = {"0": {"openssh-key": account.public_keys[model.key_name]}}
    if model.public_ip:
        data["public-ipv4"] = model.public_ip
    if model.metadata_options.instance_metadata_tags == "enabled":
        data["tags"] = {"instance": {tag["key"]: tag["value"] for tag in model.get_tags()}}
    if role := instance.role():
        data["iam"] = iam_data(instance, *role)
    if account.host.is_virtual:  # a real cloud-init reads more
        interface.update({"device-number": "0", "interface-id": nic.id, "mac": nic.mac_address})
        if model.key_name:
            data["public-keys"] = PublicKeys(model.key_name, account.host.public_key())
    return data


def iam_data(instance, profile_arn, role_name):
    credentials = {
        "Code": "Success",
        "Type": "AWS-HMAC",
        "LastUpdated": timestamp(time.time()),
        "AccessKeyId": instance.access_key,
        "SecretAccessKey": "lab",
        "Token": "lab",
        "Expiration": timestamp(time.time() + 6 * 3600),
    }
    return {
        "info": json.dumps({"Code": "Success", "InstanceProfileArn": profile_arn}),
        "security-credentials": {role_name: json.dumps(credentials, indent=1)},
    }


class PublicKeys(dict):
    """EC2 lists `0=NAME` under public-keys/ and serves the key under public-keys/0/."""

    def __init__(self, name, key):
        super().__init__({"0=" + name: ""})
        self.key = key

    def get(self, name, default=None):
        return {"openssh-key": self.key} if name == "0" else default


def decode_user_data(user_data):
    raw = user_data if isinstance(user_data, bytes) else str(user_data).encode()
    try:
        return base64.b64decode(raw, validate=True)
    except ValueError:
        return raw
