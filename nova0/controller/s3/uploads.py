"""Multipart uploads. Completing one copies no data, because the parts become the files of the object."""

from __future__ import annotations

import hashlib
import secrets
from itertools import pairwise
from typing import NamedTuple

from msgspec import structs

from nova0.controller.auth.aws_policy.conditions import Keys
from nova0.controller.caller import Caller, transactional
from nova0.controller.errors import AwsError
from nova0.controller.s3 import access, checksums, files, objects, quotas, versions
from nova0.controller.s3.tables import Attributes, BucketRow, FileRow, ObjectRow, UploadRow

MAX_PARTS = 10_000
MIN_PART_BYTES = 5 << 20
MAX_PER_BUCKET = 1000


class Target(NamedTuple):
    bucket: str
    key: str
    upload_id: str
    copy_source: str = ""  # Policies can restrict the object from which a part is copied.


class Part(NamedTuple):
    """A part as the client lists it. The checksum is optional."""

    number: int
    etag: str
    checksum: str = ""


class Expected(NamedTuple):
    """The client declares these values for the completed object. An empty value is not checked."""

    checksum: str
    checksum_type: str
    size: str

    def check(self, row: ObjectRow) -> None:
        if row.checksum and self.checksum.partition("-")[0] not in ("", row.checksum.partition("-")[0]):
            raise AwsError("BadDigest", "The checksum does not match the parts.")
        if row.checksum and self.checksum_type not in ("", row.attributes.checksum_type):
            raise AwsError("BadDigest", f"The upload has the checksum type {row.attributes.checksum_type}.")
        if self.size not in ("", str(row.size)):
            raise AwsError("InvalidRequest", f"The parts have {row.size} bytes, which is not x-amz-mp-object-size.")


@transactional
def create(caller: Caller, bucket: str, key: str, attributes: Attributes, keys: dict[str, str]) -> UploadRow:
    attributes = structs.replace(attributes, initiator=caller.context.project_id or "", condition_keys=keys)
    attributes = objects.admit(caller, access.find(bucket), key, attributes, keys)
    if UploadRow.select().where(UploadRow.bucket == bucket).count() >= MAX_PER_BUCKET:
        message = f"A bucket can have {MAX_PER_BUCKET} unfinished multipart uploads. Complete or abort some."
        raise AwsError("QuotaExceeded", message, 403)
    return UploadRow.create(id=secrets.token_hex(16), bucket=bucket, key=key, attributes=attributes)


def unfinished(caller: Caller, bucket: str) -> tuple[BucketRow, list[UploadRow]]:
    """Return a bucket and its uploads, ordered by key and ID."""
    order = 'bucket = ? ORDER BY "key", id'
    return caller.store.read(
        lambda: (access.bucket(caller, "ListBucketMultipartUploads", bucket), UploadRow.where(order, bucket))
    )


def get(caller: Caller, target: Target) -> UploadRow:
    """Return an upload to which the caller may add parts."""
    return caller.store.read(lambda: _find(caller, target, "PutObject")[1])


def parts(caller: Caller, target: Target) -> tuple[UploadRow, list[FileRow]]:
    return caller.store.read(lambda: (_find(caller, target, "ListMultipartUploadParts")[1], files.of(target.upload_id)))


def put_part(caller: Caller, target: Target, number: int, content: files.Content, algorithm: str) -> FileRow:
    """Store a part, in place of an earlier one with this number. `algorithm` names the checksum to compute."""
    if not 1 <= number <= MAX_PARTS:
        raise AwsError("InvalidArgument", f"The part number must be between 1 and {MAX_PARTS}.")
    objects.check_length(content.length)

    def look_up() -> tuple[BucketRow, UploadRow, list[FileRow]]:
        owner, upload = _find(caller, target, "PutObject")
        earlier = FileRow.where("data_id = ? AND number = ?", upload.id, number)
        quotas.check(owner.project_id, size=content.length - sum(one.size for one in earlier))
        return owner, upload, earlier

    def commit() -> list[FileRow]:
        owner, upload, earlier = look_up()
        edit = versions.Edit(owner)
        edit.release([files.release_part(one) for one in earlier])
        file.data_id, file.number = upload.id, number
        edit.add_file(file)
        return edit.finish()

    attributes, state_dir = caller.store.read(look_up)[1].attributes, caller.services.state_dir
    if attributes.algorithm not in ("", algorithm):
        raise AwsError("InvalidRequest", f"The upload was created with the checksum {attributes.algorithm}.")
    with files.received(state_dir, content, algorithm=algorithm, encrypted=attributes.encrypted) as file:
        released = caller.store.write(commit)
    files.remove(caller.store, state_dir, released)
    return file


