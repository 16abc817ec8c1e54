"""Volume types: what a volume asks of its pool. Only admins make them, so they are few, and read all at once."""

from __future__ import annotations

from oslo_config import cfg

from nova0.config import CONF, declare
from nova0.controller.context import RequestContext
from nova0.controller.errors import BadRequest, Conflict, NotFound
from nova0.controller.numbers import whole
from nova0.controller.volume.encryption import keys
from nova0.controller.volume.tables import VolumeRow
from nova0.controller.volume.type_tables import VolumeDefaultTypeRow, VolumeTypeRow
from nova0.objects.ceph import POOL

DEFAULT, DEFAULT_ID = "__DEFAULT__", "d3fa0170-0000-4000-8000-000000000000"
ZONES = "RESKEY:availability_zones"
REPLICATION = "replication_enabled"
SHOWN_TO_ALL = ("multiattach", REPLICATION, ZONES)  # of the extra specs

declare(
    [
        cfg.StrOpt(
            "default_volume_type",
            default=DEFAULT,
            help="Volume type to use when neither the request nor the project specifies one.",
        )
    ],
    group="volume",
)


def everything() -> list[VolumeTypeRow]:
    """The oldest first."""
    rows = VolumeTypeRow.where("1 = 1 ORDER BY created_at, id")
    return rows if any(row.id == DEFAULT_ID for row in rows) else [_built_in(), *rows]


def of(type_id: str) -> VolumeTypeRow:
    """The type of a volume, whoever may see it."""
    return VolumeTypeRow.one("id", type_id) or _built_in()


def names() -> dict[str, str]:
    """By id."""
    return {row.id: row.name for row in everything()}


def is_usable(row: VolumeTypeRow, context: RequestContext) -> bool:
    return bool(context.is_admin or row.is_public or context.project_id in row.projects)


def find(name_or_id: str | None, context: RequestContext) -> VolumeTypeRow:
    """None: the default of the caller's project. Raises NotFound, also for a private one of other projects."""
    if not name_or_id:
        return default_of(context.project_id)
    usable = [row for row in everything() if is_usable(row, context)]
    for column in ("id", "name"):
        for row in usable:
            if getattr(row, column) == name_or_id:
                return row
    raise NotFound.of("Volume type", name_or_id)


def default_of(project_id: str) -> VolumeTypeRow:
    """Raises NotFound where the configuration names one that is not there."""
    if own := VolumeDefaultTypeRow.one("project_id", project_id):
        return of(own.type_id)
    name = CONF.volume.default_volume_type
    if found := of(DEFAULT_ID) if name == DEFAULT else VolumeTypeRow.one("name", name):
        return found
    raise NotFound(
        f"The default volume type {name} could not be found: specify a type, or ask an admin to create it or change "
        "default_volume_type in [volume]."
    )


def is_multiattach(row: VolumeTypeRow) -> bool:
    return bool(row.extra_specs.get("multiattach", "").lower().split() == ["<is>", "true"])


def is_replicated(row: VolumeTypeRow) -> bool:
    """Return whether the type's volumes belong in the pool of the Ceph add-on."""
    return row.extra_specs.get(REPLICATION, "").lower().split() in (["<is>", "true"], ["true"])


def are_alike(one: VolumeTypeRow, other: VolumeTypeRow) -> bool:
    """Return whether two types have the same encryption and multiattach setting, so that a volume's data fits both."""
    return all(setting(one) == setting(other) for setting in (luks_version, is_multiattach))


def ensure_replicated() -> None:
    """Create the type of the Ceph add-on, unless it exists."""
    if not VolumeTypeRow.one("name", POOL):
        specs = {REPLICATION: "<is> True"}
        save(VolumeTypeRow(name=POOL, description="Three copies on three hosts", extra_specs=specs))


def is_encrypted(row: VolumeTypeRow) -> bool:
    return row.encryption is not None


