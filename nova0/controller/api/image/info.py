"""What this service offers (methods of import, its one store), and what a project uses of its quotas."""

from __future__ import annotations

from typing import Any

from nova0.config import CONF
from nova0.controller import errors
from nova0.controller.api.image import image_import, views
from nova0.controller.api.request import Request
from nova0.controller.api.resource import route
from nova0.controller.image import imports, storage
from nova0.controller.quota import images

_STORE = {"id": storage.STORE, "description": "Files on the controller", "default": "true"}


@route("GET", "/info/import", needs="any")
def import_methods(request: Request) -> dict[str, Any]:
    return {
        "import-methods": {"description": "Import methods available.", "type": "array", "value": image_import.methods()}
    }


@route("GET", "/info/stores", needs="any")
def stores(request: Request) -> dict[str, Any]:
    return {"stores": [_STORE]}


@route("GET", "/info/stores/detail", needs="admin")
def stores_in_detail(request: Request) -> dict[str, Any]:
    folder = str(storage.folder(request.services.state_dir))
    return {"stores": [_STORE | {"type": "file", "weight": 0, "properties": {"data_dir": folder}}]}


@route("DELETE", "/stores/<store_id>/<image_id>", needs="member", success=204)
def remove_from_store(request: Request, store_id: str, image_id: str) -> None:
    row = request.store.read(lambda: views.own(request, image_id))
    if store_id != views.view(row).get("stores"):
        raise errors.NotFound(f"Image {image_id} is not in a store {store_id}.")
    raise errors.Forbidden(f"Store {store_id} has the only copy of image {image_id}: delete the image instead.")


@route("GET", "/info/usage", needs="reader")
def usage(request: Request) -> dict[str, Any]:
    """Staged bytes are a part of the total size, and have its limit."""
    project_id = request.project_id

    def closure() -> dict[str, Any]:
        limits, used = images.limits_of(project_id), images.used_by(project_id)
        return {name: {"limit": limits[name], "usage": number} for name, number in used.items()} | {
            "image_stage_total": {"limit": limits[images.SIZE], "usage": images.staged_by(project_id)},
            "image_count_uploading": {"limit": CONF.image.imports_per_project, "usage": imports.under_way(project_id)},
        }

    return {"usage": request.store.read(closure)}