def complete(
    caller: Caller, target: Target, listed: list[Part], precondition: objects.Precondition, expected: Expected
) -> ObjectRow:
    """Create the object from the listed parts and discard the others. Repeating this returns the same object."""

    def commit() -> tuple[ObjectRow, list[FileRow]]:
        if (done := versions.current(target.bucket, target.key)) and done.data_id == target.upload_id:
            access.check(caller, "PutObject", access.find(target.bucket), target.key, keys=_keys_of(done.attributes))
            return done, []
        owner, upload = _find(caller, target, "PutObject")
        stored = {one.number: one for one in files.of(upload.id)}
        row = _assemble(upload, listed, stored)
        expected.check(row)
        precondition(versions.current(target.bucket, target.key))
        upload.delete_instance()
        edit = versions.Edit(owner)
        edit.release([files.release_part(stored[number]) for number in stored.keys() - {one.number for one in listed}])
        edit.add(row)
        return row, edit.finish(check_quota=True)

    row, released = caller.store.write(commit)
    files.remove(caller.store, caller.services.state_dir, released)
    return row


def abort(caller: Caller, target: Target) -> None:
    def commit() -> list[FileRow]:
        owner, upload = _find(caller, target, "AbortMultipartUpload")
        edit = versions.Edit(owner)
        edit.abort(upload)
        return edit.finish()

    files.remove(caller.store, caller.services.state_dir, caller.store.write(commit))


def _find(caller: Caller, target: Target, action: str) -> tuple[BucketRow, UploadRow]:
    owner, upload = access.find(target.bucket), UploadRow.one("id", target.upload_id)
    attributes = upload.attributes if upload else Attributes()
    if action == "PutObject":
        keys = {**_keys_of(attributes), "s3:x-amz-copy-source": target.copy_source or ()}
        access.check(caller, action, owner, target.key, keys=keys)
    else:
        access.check(
            caller, action, owner, target.key, is_implied=access.has_role(caller, action, attributes.initiator)
        )
    if upload is None or (upload.bucket, upload.key) != (target.bucket, target.key):
        raise AwsError("NoSuchUpload", "The multipart upload does not exist. It may be completed or aborted.", 404)
    return owner, upload


def _keys_of(attributes: Attributes) -> Keys:
    return {**attributes.condition_keys, **objects.tag_keys(attributes.tags)}


def _assemble(upload: UploadRow, listed: list[Part], stored: dict[int, FileRow]) -> ObjectRow:
    if any(first.number >= second.number for first, second in pairwise(listed)):
        raise AwsError("InvalidPartOrder", "The parts must be listed in ascending order.")
    for part in listed:
        file = stored.get(part.number)
        if file is None or file.etag != part.etag or part.checksum not in ("", file.checksum):
            raise AwsError("InvalidPart", f"Part {part.number} was not uploaded, or has another ETag or checksum.")
    chosen, attributes = [stored[part.number] for part in listed], upload.attributes
    if any(one.size < MIN_PART_BYTES for one in chosen[:-1]):
        raise AwsError("EntityTooSmall", "Every part except the last must have at least 5 MiB.")
    md5 = hashlib.md5(b"".join(bytes.fromhex(one.etag) for one in chosen), usedforsecurity=False)
    sums = [(one.checksum, one.size) for one in chosen]
    return ObjectRow(
        bucket=upload.bucket,
        key=upload.key,
        data_id=upload.id,
        size=sum(one.size for one in chosen),
        etag=f"{md5.hexdigest()}-{len(chosen)}",
        checksum=checksums.of_parts(attributes.algorithm, sums, composite=attributes.composite),
        attributes=attributes,
    )
