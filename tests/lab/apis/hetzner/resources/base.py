"""The fields and calls that all kinds of resources share."""

import re

from ..labels import parse_selector, read_labels
from ..project import Action, page_of_actions
from ..protocol import ApiError, invalid, not_unique, page_of, route, timestamp

KINDS = []


class Resource:
    """A subclass checks a request in its constructor, and changes nothing. `add` then puts it into the project."""

    kind: str
    name_pattern = r"\S(.{0,126}\S)?"
    filters = ("name",)
    has_actions = True
    has_protection = True

    def __init_subclass__(cls):
        KINDS.append(cls.kind)
        add_routes(cls)

    def __init__(self, project, body):
        self.project, self.id = project, next(project.ids)
        self.name, self.labels = self.read_name(body), read_labels(body)
        self.created = timestamp()
        self.is_protected = False
        self.running_actions = set()
        project.check_limit(self.kind)

    def read_name(self, body):
        name = body.get("name", str)
        if not re.fullmatch(self.name_pattern, name):
            raise invalid("name", "is not a valid name of a " + self.kind)
        if any(other.name == name and other is not self for other in self.project.all(self.kind)):
            raise not_unique("name", "%s name is already used" % self.kind)
        return name

    def add(self):
        self.project.resources[self.kind][self.id] = self
        return self

    def remove(self):
        self.project.resources[self.kind].pop(self.id, None)

    def unlocked(self):
        """Returns the resource, unless an action on it is running."""
        if self.running_actions:
            raise ApiError("locked", "cannot perform operation because %s is locked" % self.kind)
        return self

    def update(self, body):
        """Labels replace all previous ones. Assumption: a running action does not prevent this."""
        name = self.read_name(body) if "name" in body else self.name
        self.labels = read_labels(body) if "labels" in body else self.labels
        self.name = name

    def delete(self):
        """Returns the body of the reply, or None."""
        self.remove()

    def fields(self):
        """Returns the JSON fields that only this kind has."""
        raise NotImplementedError

    def to_json(self):
        protection = {"protection": {"delete": self.is_protected}} if self.has_protection else {}
        common = {"id": self.id, "name": self.name, "labels": self.labels, "created": self.created}
        return {**common, **protection, **self.fields()}


def action_route(kind, name):
    """Registers `handler(resource, body)`, which returns an action or a list of them. The resource is not locked."""

    def register(handler):
        @route("POST /%ss/{id}/actions/%s" % (kind, name))
        def start(project, request):
            result = handler(project.find(kind, request.id).unlocked(), request.body)
            return {"actions" if isinstance(result, list) else "action": result}

        return handler

    return register


def add_routes(cls):
    kind, path = cls.kind, "/%ss" % cls.kind

    @route("GET " + path)
    def list_resources(project, request):
        selector = request.parameter("label_selector")
        matches = parse_selector(selector) if selector else lambda _: True
        items = [resource.to_json() for resource in project.all(kind) if matches(resource.labels)]
        return page_of(request, kind + "s", items, cls.filters)

    @route("GET %s/{id}" % path)
    def get(project, request):
        return {kind: project.find(kind, request.id)}

    @route("PUT %s/{id}" % path)
    def update(project, request):
        resource = project.find(kind, request.id)
        resource.update(request.body)
        return {kind: resource}

    @route("DELETE %s/{id}" % path)
    def delete(project, request):
        resource = project.find(kind, request.id).unlocked()
        if resource.is_protected:
            raise ApiError("protected", "%s is protected against deletion" % kind)
        return resource.delete()

    if cls.has_actions:

        @route("GET %s/{id}/actions" % path)
        def list_actions(project, request):
            resource = project.find(kind, request.id)
            return page_of_actions(project, request, lambda other: other is resource)

        @route("GET %s/actions" % path)
        def list_actions_of_kind(project, request):
            return page_of_actions(project, request, lambda other: other.kind == kind)

    if cls.has_protection:

        @action_route(kind, "change_protection")
        def change_protection(resource, body):
            is_protected = body.get("delete", bool, resource.is_protected)
            if kind == "server" and is_protected != body.get("rebuild", bool, resource.is_protected):
                raise invalid("rebuild", "delete and rebuild must have the same value")
            if kind == "primary_ip" and is_protected and resource.auto_delete:
                raise invalid("delete", "a Primary IP with auto_delete cannot be protected")
            resource.is_protected = is_protected
            return Action(resource.project, "change_protection", [resource])
