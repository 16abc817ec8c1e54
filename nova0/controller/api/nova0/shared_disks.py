"""Which servers of a host have their root disk on shared storage, and so keep it when they are evacuated."""

from __future__ import annotations

from typing import Any

from nova0.controller.api.request import Request
from nova0.controller.api.resource import route
from nova0.controller.db.compute_tables import InstanceRow
from nova0.objects.instance import storage_of


@route("GET", "/hosts/<host>/shared-disks", needs="admin", returns={"shared_disks": object})
def index(request: Request, host: str) -> dict[str, Any]:
    """The id of the storage, by that of the server."""

    def closure() -> dict[str, str]:
        rows = InstanceRow.select().where(InstanceRow.host == host, InstanceRow.deleted_at.is_null())
        return {row.uuid: storage for row in rows if (storage := storage_of(row.shown_spec.disk))}

    return {"shared_disks": request.store.read(closure)}
