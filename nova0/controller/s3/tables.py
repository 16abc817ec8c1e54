"""The tables of buckets, objects, multipart uploads and data files."""

from __future__ import annotations

import msgspec
from peewee import BigIntegerField, BooleanField, CharField, CompositeKey, FloatField, IntegerField, TextField

from nova0.controller.db.base_table import JsonField, StructField, Table, now
from nova0.controller.db.changes.publication import Publication


class Attributes(msgspec.Struct, frozen=True, kw_only=True, omit_defaults=True):
    """The properties that a client chooses when it creates an object."""

    headers: dict[str, str] = {}  # Content-Type, user metadata and similar headers, by lowercase name.
    tags: dict[str, str] = {}
    public: bool = False
    encrypted: bool = False
    algorithm: str = ""  # The additional checksum, such as CRC32.
    composite: bool = False  # Whether that checksum is computed over the checksums of the parts.


class BucketRow(Table):
    """A bucket. `size` is in bytes and includes the parts of unfinished uploads."""

    name = CharField(primary_key=True)
    project_id = CharField(index=True)
    region = CharField(default="")
    public = BooleanField(default=False)  # Whether anyone may list the objects.
    tags = JsonField(default=dict)
    objects = BigIntegerField(default=0)
    size = BigIntegerField(default=0)
    created_at = FloatField(default=now)

    publishes = (Publication("buckets"),)

    class Meta:
        table_name = "s3_bucket"


class ObjectRow(Table):
    """An object. Its contents are the files that have its `data_id`, in the order of their numbers."""

    bucket = CharField()
    key = TextField()
    data_id = CharField()
    size = BigIntegerField()
    etag = CharField()  # It has no quotes. For a multipart object, it ends in the number of parts.
    checksum = CharField(default="")
    attributes: Attributes = StructField(Attributes)  # type: ignore[assignment]
    modified_at = FloatField(default=now)

    class Meta:
        table_name = "s3_object"
        primary_key = CompositeKey("bucket", "key")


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
