"""Reads and writes the XML documents of S3."""

from __future__ import annotations

from typing import Any
from xml.etree import ElementTree

import msgspec
from msgspec import inspect

from nova0.controller.api.aws.message import XML_DECLARATION, Response, escape
from nova0.controller.errors import AwsError
from nova0.controller.s3 import acls, errors
from nova0.controller.s3.settings import Document
from nova0.controller.s3.tables import Attributes, BucketRow
from nova0.system import bounded_xml
from nova0.system.threads import let_others

NAMESPACE = "http://s3.amazonaws.com/doc/2006-03-01/"
MAX_NODES = 50_000  # An upload can have 10,000 parts, and each has four elements.
MAX_DEPTH = 16
INLINE = ""  # The children under this name appear without an element around them.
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
    return inner if tag == INLINE else f"<{tag}>{inner}</{tag.partition(' ')[0]}>"


def parse(body: bytes, root: str) -> Element:
    """Parse a request body and remove its namespaces. A DTD is refused, so entities are never expanded."""
    try:
        tree = bounded_xml.parse(body, max_nodes=MAX_NODES, max_depth=MAX_DEPTH, pause=let_others)
    except ValueError as error:
        raise errors.malformed(str(error)) from None
    if tree.tag != root:
        raise errors.malformed(f"its root must be {root}")
    return tree


def convert(tree: Element, shape: type[Document]) -> Document:
    """Convert an element to a struct, and refuse children that the struct does not have."""
    try:
        return msgspec.convert(_plain(tree, inspect.type_info(shape)), shape, strict=False)
    except msgspec.ValidationError as error:
        raise errors.malformed(str(error)) from None


def _plain(element: Element, kind: inspect.Type) -> Any:
    kind = kind.types[0] if isinstance(kind, inspect.UnionType) else kind  # The other type is None.
    fields = {one.encode_name: one.type for one in kind.fields} if isinstance(kind, inspect.StructType) else {}
    found: dict[str, Any] = {}
    for child in element:
        if isinstance(field := fields.get(child.tag), inspect.ListType):
            found.setdefault(child.tag, []).append(_plain(child, field.item_type))
        elif field is None or child.tag in found:
            raise errors.malformed(f"the element {child.tag} is unknown or repeated in {element.tag}")
        else:
            found[child.tag] = _plain(child, field)
    text = element.text or ""
    return found if fields and not text.strip() else text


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


def acl(bucket: BucketRow, attributes: Attributes | None = None) -> Response:
    """Return the effective ACL of an object or, without `attributes`, of the bucket."""
    project_id = acls.owner(bucket, attributes)
    grants = [
        {**_grantee(name), "Permission": permission}
        for name, permission in [(project_id, "FULL_CONTROL"), *acls.effective(bucket, attributes)]
    ]
    return document("AccessControlPolicy", {"Owner": owner(project_id), "AccessControlList": {"Grant": grants}})


def _grantee(name: str) -> dict[str, dict[str, str]]:
    is_group = name.startswith("http://")
    return {_GRANTEE.format("Group"): {"URI": name}} if is_group else {_GRANTEE.format("CanonicalUser"): owner(name)}


def canned_acl(tree: Element, bucket: BucketRow, attributes: Attributes | None) -> str:
    """Return the canned ACL to which a document is equivalent, or refuse the document."""
    grants = {
        (one.findtext("Grantee/URI") or one.findtext("Grantee/ID"), one.findtext("Permission"))
        for one in tree.iter("Grant")
    }
    others = {grant for grant in grants if grant[0] != acls.owner(bucket, attributes)}
    for name in acls.CANNED:
        if others == set(acls.expand(name, bucket, attributes)):
            return name
    raise errors.not_implemented("grants that differ from all canned ACLs; use a bucket policy")
