"""Authorization of the hypervisor's requests.

This module lists the permissions that a request needs: actions, resources and condition keys, as in the Service Authorization Reference.
An evaluator that Kit did not write decides if the caller's policies grant them.
"""
import functools
import json
import os
import re
import subprocess
import threading

from moto.core import DEFAULT_ACCOUNT_ID as ACCOUNT
from moto.ec2.models import ec2_backends
from moto.elbv2.models import elbv2_backends
from moto.iam.models import iam_backends

EC2_TYPES = {"ami": "image", "eipalloc": "elastic-ip", "eni": "network-interface", "i": "instance", "igw": "internet-gateway",
             "nat": "natgateway", "rtb": "route-table", "sg": "security-group", "snap": "snapshot", "subnet": "subnet",
             "vol": "volume", "vpc": "vpc"}
CREATED_TYPES = {"CreateInternetGateway": "internet-gateway", "CreateNatGateway": "natgateway", "CreateNetworkInterface": "network-interface",
                 "CreateRouteTable": "route-table", "CreateSecurityGroup": "security-group", "CreateSnapshot": "snapshot",
                 "CreateSubnet": "subnet", "CreateVolume": "volume", "CreateVpc": "vpc"}


def resource(kind, arn, **context):
    return {"type": kind, "arn": arn, "context": context}


def tags_in(params, prefix):
    """Returns the tags of the parameters PREFIX.N.Key and PREFIX.N.Value."""
    keys = [name for name in params if re.fullmatch(re.escape(prefix) + r"\.\d+\.Key", name)]
    return {params[name]: params.get(name[:-len("Key")] + "Value", "") for name in keys}


def request_tags(tags):
    return {"aws:TagKeys": list(tags), **{"aws:RequestTag/" + key: value for key, value in tags.items()}} if tags else {}


def resource_tags(tags):
    return {"aws:ResourceTag/" + key: value or "" for key, value in tags.items()}


def role_arn(name):
    return "arn:aws:iam::%s:role/%s" % (ACCOUNT, name)


def pass_role(name):
    return "iam:PassRole", [resource("role", role_arn(name), **{"iam:PassedToService": "ec2.amazonaws.com"})]


def ec2_arn(region, kind, name):
    return "arn:aws:ec2:%s:%s:%s/%s" % (region, "" if kind in ("image", "snapshot") else ACCOUNT, kind, name)


def ec2_ids(backend, params):
    """Returns the IDs of the resources that a request names, also through an association. The source of a rule is not among them."""
    ids = [value for name, value in params.items() if re.search(r"Id(\.\d+)?$", name) and not name.startswith("IpPermissions.")]
    association = params.get("AssociationId")
    ids += [table.id for table in backend.route_tables.values() if association in table._associations]
    for address in backend.addresses:
        if association and address.association_id == association:
            ids += [address.allocation_id, address.eni.id]
    return [one for one in ids if one.split("-")[0] in EC2_TYPES]


def launched_types(params):
    types = ["instance", "volume"]
    if not any(name.endswith(".NetworkInterfaceId") for name in params):
        types.append("network-interface")
    return types + ["spot-instances-request"] * is_spot(params)


def is_spot(params):
    return params.get("InstanceMarketOptions.MarketType") == "spot"


def ec2_permissions(region, action, params):
    backend = ec2_backends[ACCOUNT][region]
    changed_tags = request_tags(tags_in(params, "Tag"))
    resources, implied = [], []
    for one in ec2_ids(backend, params):
        kind = EC2_TYPES[one.split("-")[0]]
        resources.append(resource(kind, ec2_arn(region, kind, one), **resource_tags(backend.tags.get(one, {})), **changed_tags))
    for kind, name in ("key-pair", params.get("KeyName")), ("placement-group", params.get("Placement.GroupName")):
        if name:
            resources.append(resource(kind, ec2_arn(region, kind, name)))
    specifications = {value: name[:-len("ResourceType")] + "Tag" for name, value in params.items() if name.endswith(".ResourceType")}
    created = launched_types(params) if action == "RunInstances" else [CREATED_TYPES[action]] if action in CREATED_TYPES else []
    for kind in created:
        # Only the new resource has the tags of the request.
        tags = request_tags(tags_in(params, specifications.get(kind, "none")))
        new = resource(kind, ec2_arn(region, kind, "new"), **tags)
        if kind == "instance":
            new["context"]["ec2:InstanceType"] = params.get("InstanceType", "m1.small")
            new["context"]["ec2:MetadataHttpTokens"] = params.get("MetadataOptions.HttpTokens", "optional")
        resources.append(new)
        if tags:
            implied.append(("ec2:CreateTags", [resource(kind, new["arn"], **tags, **{"ec2:CreateAction": action})]))
    profile = iam_backends[ACCOUNT]["aws"].instance_profiles.values()
    for one in [one for one in profile if one.name == params.get("IamInstanceProfile.Name")]:
        implied += [pass_role(role.name) for role in one.roles]
    return [("ec2:" + action, resources)] + implied


def iam_permissions(action, params):
    name, profile = params.get("RoleName"), params.get("InstanceProfileName")
    role = next((role for role in iam_backends[ACCOUNT]["aws"].roles.values() if role.name == name), None)
    boundary = params.get("PermissionsBoundary") or role and role.permissions_boundary_arn
    resources = [resource("role", role_arn(name), **({"iam:PermissionsBoundary": boundary} if boundary else {}))] if name else []
    if name and "PolicyArn" in params:
        resources[0]["context"]["iam:PolicyARN"] = params["PolicyArn"]
    if profile:
        resources.append(resource("instance-profile", "arn:aws:iam::%s:instance-profile/%s" % (ACCOUNT, profile)))
    implied = [pass_role(name)] if action == "AddRoleToInstanceProfile" else []
    if action == "CreateRole" and tags_in(params, "Tags.member"):
        implied.append(("iam:TagRole", resources))
    return [("iam:" + action, resources)] + implied


