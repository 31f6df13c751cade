"""The rules of labels, and label selectors."""

import re

from .protocol import invalid

NAME = r"[a-zA-Z0-9](?:[a-zA-Z0-9_.-]{0,61}[a-zA-Z0-9])?"
DNS_LABEL = r"[a-z0-9](?:[a-z0-9-]{0,61}[a-z0-9])?"
KEY = rf"(?:(?=[^/]{{1,253}}/){DNS_LABEL}(?:\.{DNS_LABEL})*/)?{NAME}"
VALUE = rf"(?:{NAME})?"


def read_labels(body):
    labels = body.get("labels", dict, {})
    for key, value in labels.items():
        if not re.fullmatch(KEY, key) or key.startswith("hetzner.cloud/"):
            raise invalid("labels", "the key %r is not correctly formatted" % key)
        if not isinstance(value, str) or not re.fullmatch(VALUE, value):
            raise invalid("labels", "the value %r of %s is not correctly formatted" % (value, key))
    return labels


def parse_selector(text):
    """Returns a function that says whether labels match the selector."""
    # A comma in parentheses separates values, not expressions.
    conditions = [parse_expression(expression.strip()) for expression in re.split(r",(?![^()]*\))", text)]
    return lambda labels: all(condition(labels) for condition in conditions)


def parse_expression(text):
    if match := re.fullmatch(rf"(!?)({KEY})", text):
        return lambda labels: (match[2] in labels) != bool(match[1])
    if match := re.fullmatch(rf"({KEY}) *(==?|!=) *({VALUE})", text):
        return lambda labels: (labels.get(match[1]) == match[3]) != (match[2] == "!=")
    if match := re.fullmatch(rf"({KEY}) +(in|notin) *\( *({VALUE}(?: *, *{VALUE})*) *\)", text):
        values = [value.strip() for value in match[3].split(",")]
        return lambda labels: (labels.get(match[1]) in values) == (match[2] == "in")
    raise invalid("label_selector", "invalid expression %r" % text)
