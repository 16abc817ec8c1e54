"""An image as the API shows it, and which images a caller may see."""

from __future__ import annotations

from typing import Any
from urllib.parse import quote, urlencode

from nova0.controller.api.request import Request
from nova0.controller.db.image_tables import ImageRow
from nova0.controller.formats.times import iso_z
from nova0.controller.image.fields import BASE


def view(row: ImageRow) -> dict[str, Any]:
    properties = {key: value for key, value in row.properties.items() if key not in BASE}
    if row.stored_in():
        properties["stores"] = row.stores
    return properties | {
        "id": row.id,
        "name": row.name,
        "status": row.status,
        "visibility": row.visibility,
        "owner": row.owner,
        "protected": row.protected,
        "os_hidden": row.hidden,
        "disk_format": row.disk_format,
        "container_format": row.container_format,
        "size": row.size,
        "virtual_size": row.virtual_size,
        "checksum": row.checksum,
        "os_hash_algo": row.hash_algo or ("sha512" if row.sha512 else None),
        "os_hash_value": row.hash_value or row.sha512,
        "min_disk": row.min_disk,
        "min_ram": row.min_ram,
        "tags": row.tags,
        "created_at": iso_z(row.created_at),
        "updated_at": iso_z(row.updated_at),
        "self": f"/v2/images/{row.id}",
        "file": f"/v2/images/{row.id}/file",
        "schema": "/v2/schemas/image",
    }


def page_links(request: Request, schema: str, marker: str | None) -> dict[str, Any]:
    """What stands beside a page of any list of this API. `marker`: of its last item, where more remain."""
    pairs = [(key, value) for key in request.query if key != "marker" for value in request.query.all(key)]
    path = f"/v2{quote(request.path)}"
    links = {"schema": f"/v2/schemas/{schema}", "first": path + (f"?{urlencode(pairs)}" if pairs else "")}
    return links | ({"next": f"{path}?{urlencode([('marker', marker), *pairs])}"} if marker else {})


def length(row: ImageRow) -> int:
    """Bytes of what is shown of it, about."""
    return 1000 + sum(len(name) + len(str(value)) for name, value in row.properties.items()) + sum(map(len, row.tags))
