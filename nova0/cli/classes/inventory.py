"""Lists what the projects of a class own, so that the user can confirm its deletion."""

from __future__ import annotations

from typing import Any

from nova0.cli.classes.members import Members
from nova0.cli.cloud.cloud import Cloud

KINDS = {  # Each entry has the service, the path, the filter by project and further filters.
    "servers": (
        "compute",
        "/servers",
        "project_id",
        [{"all_tenants": 1}, {"all_tenants": 1, "status": "SOFT_DELETED"}],
    ),
    "volumes": ("block-storage", "/volumes", "project_id", [{"all_tenants": 1}]),
    "backups": ("block-storage", "/backups", "project_id", [{"all_tenants": 1}]),
    "images": ("image", "/images", "owner", [{"visibility": "all"}, {"visibility": "all", "os_hidden": "true"}]),
    "networks": ("network", "/networks", "project_id", [{}]),
}


def owned(admin: Cloud, members: Members, kind: str) -> list[str]:
    """Ids of what its projects have of one of KINDS."""
    service, path, by, searches = KINDS[kind]
    queries: list[dict[str, Any]] = [{by: one["id"], **more} for one in members.projects.values() for more in searches]  # type: ignore[attr-defined]
    return list({one["id"]: None for query in queries for one in admin.pages(service, path, kind, **query)})