def luks_version(row: VolumeTypeRow) -> int | None:
    """Return the header format of the type's volumes, or None if they are not encrypted."""
    if row.encryption is None:
        return None
    return 2 if "luks2" in row.encryption["provider"].lower() else 1


def refuse_other_encryption(row: VolumeTypeRow, key_id: str | None) -> None:
    """Raises BadRequest unless bytes that were written with that key, or with none, may have this type."""
    if is_encrypted(row) != (key_id is not None):
        raise BadRequest(
            f"Invalid input received: the volume type {row.name} is {'not ' * bool(key_id)}encrypted, unlike the "
            "source data, and nova0 does not convert between the two. Attach a new volume and copy the data in the "
            "guest."
        )
    if luks_version(row) != keys.luks_version(key_id):
        raise BadRequest(
            f"Invalid input received: the volume type {row.name} uses LUKS{luks_version(row)}, and nova0 does not "
            f"convert a LUKS{keys.luks_version(key_id)} volume."
        )


def zones(row: VolumeTypeRow) -> list[str]:
    """To which its volumes are confined; none: they may be in any."""
    return [zone.strip() for zone in row.extra_specs.get(ZONES, "").split(",") if zone.strip()]


def is_in_use(row: VolumeTypeRow) -> bool:
    return bool(VolumeRow.select().where(VolumeRow.type_id == row.id).exists())


def _size_limit(row: VolumeTypeRow, kind: str) -> int | None:
    """Return the type's "min" or "max" volume size in GiB. Raises BadRequest if it is not a number."""
    key = f"provisioning:{kind}_vol_size"
    text = (row.extra_specs.get(key) or "").strip()
    if text and whole(text) is None:
        raise BadRequest(f"Invalid volume type: the extra spec {key} of {row.name} must be a whole number of GiB.")
    return whole(text) if text else None


def check_size(row: VolumeTypeRow, size_gb: int) -> None:
    """Raise BadRequest if the type does not allow volumes of this size."""
    minimum, maximum = _size_limit(row, "min"), _size_limit(row, "max")
    if minimum is not None and size_gb < minimum:
        raise BadRequest(f"Invalid input received: the minimum size for volume type {row.name} is {minimum} GiB.")
    if maximum is not None and size_gb > maximum:
        raise BadRequest(f"Invalid input received: the maximum size for volume type {row.name} is {maximum} GiB.")


def save(row: VolumeTypeRow) -> VolumeTypeRow:
    """A new or changed one. Raises Conflict for another's name, and BadRequest."""
    for kind in ("min", "max"):
        _size_limit(row, kind)
    if is_encrypted(row) and is_multiattach(row):
        raise BadRequest("Invalid volume type: multiattach and encryption cannot be combined.")
    for other in everything():
        if other.id != row.id and row.name in (other.name, other.id):
            raise Conflict(f"Volume Type {row.name} already exists.")
        if other.id == row.id and other.name != row.name and _is_clouds_default(other):
            raise BadRequest(f"The volume type {other.name} is the cloud's default and cannot be renamed.")
    VolumeTypeRow.put(**row.__data__)
    return row


def delete(row: VolumeTypeRow) -> None:
    """Raises BadRequest for a default, and for one that volumes have."""
    if _is_clouds_default(row) or VolumeDefaultTypeRow.select().where(VolumeDefaultTypeRow.type_id == row.id).exists():
        raise BadRequest(f"The volume type {row.id} is a default volume type and cannot be deleted.")
    if is_in_use(row):
        raise BadRequest(f"Target volume type is still in use: delete or retype the volumes of {row.name} first.")
    VolumeTypeRow.delete().where(VolumeTypeRow.id == row.id).execute()


def _is_clouds_default(row: VolumeTypeRow) -> bool:
    return row.name in (DEFAULT, CONF.volume.default_volume_type)


def _built_in() -> VolumeTypeRow:
    return VolumeTypeRow(id=DEFAULT_ID, name=DEFAULT, description="Default Volume Type", qos_id=None, created_at=0.0)


__path__: list[str] = []  # This module was a package, and the former path `types.qos` must still be importable.
