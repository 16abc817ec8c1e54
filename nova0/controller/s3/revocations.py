"""Keeps a restore from publishing data that has been made private. Call these functions inside a transaction."""

from __future__ import annotations

from collections.abc import Iterator

from msgspec import structs

from nova0.controller.db.transfer.comparison import Comparison
from nova0.controller.s3 import access, acls
from nova0.controller.s3.settings import ENFORCED, Cors, Lifecycle, PublicAccessBlock, Settings
from nova0.controller.s3.tables import BucketRow, ObjectRow, UploadRow

_HAS_ACL = "attributes LIKE ?", '%"acl"%'
_CURRENT = 'is_current = TRUE AND bucket = ? AND "key" = ?'
_VERSION = 'version_id = ? AND bucket = ? AND "key" = ?'


def carry_over(comparison: Comparison) -> Iterator[str]:
    """Keep a bucket or a key public only if it is still public. Deleting it has also ended its publication."""
    for old, new in comparison.pairs(BucketRow, "name", "project_id"):
        before = old.settings
        after = _restricted(before, new.settings) if new else _unshared(old)
        if after != before:
            BucketRow.change({"name": old.name}, settings=after)
        if after.acl != before.acl:
            yield f"bucket {old.name} is {after.acl}"
        for name in Settings.__struct_fields__:
            if name != "acl" and getattr(after, name) != getattr(before, name):
                yield f"bucket {old.name} does not get its earlier {name.replace('_', ' ')} setting back"
    for row in ObjectRow.where(*_HAS_ACL):
        later = comparison.later(ObjectRow, _VERSION, row.version_id, row.bucket, row.key)
        if row.is_current:
            current = comparison.later(ObjectRow, _CURRENT, row.bucket, row.key)
            later = current and later + current
        if (acl := _narrowed(row.attributes.acl, [one.attributes.acl for one in later])) != row.attributes.acl:
            row.set(attributes=structs.replace(row.attributes, acl=acl))
            yield f"S3 object {row.bucket}/{row.key} is {acl}"
    for upload in UploadRow.where(*_HAS_ACL):
        later = comparison.later(ObjectRow, _CURRENT, upload.bucket, upload.key)
        acl = _narrowed(upload.attributes.acl, [one.attributes.acl for one in later])
        if acl != upload.attributes.acl and not comparison.later(UploadRow, "id = ?", upload.id):
            UploadRow.change({"id": upload.id}, attributes=structs.replace(upload.attributes, acl=acl))
            yield f"S3 object {upload.bucket}/{upload.key} is {acl}"


def _narrowed(acl: str, later: list[str]) -> str:
    """Reduce a public ACL to the grants that all later ACLs have too. Without any later ACL, it becomes private."""
    if not acls.is_public(acl):
        return acl
    kept = [grant for grant in acls.CANNED[acl] if later and all(grant in acls.CANNED[one] for one in later)]
    return next(name for name, grants in acls.CANNED.items() if grants == kept)


def _unshared(bucket: BucketRow) -> Settings:
    """Return the settings of a deleted bucket. It keeps its policy only if that grants nothing."""
    policy, settings = access.policy_of(bucket), bucket.settings
    grants = policy and any(one.allows for one in policy.statements)
    return structs.replace(settings, acl=acls.PRIVATE, policy=None if grants else settings.policy)


def _restricted(old: Settings, new: Settings) -> Settings:
    """Return the restored settings without what has been revoked, and without lifecycle rules that were withdrawn."""
    block = PublicAccessBlock(*map(max, structs.astuple(old.block), structs.astuple(new.block)))
    cors = [rule for rule in old.cors.rule if rule in new.cors.rule] if old.cors and new.cors else []
    rules = [one for one in old.lifecycle.rule if one in new.lifecycle.rule] if old.lifecycle and new.lifecycle else []
    is_enforced = new.ownership == ENFORCED
    return structs.replace(
        old,
        acl=acls.PRIVATE if is_enforced else _narrowed(old.acl, [new.acl]),
        policy=new.policy,  # Which of two policies is stricter cannot be decided in general.
        public_access_block=old.public_access_block if block == old.block else block,
        ownership_controls=(new if is_enforced else old).ownership_controls,
        cors=Cors(cors) if cors else None,
        lifecycle=Lifecycle(rules) if rules else None,
    )
