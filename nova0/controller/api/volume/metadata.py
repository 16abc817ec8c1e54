"""Metadata of volumes and of snapshots, and a volume's image metadata."""

from __future__ import annotations

import hashlib
from collections.abc import Callable
from typing import Any

import msgspec

from nova0.controller.api.request import Answer, Request
from nova0.controller.api.volume import values
from nova0.controller.api.volume.service import route
from nova0.controller.errors import ApiError, BadRequest, NotFound
from nova0.controller.formats import validation as v
from nova0.controller.volume import snapshots, volumes
from nova0.controller.volume.service import metadata as service
from nova0.controller.volume.tables import VolumeRow, VolumeSnapshotRow

Metadata = dict[str, str]
_ALL = v.obj({"metadata": values.METADATA}, ["metadata"])
_ONE = v.obj({"meta": values.METADATA | {"minProperties": 1, "maxProperties": 1}}, ["meta"])
_OF_IMAGE = v.obj({"metadata": v.mapping(v.LONG_TEXT)}, ["metadata"])
_ACTION = "/volumes/<volume_id>/action"


def _of_both(method: str, below: str = "", **more: Any) -> Callable[[Callable[..., Any]], Callable[..., Any]]:
    of_volumes, of_snapshots = (
        route(method, f"/{name}/<owner_id>/metadata{below}", needs="reader" if method == "GET" else "member", **more)
        for name in ("volumes", "snapshots")
    )
    return lambda function: of_volumes(of_snapshots(function))


@_of_both("GET", returns={"metadata": object})
def index(request: Request, owner_id: str) -> Answer:
    found = request.store.read(lambda: _owner(request, owner_id).properties)
    return Answer({"metadata": found}, headers={"ETag": _tag(found)} if request.at_least("3.15") else {})


@_of_both("POST", body=_ALL, returns={"metadata": object})
def add(request: Request, owner_id: str) -> dict[str, Any]:
    return {"metadata": _change(request, owner_id, lambda found: found | request.body["metadata"])}


@_of_both("PUT", body=_ALL, also=(412,), returns={"metadata": object})
def replace(request: Request, owner_id: str) -> dict[str, Any]:
    return {"metadata": _change(request, owner_id, lambda _: request.body["metadata"])}


@_of_both("GET", "/<key>", returns={"meta": dict})
def show(request: Request, owner_id: str, key: str) -> dict[str, Any]:
    found = request.store.read(lambda: _owner(request, owner_id).properties)
    _without(found, key, owner_id)
    return {"meta": {key: found[key]}}


@_of_both("PUT", "/<key>", body=_ONE, also=(412,), returns={"meta": object})
def set_one(request: Request, owner_id: str, key: str) -> dict[str, Any]:
    if key not in request.body["meta"]:
        raise BadRequest("meta: the key must match the key in the URL.")
    _change(request, owner_id, lambda found: found | request.body["meta"])
    return {"meta": request.body["meta"]}


@_of_both("DELETE", "/<key>")
def delete(request: Request, owner_id: str, key: str) -> None:
    _change(request, owner_id, lambda found: _without(found, key, owner_id))


@route("POST", _ACTION, action="os-show_image_metadata", body=values.NOTHING, returns={"metadata": object})
def show_of_image(request: Request, volume_id: str) -> dict[str, Any]:
    return {"metadata": request.store.read(lambda: volumes.get(volume_id, request.context).image_properties)}


@route("POST", _ACTION, action="os-set_image_metadata", needs="member", body=_OF_IMAGE, returns={"metadata": object})
def set_of_image(request: Request, volume_id: str) -> dict[str, Any]:
    return {
        "metadata": service.update_image_properties(request, volume_id, lambda found: found | request.body["metadata"])
    }


@route("POST", _ACTION, action="os-unset_image_metadata", needs="member", body=v.obj({"key": v.KEY}, ["key"]))
def unset_of_image(request: Request, volume_id: str) -> None:
    service.update_image_properties(request, volume_id, lambda found: _without(found, request.body["key"], volume_id))


def _owner(request: Request, owner_id: str) -> VolumeRow | VolumeSnapshotRow:
    if request.path.startswith("/volumes/"):
        return volumes.get(owner_id, request.context)
    return snapshots.get(owner_id, request.context)


def _change(request: Request, owner_id: str, changed: Callable[[Metadata], Metadata]) -> Metadata:
    def if_unchanged(current: Metadata) -> Metadata:
        expected = request.header("If-Match")
        if expected and request.at_least("3.15") and expected != "*" and _tag(current) not in expected:
            raise ApiError(412, "If-Match: the metadata has changed since it was read.")
        return changed(current)

    update = service.update_volume if request.path.startswith("/volumes/") else service.update_snapshot
    return update(request, owner_id, if_unchanged)


def _without(found: Metadata, key: str, owner_id: str) -> Metadata:
    if key not in found:
        raise NotFound(f"{owner_id} has no metadata with key {key}.")
    return {name: value for name, value in found.items() if name != key}


def _tag(found: Metadata) -> str:
    return hashlib.sha256(msgspec.json.encode(sorted(found.items()))).hexdigest()[:32]