def load_balancing_permissions(region, action, params):
    tags_of = elbv2_backends[ACCOUNT][region].tagging_service.get_tag_dict_for_resource
    tags = request_tags(tags_in(params, "Tags.member"))
    arns = [value for name, value in params.items() if name in ("ListenerArn", "LoadBalancerArn", "TargetGroupArn")]
    resources = [resource(arn.split(":")[5].split("/")[0], arn, **resource_tags(tags_of(arn)), **tags) for arn in arns]
    new = {"CreateLoadBalancer": "loadbalancer/net", "CreateTargetGroup": "targetgroup"}.get(action)
    if new:
        arn = "arn:aws:elasticloadbalancing:%s:%s:%s/%s/new" % (region, ACCOUNT, new, params.get("Name"))
        resources.append(resource(new.split("/")[0], arn, **tags))
    permissions = [("elasticloadbalancing:" + action, resources)]
    # The evaluator's data has AddTags only for load balancers.
    if tags and action == "CreateLoadBalancer":
        tagged = resource("loadbalancer", arn, **tags, **{"elasticloadbalancing:CreateAction": action})
        permissions.append(("elasticloadbalancing:AddTags", [tagged]))
    return permissions


def permissions_of(service, region, action, params):
    """Returns the actions that a request needs, each with its resources."""
    if service == "ec2":
        return ec2_permissions(region, action, params)
    if service == "iam":
        return iam_permissions(action, params)
    if service == "elasticloadbalancing":
        return load_balancing_permissions(region, action, params)
    if service == "secretsmanager":
        # The ARN of a secret ends with six random characters.
        arn = "arn:aws:secretsmanager:%s:%s:secret:%s-AbCdEf" % (region, ACCOUNT, params.get("SecretId") or params.get("Name"))
        return [("secretsmanager:" + action, [resource("secret", arn)])]
    if service == "servicequotas":
        arn = "arn:aws:servicequotas:%s:%s:%s/%s" % (region, ACCOUNT, params.get("ServiceCode"), params.get("QuotaCode"))
        return [("servicequotas:" + action, [resource("quota", arn)])]
    arn = "arn:aws:cloudformation:%s:%s:stack/%s/id" % (region, ACCOUNT, params.get("StackName"))
    return [("cloudformation:" + action, [resource("stack", arn)])]


def linked_service(action, params):
    """Returns the service whose service-linked role a request needs. The first such request of an account creates the role with the
    permissions of its caller. Sources: "Using service-linked roles" in the User Guides of VPC, EC2 and Elastic Load Balancing."""
    if action == "RunInstances" and is_spot(params):
        return "spot.amazonaws.com"
    if action == "CreateNatGateway" and params.get("AvailabilityMode") == "regional":
        return "ec2-nat-gateway.amazonaws.com"
    return "elasticloadbalancing.amazonaws.com" if action == "CreateLoadBalancer" else None


class Authorizer:
    """Knows the policies of access keys. A key without policies is the account's root user."""

    def __init__(self, packages):
        self.packages = packages
        self.user_policies = {}  # by access key
        self.linked_services = set()
        self.lock = threading.Lock()
        self.evaluator = None

    def caller(self, key, role_name):
        """Returns the principal and the policies of a machine's role, or of an access key. None for the root user."""
        if not role_name:
            policies = self.user_policies.get(key)
            return policies and {"principal": "arn:aws:iam::%s:user/%s" % (ACCOUNT, key), "policies": policies}
        iam = iam_backends[ACCOUNT]["aws"]
        role = next((role for role in iam.roles.values() if role.name == role_name), None)
        boundary = role and iam.managed_policies.get(role.permissions_boundary_arn)
        return {"principal": role_arn(role_name), "policies": [json.loads(text) for text in role.policies.values()] if role else [],
                "boundary": boundary and json.loads(boundary.document)}

    def denial(self, key, role_name, service, region, action, params):
        """Returns why a request is denied, in the words of AWS, or None."""
        caller = self.caller(key, role_name)
        linked = linked_service(action, params)
        permissions = permissions_of(service, region, action, params) if caller else []
        if caller and linked and linked not in self.linked_services:
            role = resource("role", role_arn("aws-service-role/%s/AWSServiceRole" % linked), **{"iam:AWSServiceName": linked})
            permissions.append(("iam:CreateServiceLinkedRole", [role]))
        for name, resources in permissions:
            question = {**caller, "action": name, "resources": resources, "context": {"aws:RequestedRegion": region}}
            denied = self.evaluate(json.dumps(question))
            if denied:
                return "User: %s is not authorized to perform: %s on resource: %s" % (caller["principal"], name, denied)
        self.linked_services.add(linked)
        return None

    @functools.lru_cache(maxsize=4096)
    def evaluate(self, question):
        with self.lock:
            if not self.evaluator:
                script = os.path.join(os.path.dirname(os.path.abspath(__file__)), "iam-evaluator.mjs")
                self.evaluator = subprocess.Popen(["node", script, self.packages], stdin=subprocess.PIPE, stdout=subprocess.PIPE, text=True)
            print(question, file=self.evaluator.stdin, flush=True)
            return json.loads(self.evaluator.stdout.readline())
