"""An authenticated S3 request, and the parsing of the headers that several operations share."""

from __future__ import annotations

from contextlib import suppress
from dataclasses import dataclass
from email.utils import parsedate_to_datetime

from nova0.controller.api.aws.message import decode_form
from nova0.controller.api.aws.s3 import documents
from nova0.controller.api.aws.s3.body import Body, checked_algorithm
from nova0.controller.caller import Caller
from nova0.controller.errors import AwsError
from nova0.controller.numbers import whole
from nova0.controller.s3 import objects
from nova0.controller.s3.tables import Attributes, ObjectRow

MAX_METADATA_BYTES = 2048
METADATA = "x-amz-meta-"
STORED_HEADERS = (
    "cache-control",
    "content-disposition",
    "content-encoding",
    "content-language",
    "content-type",
    "expires",
)
_PRIVATE_ACLS = ("private", "bucket-owner-read", "bucket-owner-full-control")  # The bucket's owner owns all objects.


@dataclass(frozen=True, kw_only=True)
class Call:
    caller: Caller
    method: str
    bucket: str
    key: str
    query: dict[str, str]
    headers: dict[str, str]
    body: Body

    def document(self, root: str) -> documents.Element:
        return documents.parse(self.body.document(), root)

    def number(self, name: str, default: int) -> int:
        """Return a non-negative integer from the query or the headers."""
        text = self.query.get(name, self.headers.get(name, ""))
        if (value := whole(text, most=2**31) if text else default) is None:
            raise AwsError("InvalidArgument", f"{name} must be a non-negative integer.")
        return value

    def is_public(self) -> bool:
        """Return whether the request's canned ACL is public-read."""
        acl = self.headers.get("x-amz-acl", "private")
        if acl not in (*_PRIVATE_ACLS, "public-read"):
            raise documents.not_implemented(f"the ACL {acl}; use private or public-read")
        return acl == "public-read"

    def new_acl(self, project_id: str) -> bool:
        """Return whether the ACL in the header or the body of a PUT request is public."""
        if "x-amz-acl" in self.headers:
            return self.is_public()
        return documents.is_public_acl(self.document("AccessControlPolicy"), project_id)

    def attributes(self) -> Attributes:
        """Return the attributes of a new object."""
        kept = {
            name: text for name, text in self.headers.items() if name in STORED_HEADERS or name.startswith(METADATA)
        }
        metadata = (name.removeprefix(METADATA) + text for name, text in kept.items() if name.startswith(METADATA))
        if sum(map(len, metadata)) > MAX_METADATA_BYTES:
            raise AwsError("MetadataTooLarge", f"User metadata can have at most {MAX_METADATA_BYTES} bytes.")
        codings = [one for one in kept.pop("content-encoding", "").split(",") if one.strip() not in ("", "aws-chunked")]
        return Attributes(
            headers=kept | ({"content-encoding": ",".join(codings).strip()} if codings else {}),
            tags=documents.unique_tags(decode_form(self.headers.get("x-amz-tagging", ""))),
            public=self.is_public(),
            encrypted="x-amz-server-side-encryption" in self.headers,
            algorithm=self.body.algorithm or checked_algorithm(self.headers.get("x-amz-checksum-algorithm", "")),
        )

    def check_write(self, current: ObjectRow | None) -> None:
        """Apply If-Match and If-None-Match to the object that a request replaces or deletes."""
        if current is None and "if-match" in self.headers:
            raise objects.no_such_key()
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
        if header not in self.headers:
            return None
        return any(
            one.strip().removeprefix("W/").strip('"') in ("*", row.etag) for one in self.headers[header].split(",")
        )

    def _is_newer(self, header: str, row: ObjectRow) -> bool | None:
        with suppress(KeyError, ValueError, OverflowError):
            return int(row.modified_at) > parsedate_to_datetime(self.headers[header]).timestamp()
        return None


def precondition_failed() -> AwsError:
    return AwsError("PreconditionFailed", "At least one of the preconditions that you specified did not hold.", 412)
