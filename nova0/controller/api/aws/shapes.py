"""Converts Query API requests and responses according to model.json, which scripts/aws-model generates.

A shape is the name of a scalar type, a list `[item tag, shape]`, or the name of a structure. A structure maps each
member to its name on the wire and its shape.
"""

from __future__ import annotations

import base64
import re
from pathlib import Path
from typing import Any

import msgspec

from nova0.controller.api.aws.message import escape
from nova0.controller.errors import AwsError
from nova0.controller.numbers import signed

MAX_DEPTH = 12
MAX_TEXT = 1024
MAX_LABEL = 255  # This limits names and descriptions, as in the OpenStack APIs.
_IAM_TEXT = re.compile("[^\x00-\x08\x0b\x0c\x0e-\x1f\x7f-\x9f\ufffe\uffff]{0,1000}")
_MODEL = msgspec.json.decode(Path(__file__).with_name("model.json").read_bytes())
_INPUTS: dict[str, dict[str, list[Any]]] = _MODEL["inputs"]
_OUTPUTS: dict[str, dict[str, list[Any]]] = _MODEL["outputs"]
_CONTROL = re.compile("[\x00-\x1f\x7f-\x9f\u2028\u2029\ufffe\uffff]")
_NOT_IN_XML = re.compile("[\x00-\x08\x0b\x0c\x0e-\x1f\ufffe\uffff]")


def parse(action: str, fields: dict[str, str]) -> dict[str, Any]:
    """Return the parameters of a request by their member names. Raise AwsError for an unknown or invalid one."""
    tree: dict[str, Any] = {}
    for name, text in fields.items():
        *parents, last = name.lower().split(".", MAX_DEPTH)
        node = tree
        for parent in parents:
            if not isinstance(node := node.setdefault(parent, {}), dict):
                raise _unknown(name)
        if node.setdefault(last, text) is not text:
            raise _unknown(name)
    parsed: dict[str, Any] = _parse(_MODEL["actions"][action][0], tree, "")
    return parsed


def _parse(shape: Any, node: Any, path: str) -> Any:
    if isinstance(shape, list):
        if isinstance(node, dict) and node.keys() == {"member"}:  # IAM writes Tags.member.1 where EC2 writes Tag.1.
            node = node["member"]
        if isinstance(node, str):  # Some clients send an empty list as an empty value, or one item without an index.
            return [_parse(shape[1], node, path)] if node else []
        for index in node:
            if not re.fullmatch("[0-9]{1,6}", index):
                raise _unknown(f"{path}.{index}")
        return [_parse(shape[1], node[index], path) for index in sorted(node, key=int)]
    if shape not in _INPUTS:
        if not isinstance(node, str):
            raise _unknown(f"{path}.{next(iter(node))}")
        return _scalar(shape, node, path)
    if isinstance(node, str) and node:
        raise _invalid(path, "it must have members")
    members = _INPUTS[shape]
    for name in set(node) - members.keys():
        raise _unknown(f"{path}.{name}".lstrip("."))
    if shape.startswith("query.") and "description" in members:  # IAM allows longer descriptions than EC2.
        members = members | {"description": ["Description", "iam text"]}
    return {
        members[name][0]: _parse(members[name][1], node[name], f"{path}.{members[name][0]}".lstrip("."))
        for name in node
    }


def _scalar(kind: str, text: str, path: str) -> Any:
    if kind == "boolean":
        if text.lower() not in ("true", "false"):
            raise _invalid(path, "it must be true or false")
        return text.lower() == "true"
    if kind in ("integer", "long"):
        if (number := signed(text)) is None or abs(number) >= 2**31:
            raise _invalid(path, "it must be a 32-bit integer")
        return number
    if kind == "blob":
        try:
            return base64.b64decode("".join(text.split()), validate=True)
        except ValueError:
            raise _invalid(path, "it must be base64") from None
    if kind == "iam text":
        if not _IAM_TEXT.fullmatch(text):
            raise _invalid(path, "it can have at most 1000 characters, and no control characters but tabs and newlines")
        return text
    limit = MAX_LABEL if path.endswith(("Name", "Description", "Description.Value")) else MAX_TEXT
    if not path.endswith(("UserData", "PolicyDocument")) and (len(text) > limit or _CONTROL.search(text)):
        raise _invalid(path, f"it can have at most {limit} characters, and no control characters")
    return text


def render(action: str, result: dict[str, Any]) -> str:
    """Return the XML elements of a result. An action without an output shape returns true, as on AWS."""
    if (shape := _MODEL["actions"][action][1]) is None:
        return "<return>true</return>"
    xml = _render(shape, result)
    return xml if xml.isprintable() else _NOT_IN_XML.sub("?", xml).replace("\r", "&#13;")


def _render(shape: Any, value: Any) -> str:
    if type(shape) is list:
        return "".join([f"<{shape[0]}>{_render(shape[1], item)}</{shape[0]}>" for item in value])
    if (members := _OUTPUTS.get(shape)) is None:
        return _text(value)
    xml = ""
    for name, member in value.items():
        if member is not None:
            tag, inner = members[name]
            if inner == "boolean":
                member = "true" if member else "false"
            elif type(member) is not str or "&" in member or "<" in member or ">" in member:
                member = _render(inner, member)
            xml += f"<{tag}>{member}</{tag}>"
    return xml


def _text(value: Any) -> str:
    text = str(value)
    return escape(_NOT_IN_XML.sub("?", text)) if "&" in text or "<" in text or ">" in text else text


def _unknown(name: str) -> AwsError:
    return AwsError("UnknownParameter", f"The parameter {name} is not recognized")


def _invalid(path: str, reason: str) -> AwsError:
    return AwsError("InvalidParameterValue", f"The parameter {path} is invalid: {reason}.")
