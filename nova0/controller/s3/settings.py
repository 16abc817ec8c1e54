"""The settings of a bucket. Each subclass of `Document` has the shape of an element in S3's XML documents."""

from __future__ import annotations

from datetime import datetime
from typing import Annotated, Literal

from msgspec import Meta, Struct, field

ENFORCED, PREFERRED, WRITER = OWNERSHIPS = ("BucketOwnerEnforced", "BucketOwnerPreferred", "ObjectWriter")
# These classes differ only in price. A lifecycle rule moves an object only to a later one.
STORAGE_CLASSES = ("STANDARD", "REDUCED_REDUNDANCY", "STANDARD_IA", "INTELLIGENT_TIERING", "ONEZONE_IA", "GLACIER_IR")
MINIMUM_SIZES = ("all_storage_classes_128K", "varies_by_storage_class")  # They are equal for the classes above.
MAX_RETAINED = 100
Days = Annotated[int, Meta(ge=0, le=1_000_000)]
Size = Annotated[int, Meta(ge=0, le=2**62)]
Retained = Annotated[int, Meta(ge=0, le=MAX_RETAINED)]
Date = Annotated[datetime, Meta(tz=True)]
HeaderText = Annotated[str, Meta(pattern=r"\A[ -~]{1,1024}\Z")]


class Document(Struct, rename="pascal", omit_defaults=True):
    """An XML element. A list is a repeated child, so its field has a singular name."""


class Versioning(Document):
    status: Literal["Enabled", "Suspended"]
    mfa_delete: Literal["Enabled", "Disabled"] | None = None


class Acceleration(Document):
    status: Literal["Enabled", "Suspended"]


class PublicAccessBlock(Document, omit_defaults=False):
    block_public_acls: bool = False
    ignore_public_acls: bool = False
    block_public_policy: bool = False
    restrict_public_buckets: bool = False


class OwnershipRule(Document):
    object_ownership: str


class OwnershipControls(Document):
    rule: OwnershipRule


class DefaultEncryption(Document):
    algorithm: str = field(name="SSEAlgorithm")
    key_id: str = field(name="KMSMasterKeyID", default="")


class BlockedEncryption(Document):
    encryption_type: list[Literal["NONE", "SSE-C"]] = []


class EncryptionRule(Document):
    default: DefaultEncryption | None = field(name="ApplyServerSideEncryptionByDefault", default=None)
    bucket_key_enabled: bool | None = None
    blocked_encryption_types: BlockedEncryption | None = None


class Encryption(Document):
    rule: EncryptionRule


class CorsRule(Document):
    allowed_method: list[str]
    allowed_origin: list[HeaderText]
    allowed_header: list[HeaderText] = []
    expose_header: list[HeaderText] = []
    max_age_seconds: Size | None = None
    id: Annotated[str, Meta(max_length=255)] = field(name="ID", default="")


class Cors(Document):
    rule: Annotated[list[CorsRule], Meta(max_length=100)] = field(name="CORSRule")


class Tag(Document, omit_defaults=False):
    key: str
    value: str = ""


class Criteria(Document):
    prefix: str | None = None
    tag: list[Tag] = []
    object_size_greater_than: Size | None = None
    object_size_less_than: Size | None = None


class Filter(Criteria):
    all_of: Criteria | None = field(name="And", default=None)


class Schedule(Document):
    days: Days | None = None
    date: Date | None = None


class Expiration(Schedule):
    expired_object_delete_marker: bool | None = None


class Transition(Schedule, kw_only=True):
    storage_class: str


class NoncurrentSchedule(Document):
    noncurrent_days: Days
    newer_noncurrent_versions: Retained | None = None


class NoncurrentTransition(NoncurrentSchedule, kw_only=True):
    storage_class: str


class AbortUploads(Document):
    days_after_initiation: Days


class LifecycleRule(Document):
    status: Literal["Enabled", "Disabled"]
    id: str = field(name="ID", default="")
    prefix: str | None = None
    filter: Filter | None = None
    expiration: Expiration | None = None
    transition: list[Transition] = []
    noncurrent_version_expiration: NoncurrentSchedule | None = None
    noncurrent_version_transition: list[NoncurrentTransition] = []
    abort_incomplete_multipart_upload: AbortUploads | None = None


class Lifecycle(Document):
    rule: Annotated[list[LifecycleRule], Meta(max_length=1000)]


class Settings(Struct, frozen=True, kw_only=True, omit_defaults=True):
    """Everything that can be configured for a bucket, apart from its tags. None means that a setting is absent."""

    acl: str = "private"
    policy: str | None = None
    public_access_block: PublicAccessBlock | None = None
    ownership_controls: OwnershipControls | None = None
    versioning: Versioning | None = None
    encryption: Encryption | None = None
    cors: Cors | None = None
    lifecycle: Lifecycle | None = None
    transition_minimum: str = MINIMUM_SIZES[0]
    acceleration: Acceleration | None = None

    @property
    def block(self) -> PublicAccessBlock:
        return self.public_access_block or PublicAccessBlock()

    @property
    def ownership(self) -> str:
        return self.ownership_controls.rule.object_ownership if self.ownership_controls else ""

    @property
    def keeps_versions(self) -> bool:
        return self.versioning is not None and self.versioning.status == "Enabled"
