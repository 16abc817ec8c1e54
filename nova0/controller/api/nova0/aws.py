"""The endpoints of the AWS APIs, the S3 quotas, and the read-only view of buckets that the web UI uses.

The handlers import S3, so that a cloud that does not use it never loads it.
"""

from __future__ import annotations

from collections.abc import Iterator
from contextlib import closing
from typing import Any

from nova0.config import CONF
from nova0.controller.api.aws import routing  # noqa: F401 - It declares the options of [aws].
from nova0.controller.api.request import Answer, Request
from nova0.controller.api.resource import route
from nova0.controller.formats import validation as v
from nova0.controller.formats.times import timestamp
from nova0.controller.identity.signers import account_id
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
    from nova0.controller.s3 import buckets

    return {
        "buckets": [
            {
                "name": row.name,
                "objects": row.objects,
                "size": row.size,
                "public": row.public,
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
    page = listing.page(request, name, prefix=prefix, delimiter="/", after=marker, limit=PAGE_SIZE)
    found = [{"key": row.key, "size": row.size, "modified_at": timestamp(row.modified_at)} for row in page.objects]
    return {"objects": found, "prefixes": page.prefixes, "next_marker": page.next_marker}


@route("GET", "/buckets/<name>/content", needs="reader", query={"key": _KEY}, gives=_BYTES, returns=object)
def download(request: Request, name: str) -> Answer:
    from nova0.controller.s3 import objects

    row, reader = objects.open_for_reading(request, name, request.query.get("key") or "")

    def blocks() -> Iterator[bytes]:
        with closing(reader):
            yield from reader.read(0, row.size)

    headers = {"Content-Type": _BYTES, "Content-Length": str(row.size), "X-Content-Type-Options": "nosniff"}
    return Answer(blocks(), headers=headers)
