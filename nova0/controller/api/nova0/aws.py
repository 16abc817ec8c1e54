"""The endpoints of the AWS APIs, the S3 quotas, and the access to buckets that the web UI uses.

The handlers import S3, so that a cloud that does not use it never loads it.
"""

from __future__ import annotations

import mimetypes
from collections.abc import Iterator
from contextlib import closing
from typing import Any

from nova0.config import CONF
from nova0.controller.api.aws import routing  # noqa: F401 - It declares the options of [aws].
from nova0.controller.api.http import bodies
from nova0.controller.api.request import Answer, Request
from nova0.controller.api.resource import route
from nova0.controller.auth.aws_policy.requester import Requester, account_id
from nova0.controller.errors import ApiError, BadRequest, Conflict, Forbidden
from nova0.controller.formats import validation as v
from nova0.controller.formats.times import timestamp
from nova0.controller.s3.spec import MAX_KEY_BYTES, SPEC
from nova0.controller.specs import registry

PAGE_SIZE = 200
_KEY = {"type": "string", "maxLength": MAX_KEY_BYTES, "pattern": r"[^\x00]*"}
_LIMITS = v.obj({one.name: {"type": ["integer", "null"], "minimum": -1, "maximum": 2**31 - 1} for one in SPEC.quotas})
_BYTES = "application/octet-stream"


@route("GET", "/aws", needs="reader", returns={"account_id": str, "region": str, "endpoint": str, "endpoints": object})
def show_settings(request: Request) -> dict[str, Any]:
    """Return the settings for an AWS client. `endpoints` has the APIs that are enabled, with their preferred URL."""
    shared, own = request.services.public_url, request.services.own_urls
    endpoints = {name: own.get(name, shared) for name in registry.aws_apis() if name in CONF.aws.apis}
    return {
        "account_id": account_id(request.project_id),
        "region": CONF.aws.region,
        "endpoint": shared,
        "endpoints": endpoints,
    }


@route("GET", "/s3-quotas/<project_id>", needs="reader", returns={"limits": object, "used": object})
def show_quotas(request: Request, project_id: str) -> dict[str, Any]:
    from nova0.controller.s3 import quotas

    return quotas.get(request, project_id)


@route("PUT", "/s3-quotas/<project_id>", needs="admin", body=_LIMITS, returns={"limits": object, "used": object})
def update_quotas(request: Request, project_id: str) -> dict[str, Any]:
    """Set limits. The value -1 means unlimited, and null restores the configured default."""
    from nova0.controller.s3 import quotas

    return quotas.update(request, project_id, request.body)


@route("GET", "/buckets", needs="reader", returns={"buckets": list})
def list_buckets(request: Request) -> dict[str, Any]:
    from nova0.controller.s3 import access, buckets

    return {
        "buckets": [
            {
                "name": row.name,
                "objects": row.objects,
                "size": row.size,
                "public": access.is_public(row),
                "versioning": row.settings.versioning.status if row.settings.versioning else None,
                "created_at": timestamp(row.created_at),
            }
            for row in buckets.owned(request)
        ]
    }


@route(
    "GET",
    "/buckets/<name>/objects",
    needs="reader",
    query={"prefix": _KEY, "marker": _KEY},
    returns={"objects": list, "prefixes": list, "next_marker": (str, None)},
)
def list_objects(request: Request, name: str) -> dict[str, Any]:
    """List one page of the objects and directories under a prefix."""
    from nova0.controller.s3 import listing

    prefix, marker = request.query.get("prefix") or "", request.query.get("marker") or ""
    page = listing.page(_caller(request), name, listing.Query(prefix, "/", marker, PAGE_SIZE))
    found = [{"key": row.key, "size": row.size, "modified_at": timestamp(row.modified_at)} for row in page.objects]
    return {"objects": found, "prefixes": page.prefixes, "next_marker": page.next_marker}


@route("GET", "/buckets/<name>/content", needs="reader", query={"key": _KEY}, gives=_BYTES, returns=object)
def download(request: Request, name: str) -> Answer:
    from nova0.controller.s3 import objects

    row, reader = objects.open_for_reading(_caller(request), name, request.query.get("key") or "")

    def blocks() -> Iterator[bytes]:
        with closing(reader):
            yield from reader.read(0, row.size)

    headers = {"Content-Type": _BYTES, "Content-Length": str(row.size), "X-Content-Type-Options": "nosniff"}
    return Answer(blocks(), headers=headers)


@route("POST", "/buckets", needs="member", success=204, also=(409,), body=v.obj({"name": v.NAME}, ["name"]))
def create_bucket(request: Request) -> None:
    from nova0.controller.s3 import buckets
    from nova0.controller.s3.settings import Settings

    _require_s3()
    buckets.create(request, request.body["name"], region="", settings=Settings(), tags={})


@route("DELETE", "/buckets/<name>", needs="member", success=204, also=(409,))
def delete_bucket(request: Request, name: str) -> None:
    """Delete a bucket, which must be empty."""
    from nova0.controller.s3 import buckets

    buckets.delete(_caller(request), name)


@route("DELETE", "/buckets/<name>/objects", needs="member", success=204)
def empty_bucket(request: Request, name: str) -> None:
    """Permanently delete all objects of a bucket, with their versions and delete markers."""
    from nova0.controller.s3 import buckets

    buckets.empty(_caller(request), name)


@route(
    "PUT",
    "/buckets/<name>/content",
    needs="member",
    success=204,
    raw=True,
    also=(408, 409, 411),
    query={"key": _KEY},
    content_types=(_BYTES,),
)
def upload(request: Request, name: str) -> None:
    """Store a new private object. Its content type follows from its key, and it never replaces another object."""
    from nova0.controller.s3 import files, objects
    from nova0.controller.s3.tables import Attributes

    def refuse_existing(current: object) -> None:
        if current:
            raise Conflict(f"The object {key} already exists. Rename the file, or delete the object first.")

    try:
        _require_s3()
        key, length = _key(request), bodies.declared_length(request.environ)
        if length is None:
            raise ApiError(411, "An object must be sent with a Content-Length.")
        content_type = mimetypes.types_map.get("." + key.rpartition(".")[2].lower(), _BYTES)
        content = files.Content(pieces=request.stream(), length=length)
        objects.put(
            _caller(request), name, key, content, Attributes(headers={"content-type": content_type}), refuse_existing
        )
    except BaseException:
        request.environ["nova0.unread"] = True
        raise


@route("DELETE", "/buckets/<name>/content", needs="member", success=204, query={"key": _KEY})
def delete_object(request: Request, name: str) -> None:
    from nova0.controller.s3 import objects

    objects.delete(_caller(request), name, objects.Deletion(_key(request)))


def _caller(request: Request) -> Request:
    """Let a bucket's policy test the properties of the request's connection, and return the request."""
    request.aws = Requester(request.environ)
    return request


def _key(request: Request) -> str:
    if not (key := request.query.get("key")):
        raise BadRequest("key: the object's key is required.")
    return str(key)


def _require_s3() -> None:
    if "s3" not in CONF.aws.apis:
        raise Forbidden("S3 is disabled on this cloud. An administrator can enable it with the option [aws] apis.")
