"""Reads and writes the XML documents of S3."""

from __future__ import annotations

from typing import Any
from xml.etree import ElementTree

from nova0.controller.api.aws.message import XML_DECLARATION, Response, escape
from nova0.controller.errors import AwsError
from nova0.system import bounded_xml
from nova0.system.threads import let_others

NAMESPACE = "http://s3.amazonaws.com/doc/2006-03-01/"
MAX_NODES = 50_000  # An upload can have 10,000 parts, and each has four elements.
MAX_DEPTH = 16
ALL_USERS = "http://acs.amazonaws.com/groups/global/AllUsers"
_GRANTEE = 'Grantee xmlns:xsi="http://www.w3.org/2001/XMLSchema-instance" xsi:type="{}"'
Element = ElementTree.Element


def document(root: str, content: Any, *, namespace: str = NAMESPACE, status: int = 200) -> Response:
    """Return an XML response. A dict becomes child elements, a list repeats its element, and None is omitted."""
    text = _render(f'{root} xmlns="{namespace}"' if namespace else root, content)
    return Response((XML_DECLARATION + text).encode(), status, {"Content-Type": "application/xml"})


def _render(tag: str, value: Any) -> str:
    if value is None:
        return ""
    if isinstance(value, list):
        return "".join(_render(tag, one) for one in value)
    if isinstance(value, dict):
        inner = "".join(_render(name, one) for name, one in value.items())
    else:
        inner = str(value).lower() if isinstance(value, bool) else escape(str(value))
    return f"<{tag}>{inner}</{tag.partition(' ')[0]}>"


def parse(body: bytes, root: str) -> Element:
    """Parse a request body and remove its namespaces. A DTD is refused, so entities are never expanded."""
    try:
        tree = bounded_xml.parse(body, max_nodes=MAX_NODES, max_depth=MAX_DEPTH, pause=let_others)
    except ValueError as error:
        raise malformed(str(error)) from None
    if tree.tag != root:
        raise malformed(f"its root must be {root}")
    return tree


def malformed(reason: str) -> AwsError:
    return AwsError("MalformedXML", f"The XML document is invalid: {reason}.")


def not_implemented(feature: str) -> AwsError:
    return AwsError("NotImplemented", f"nova0 does not support {feature}.", 501)


def owner(project_id: str) -> dict[str, str]:
    return {"ID": project_id, "DisplayName": project_id}


def tag_set(tags: dict[str, str]) -> dict[str, Any]:
    return {"Tag": [{"Key": key, "Value": value} for key, value in sorted(tags.items())]}


def read_tags(tree: Element) -> dict[str, str]:
    return unique_tags([(one.findtext("Key", ""), one.findtext("Value", "")) for one in tree.iter("Tag")])


def unique_tags(pairs: list[tuple[str, str]]) -> dict[str, str]:
    if len(tags := dict(pairs)) < len(pairs):
        raise AwsError("InvalidTag", "Two tags have the same key.")
    return tags


def acl(project_id: str, public: bool) -> Response:
    grants: list[dict[str, Any]] = [{_GRANTEE.format("CanonicalUser"): owner(project_id), "Permission": "FULL_CONTROL"}]
    if public:
        grants.append({_GRANTEE.format("Group"): {"URI": ALL_USERS}, "Permission": "READ"})
    return document("AccessControlPolicy", {"Owner": owner(project_id), "AccessControlList": {"Grant": grants}})


def is_public_acl(tree: Element, project_id: str) -> bool:
    """Return whether an ACL is equivalent to public-read. Refuse one that is not equivalent to private either."""
    grants = {
        (one.findtext("Grantee/URI") or one.findtext("Grantee/ID"), one.findtext("Permission"))
        for one in tree.iter("Grant")
    }
    others = {grant for grant in grants if grant[0] != project_id}
    if others - {(ALL_USERS, "READ")}:
        raise not_implemented("ACLs other than private and public-read")
    return bool(others)
