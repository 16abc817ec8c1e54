"""An authenticated S3 request, and the parsing of the headers that several operations share."""

from __future__ import annotations

from contextlib import suppress
from dataclasses import dataclass
from email.utils import parsedate_to_datetime
from urllib.parse import unquote

from nova0.controller.api.aws.message import decode_form
from nova0.controller.api.aws.s3 import documents, request_headers
from nova0.controller.api.aws.s3.body import Body, checked_algorithm
from nova0.controller.auth.aws_policy import s3_keys
from nova0.controller.auth.aws_policy.requester import account_id
from nova0.controller.caller import Caller
from nova0.controller.errors import AwsError
from nova0.controller.numbers import whole
from nova0.controller.s3 import access, acls, errors, versions
from nova0.controller.s3.settings import Settings
from nova0.controller.s3.tables import Attributes, BucketRow, ObjectRow

MAX_METADATA_BYTES = 2048
METADATA = "x-amz-meta-"
COPY_SOURCE = "x-amz-copy-source"


@dataclass(frozen=True, kw_only=True)
class Call:
    caller: Caller
    method: str
    bucket: str
    key: str
    query: dict[str, str]
    headers: dict[str, str]
    body: Body
    found: BucketRow | None  # This is the bucket when the request arrived. The caller may have no access to it.

    @property
    def owner(self) -> BucketRow:
        if self.found is None:
            raise errors.no_such_bucket()
        return self.found

    @property
    def settings(self) -> Settings:
        return self.found.settings if self.found else Settings()

    @property
    def version_id(self) -> str | None:
        if (version_id := self.query.get("versionId")) is not None:
            versions.check_id(version_id)
        return version_id

    def document(self, root: str) -> documents.Element:
        return documents.parse(self.body.document(), root)

    def number(self, name: str, default: int) -> int:
        """Return a non-negative integer from the query or the headers."""
        text = self.query.get(name, self.headers.get(name, ""))
        if (value := whole(text, most=2**31) if text else default) is None:
            raise AwsError("InvalidArgument", f"{name} must be a non-negative integer.")
        return value

    def acl(self) -> str:
        """Return the request's canned ACL."""
        if (acl := self.headers.get("x-amz-acl", acls.PRIVATE)) not in acls.CANNED:
            raise errors.not_implemented(f"the ACL {acl}")
        return acl

    def new_acl(self, attributes: Attributes | None = None) -> str:
        """Return the ACL in the header or the body of a PUT request for an object or the bucket."""
        if "x-amz-acl" in self.headers:
            return self.acl()
        return documents.canned_acl(self.document("AccessControlPolicy"), self.owner, attributes)

    def source(self) -> tuple[str, str, str | None]:
        """Return the bucket, the key and the version ID that a copy reads."""
        path, _, query = self.headers[COPY_SOURCE].partition("?")
        bucket, _, key = unquote(path.encode("latin-1")).removeprefix("/").partition("/")
        name, _, version_id = query.partition("=")
        if not key or "\0" in bucket + key or (query and name != "versionId"):
            raise AwsError("InvalidArgument", "The copy source must have the form BUCKET/KEY[?versionId=ID].")
        if query:
            versions.check_id(version_id)
        return bucket, key, version_id or None

    def condition_keys(self) -> dict[str, str]:
        """Return the condition keys of policies that the headers supply."""
        keys = {f"s3:{name}": self.headers[name] for name in s3_keys.HEADERS if self.headers.get(name)}
        return keys | ({f"s3:{COPY_SOURCE}": "/".join(self.source()[:2])} if COPY_SOURCE in self.headers else {})

    def check_owner(self, header: str, bucket: str) -> None:
        """Refuse the request if this header expects another owner of a bucket."""
        if bucket and (expected := self.headers.get(header)):
            project_id = self.caller.store.read(lambda: access.find(bucket)).project_id
            if expected not in (project_id, account_id(project_id)):
                raise errors.denied()

    def attributes(self) -> Attributes:
        """Return the attributes of a new object."""
        kept = {
            name: text
            for name, text in self.headers.items()
            if name in request_headers.STORED or name.startswith(METADATA)
        }
        metadata = (name.removeprefix(METADATA) + text for name, text in kept.items() if name.startswith(METADATA))
        if sum(map(len, metadata)) > MAX_METADATA_BYTES:
            raise AwsError("MetadataTooLarge", f"User metadata can have at most {MAX_METADATA_BYTES} bytes.")
        codings = [one for one in kept.pop("content-encoding", "").split(",") if one.strip() not in ("", "aws-chunked")]
        return Attributes(
            headers=kept | ({"content-encoding": ",".join(codings).strip()} if codings else {}),
            tags=documents.unique_tags(decode_form(self.headers.get("x-amz-tagging", ""))),
            acl=self.acl(),
            storage_class=self.headers.get("x-amz-storage-class") or "STANDARD",
            encrypted="x-amz-server-side-encryption" in self.headers,
            algorithm=self.body.algorithm or checked_algorithm(self.headers.get("x-amz-checksum-algorithm", "")),
        )

    def check_write(self, current: ObjectRow | None) -> None:
        """Apply If-Match and If-None-Match to the object that a request replaces or deletes."""
        if current is None and "if-match" in self.headers:
            raise errors.no_such_key()
        if current and (self._matches("if-match", current) is False or self._matches("if-none-match", current)):
            raise precondition_failed()

    def is_modified(self, row: ObjectRow, prefix: str = "") -> bool:
        """Apply the conditions of a read in the order of RFC 9110. `prefix` begins the names of their headers."""
        holds = self._matches(f"{prefix}if-match", row)
        if holds is False or (holds is None and self._is_newer(f"{prefix}if-unmodified-since", row)):
            raise precondition_failed()
        if (is_same := self._matches(f"{prefix}if-none-match", row)) is not None:
            return not is_same
        return self._is_newer(f"{prefix}if-modified-since", row) is not False

    def _matches(self, header: str, row: ObjectRow) -> bool | None:
        return has_etag(row, self.headers[header]) if header in self.headers else None

    def _is_newer(self, header: str, row: ObjectRow) -> bool | None:
        with suppress(KeyError, ValueError, OverflowError):
            return int(row.modified_at) > parsedate_to_datetime(self.headers[header]).timestamp()
        return None


def has_etag(row: ObjectRow, listed: str) -> bool:
    """Return whether a version matches a list of entity tags. A delete marker matches none."""
    tags = {one.strip().removeprefix("W/").strip('"') for one in listed.split(",")}
    return not row.is_marker and bool(tags & {"*", row.etag})


def precondition_failed() -> AwsError:
    return AwsError("PreconditionFailed", "At least one of the preconditions that you specified did not hold.", 412)
