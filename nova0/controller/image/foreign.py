"""Validates the record of another cloud's image, and selects the properties that a copy keeps.

The `glance-download` import method and the `--from-cloud` commands share these rules.
"""

from __future__ import annotations

from typing import Annotated, Any

import msgspec

from nova0.controller.image.formats import CONTAINER_FORMATS, DISK_FORMATS

MAX_PROPERTIES = 1000
NO_CHECKSUM = "a checksum (the source has none, so only the size was verified)"
BOOT_PARTS = ("kernel_id", "ramdisk_id")
_ALGORITHMS = ("sha1", "sha224", "sha256", "sha384", "sha512", "sha3_256", "sha3_384", "sha3_512")
# These describe the image's place and history in the other cloud. A copy with them could pass for a backup of a
# server here, which the rotation would delete.
_BOOKKEEPING = frozenset(
    {"visibility", "owner", "protected", "os_hidden", "virtual_size", "created_at", "updated_at", "deleted",
     "deleted_at", "self", "file", "schema", "direct_url", "locations", "stores", "instance_uuid", "user_id",
     "base_image_ref", "image_type", "backup_type", "image_location", "image_state", "image_id", "image_name",
     "boot_roles", "owner_id", "owner_user_name", "owner_project_name", "signature_verified", "bdm_v2", "nova0_seeded"}
)  # fmt: skip
_BOOKKEEPING_PREFIXES = ("os_glance", "owner_specified.")
_REFERENCES = ("block_device_mapping", "img_block_device_mapping", "img_signature")  # Snapshots and certificates.
_Minimum = Annotated[int, msgspec.Meta(ge=0, lt=2**31)]
_Word = Annotated[str, msgspec.Meta(max_length=255)]


class NotCopyable(Exception):
    """The image cannot be copied. The message is for the user."""


class _Record(msgspec.Struct, kw_only=True):
    id: _Word
    status: _Word
    name: _Word | None = None
    size: Annotated[int, msgspec.Meta(ge=0)] | None = None
    disk_format: _Word | None = None
    container_format: _Word | None = None
    min_disk: _Minimum | None = None
    min_ram: _Minimum | None = None
    tags: Annotated[list[_Word], msgspec.Meta(max_length=128)] = []
    checksum: _Word | None = None
    os_hash_algo: _Word | None = None
    os_hash_value: _Word | None = None


class ForeignImage:
    """An active image of another cloud. The constructor takes the Image API's record, and raises NotCopyable."""

    def __init__(self, document: Any) -> None:
        try:
            record = msgspec.convert(document, _Record)
        except msgspec.ValidationError as error:
            raise NotCopyable(f"the record of the source image is invalid ({error})") from None
        properties = {name: value for name, value in document.items() if name not in _Record.__struct_fields__}
        _check(record, properties)
        self.id, self.name, self.size = record.id, record.name or record.id, record.size or 0
        self.disk_format, self.container_format = str(record.disk_format), str(record.container_format)
        self.min_disk, self.min_ram = record.min_disk or 0, record.min_ram or 0
        self.tags = [tag for tag in record.tags if tag.isprintable()]
        self.omitted = [f"the tag {tag!r}" for tag in record.tags if tag not in self.tags]  # What a copy lacks.
        self.digest: tuple[str, str] | None = None  # The algorithm's name in hashlib, and the hexadecimal value.
        if record.os_hash_value and record.os_hash_algo in _ALGORITHMS:
            self.digest = str(record.os_hash_algo), record.os_hash_value.lower()
        elif record.checksum:
            self.digest = "md5", record.checksum.lower()
        else:
            self.omitted.append(NO_CHECKSUM)
        self.properties: dict[str, str] = {}
        self.boot_parts: dict[str, str] = {}  # The source's image ID for each of BOOT_PARTS that is set.
        for name, value in properties.items():
            if value is None or name in _BOOKKEEPING or name.startswith(_BOOKKEEPING_PREFIXES):
                continue
            if name.startswith(_REFERENCES) or not _is_valid(name, value):
                self.omitted.append(f"the property {name[:80]!r}")
            elif name not in BOOT_PARTS:
                self.properties[name] = value
            elif value not in ("", "nokernel"):
                self.boot_parts[name] = value


def _is_valid(name: str, value: Any) -> bool:
    is_text = isinstance(value, str) and len(value) <= 65535 and "\0" not in value
    return is_text and 0 < len(name) <= 255 and name.isprintable()


def _check(record: _Record, properties: dict[str, Any]) -> None:
    if record.status != "active":
        raise NotCopyable(f"the source image is {record.status!r}, but must be active")
    if not record.size:
        raise NotCopyable(
            "the source image has no data. If it stands for volume snapshots, copy its server with "
            "`nova0 import SERVER --from-cloud CLOUD`"
        )
    if record.disk_format not in DISK_FORMATS or record.container_format not in CONTAINER_FORMATS:
        raise NotCopyable(
            f"the source image has the unsupported format {record.disk_format!r} in {record.container_format!r}"
        )
    if properties.get("cinder_encryption_key_id") or properties.get("os_encrypt_key_id"):
        raise NotCopyable("the source image is encrypted with a key that stays in its cloud")
    if len(properties) > MAX_PROPERTIES:
        raise NotCopyable(f"the source image has more than {MAX_PROPERTIES} properties")
