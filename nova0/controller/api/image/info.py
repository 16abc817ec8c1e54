"""Which methods of import this service offers, and what a project uses of its quotas."""

from __future__ import annotations

from typing import Any

from nova0.config import CONF
from nova0.controller.api.image import image_import
from nova0.controller.api.request import Request
from nova0.controller.api.resource import route
from nova0.controller.image import imports
from nova0.controller.quota import images


@route("GET", "/info/import", needs="any")
def import_methods(request: Request) -> dict[str, Any]:
    return {
        "import-methods": {"description": "Import methods available.", "type": "array", "value": image_import.methods()}
    }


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
