"""Request bodies of the server actions that begin an operation."""

from __future__ import annotations

from nova0.controller.api.compute.schemas import server
from nova0.controller.formats import validation as v

_BACKUP_FIELDS = {
    "name": v.TITLE,
    "backup_type": v.TEXT,
    "rotation": {**server.COUNT, "minimum": 0},
    "metadata": server.METADATA,
}
_EVACUATE_FIELDS = {"host": v.NAME, "adminPass": v.secret(v.TEXT)}
EVACUATE = {
    "2.1": v.obj(_EVACUATE_FIELDS | {"onSharedStorage": v.BOOLEAN}, ["onSharedStorage"]),
    "2.14": v.obj(_EVACUATE_FIELDS),
    "2.29": v.obj(_EVACUATE_FIELDS | {"force": v.BOOLEAN}),
    "2.68": v.obj(_EVACUATE_FIELDS),
}
_HOST = {"host": v.or_null(v.NAME)}
_BLOCK = {"block_migration": {"enum": [*v.BOOLEAN["enum"], "auto"]}}
LIVE_MIGRATE = {
    "2.1": v.obj(_HOST | {"block_migration": v.BOOLEAN, "disk_over_commit": v.BOOLEAN},
                 ["host", "block_migration", "disk_over_commit"]),
    "2.25": v.obj(_HOST | _BLOCK, ["host", "block_migration"]),
    "2.30": v.obj(_HOST | _BLOCK | {"force": v.BOOLEAN}, ["host", "block_migration"]),
    "2.68": v.obj(_HOST | _BLOCK, ["host", "block_migration"]),
}  # fmt: skip
REBOOT = {
    "type": "object",
    "properties": {"type": {"enum": ["HARD", "Hard", "hard", "SOFT", "Soft", "soft"]}},
    "required": ["type"],
    "additionalProperties": False,
}
RESCUE = v.or_null(v.obj({"adminPass": v.secret(v.TEXT), "rescue_image_ref": v.NAME}))
UNSHELVE = {
    "2.1": v.or_null(v.obj({})),
    "2.77": v.or_null(v.obj({"availability_zone": v.NAME}, ["availability_zone"])),
    "2.91": v.or_null(v.obj({"availability_zone": v.or_null(v.NAME), "host": v.NAME})),
}
BACKUP = v.obj(_BACKUP_FIELDS, ["name", "backup_type", "rotation"])
CHANGE_PASSWORD = v.obj({"adminPass": v.secret(v.NAME)}, ["adminPass"])
MIGRATE = {"2.1": v.or_null(v.obj({})), "2.56": v.or_null(v.obj({"host": v.or_null(v.NAME)}))}
RESIZE = v.obj(
    {"flavorRef": server.FLAVOR_REF, "OS-DCF:diskConfig": server.DISK_CONFIG, "nova0:confirm": {"type": "boolean"}},
    ["flavorRef"],
)
SNAPSHOT = v.obj({"name": v.TITLE, "metadata": server.METADATA}, ["name"])
