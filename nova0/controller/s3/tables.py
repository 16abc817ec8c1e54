"""The tables of buckets, objects, multipart uploads and data files."""

from __future__ import annotations

from typing import Any

import msgspec
from peewee import BigIntegerField, BooleanField, CharField, CompositeKey, FloatField, IntegerField, TextField

from nova0.controller.db.base_table import JsonField, StructField, Table, now
from nova0.controller.db.changes.publication import Publication
from nova0.controller.s3.settings import Settings

NULL_VERSION = "null"  # This is the ID of a version that was written while versioning was not enabled.


class Attributes(msgspec.Struct, frozen=True, kw_only=True, omit_defaults=True):
    """The properties that a client chooses when it creates an object."""

    headers: dict[str, str] = {}  # Content-Type, user metadata and similar headers, by lowercase name.
    tags: dict[str, str] = {}
    acl: str = "private"
    owner: str = ""  # This is set only if another project than the bucket's owns the object.
    storage_class: str = "STANDARD"
    encrypted: bool = False
    algorithm: str = ""  # The additional checksum, such as CRC32.
    composite: bool = False  # Whether that checksum is computed over the checksums of the parts.
    initiator: str = ""  # This project began the multipart upload, so it may list the parts and abort it.
    condition_keys: dict[str, str] = {}  # Policies judge each step of a multipart upload by the keys of the first.

    @property
    def checksum_type(self) -> str:
        return "COMPOSITE" if self.composite else "FULL_OBJECT"


class BucketRow(Table):
    """A bucket. `objects` counts versions and delete markers. `size` is in bytes and includes unfinished uploads."""

    name = CharField(primary_key=True)
    project_id = CharField(index=True)
    region = CharField(default="")
    tags = JsonField(default=dict)
    objects = BigIntegerField(default=0)
    size = BigIntegerField(default=0)
    created_at = FloatField(default=now)
    settings: Settings = StructField(Settings, default=Settings)  # type: ignore[assignment]

    publishes = (Publication("buckets"),)

    class Meta:
        table_name = "s3_bucket"


class ObjectRow(Table):
    """A version of an object. Its contents are the files that have its `data_id`, in the order of their numbers."""

    bucket = CharField()
    key = TextField()
    version_id = CharField(default=NULL_VERSION)
    ordinal = BigIntegerField(default=0)  # A newer version of a key has a lower one.
    is_current = BooleanField(default=True)  # Whether it is the latest version and is not a delete marker.
    noncurrent_at = FloatField(null=True)
    data_id = CharField()  # It is empty for a delete marker.
    size = BigIntegerField()
    etag = CharField()  # It has no quotes. For a multipart object, it ends in the number of parts.
    checksum = CharField(default="")
    attributes: Attributes = StructField(Attributes, default=Attributes)  # type: ignore[assignment]
    modified_at = FloatField(default=now)

    class Meta:
        table_name = "s3_object"
        primary_key = CompositeKey("bucket", "key", "ordinal")
        indexes = ((("version_id", "bucket", "key"), True), (("is_current", "bucket", "key"), False))

    @property
    def is_marker(self) -> bool:
        return not self.data_id

    @property
    def is_latest(self) -> bool:
        return self.noncurrent_at is None

    def set(self, **columns: Any) -> None:
        """Change columns of this version in the database."""
        self.change({"bucket": self.bucket, "key": self.key, "ordinal": self.ordinal}, **columns)


class UploadRow(Table):
    """An unfinished multipart upload. Its ID is the `data_id` of its parts."""

    id = CharField(primary_key=True)
    bucket = CharField(index=True)
    key = TextField()
    attributes: Attributes = StructField(Attributes)  # type: ignore[assignment]
    created_at = FloatField(default=now)

    class Meta:
        table_name = "s3_upload"


class FileRow(Table):
    """An immutable data file, which has a random name. A `released` file is waiting to be removed."""

    id = CharField(primary_key=True)
    data_id = CharField()
    number = IntegerField(default=1)
    size = BigIntegerField()
    etag = CharField()
    checksum = CharField(default="")
    sealed_key = TextField(null=True)  # The AES key of an encrypted file, sealed with the credential key.
    released = BooleanField(default=False, index=True)
    created_at = FloatField(default=now)

    class Meta:
        table_name = "s3_file"
        indexes = ((("data_id", "number"), True),)
