"""Stores and finds secrets for the `nova0 secret` and `nova0 balancer` commands."""

from __future__ import annotations

import base64
from typing import Any

from nova0.cli import nouns
from nova0.cli.cloud.cloud import Cloud

SERVICE = "key-manager"
Secret = dict[str, Any]


def listed(cloud: Cloud, **query: str) -> list[Secret]:
    found: list[Secret] = []
    while True:
        page = cloud.get(SERVICE, "/secrets", limit=100, offset=len(found), **query)
        found += map(_with_id, page["secrets"])
        if "next" not in page:
            return found


def find(cloud: Cloud, name: str) -> Secret:
    """Return the project's secret with this name, ID or URL. A secret without a name is named by its ID."""
    secrets = [one | {"name": one["name"] or one["id"]} for one in listed(cloud)]
    return next((one for one in secrets if one["secret_ref"] == name), None) or nouns.chosen(secrets, name, "secret")


def store(cloud: Cloud, name: str, data: bytes, expiration: str | None = None) -> Secret:
    """Create a secret, and return its `id`, `name` and `secret_ref`."""
    body = {
        "name": name,
        "payload": base64.b64encode(data).decode(),
        "payload_content_type": "application/octet-stream",
        "payload_content_encoding": "base64",
    } | ({"expiration": expiration} if expiration else {})
    return _with_id(cloud.post(SERVICE, "/secrets", body)) | {"name": name}


def _with_id(secret: Secret) -> Secret:
    return {"id": secret["secret_ref"].rpartition("/")[2]} | secret
