"""Stores the files of a repository as objects in a bucket."""

from __future__ import annotations

import base64
import errno
import hashlib
import re
import sys
from collections.abc import Iterator
from contextlib import closing, contextmanager, suppress
from typing import Any

from nova0.objects.backup import DAMAGED_SUFFIX, MANIFESTS, MARKER, REPOSITORY_FILE
from nova0.objects.backup_plan import S3Login
from nova0.repository.storage import DestinationError
from nova0.system import s3_client
from nova0.system.failure import Failure

TIMEOUTS_S = (10, 120)
MAX_ATTEMPTS = 6
_FULL = ("QuotaExceeded", "InsufficientCapacity", "XMinioStorageFull", "XMinioAdminBucketQuotaExceeded")
_FULL_MESSAGE = re.compile(r"quota is reached|storage cap exceeded|cap_exceeded", re.IGNORECASE)  # Garage and B2
_CAUSES = {
    "AccessDenied": "the access key may not do this",
    "InvalidAccessKeyId": "the access key is unknown",
    "SignatureDoesNotMatch": "the secret key is wrong",
    "RequestTimeTooSkewed": "the clocks of this machine and of the server differ",
    "NoSuchBucket": "the bucket does not exist",
    "AuthorizationHeaderMalformed": "the region is wrong: set AWS_REGION",
}
_BUSY = (408, 429, 502, 503, 504)


class _Missing(DestinationError):
    """The bucket or the object does not exist."""


class S3Storage:
    """An empty `endpoint` stands for Amazon. `prefix` has no slash at either end."""

    def __init__(self, endpoint: str, bucket: str, prefix: str, login: S3Login) -> None:
        self._endpoint, self._bucket, self._prefix, self.login = endpoint, bucket, prefix and f"{prefix}/", login
        keys = login.access_key, login.secret_key
        try:
            self._client = s3_client.create(
                endpoint or None, login.region, keys, login.ca_file or None, TIMEOUTS_S, MAX_ATTEMPTS
            )
        except ImportError:
            raise Failure(f"an S3 destination needs boto3: run `{sys.executable} -m pip install boto3`") from None
        except ValueError:
            raise Failure(f"{self}: the endpoint or the region is invalid") from None

    def __str__(self) -> str:
        return f"{self._endpoint or 's3:/'}/{self._bucket}/{self._prefix}".rstrip("/")

    def prepare(self) -> None:
        try:
            with self._translated():
                found = self._client.list_objects_v2(Bucket=self._bucket, Prefix=self._prefix, MaxKeys=2)
        except _Missing as error:
            if error.errno != errno.ENODEV:  # The server has taken the bucket's name for that of an object.
                raise DestinationError(f"{self} cannot be listed: {URL_ADVICE}") from None
            region = {"CreateBucketConfiguration": {"LocationConstraint": self.login.region}}
            with self._translated():
                is_default = self._endpoint or self.login.region == "us-east-1"
                self._client.create_bucket(Bucket=self._bucket, **({} if is_default else region))
            return
        has_objects = any(one["Key"] != self._prefix for one in found.get("Contents", ()))
        if has_objects and not self.read(MARKER, 1) and not self.sizes(MANIFESTS):
            raise DestinationError(f"{self} contains other objects: add a new prefix, as in {self}/nova0")

    def sizes(self, folder: str) -> dict[str, int]:
        with self._translated():
            pages = self._client.get_paginator("list_objects_v2").paginate(
                Bucket=self._bucket, Prefix=f"{self._prefix}{folder}/"
            )
            found = {one["Key"][len(self._prefix) :]: one["Size"] for page in pages for one in page.get("Contents", ())}
        return {name: size for name, size in found.items() if re.fullmatch(REPOSITORY_FILE, name)}

    def read(self, name: str, max_bytes: int) -> bytes | None:
        for _ in range(MAX_ATTEMPTS - 1):  # boto3 does not repeat a request whose body is cut off.
            with suppress(_Interrupted):
                return self._read(name, max_bytes)
        return self._read(name, max_bytes)

    def _read(self, name: str, max_bytes: int) -> bytes | None:
        try:
            with self._translated():
                body = self._client.get_object(Bucket=self._bucket, Key=self._prefix + name)["Body"]
        except _Missing:
            return None
        data = bytearray()
        with self._translated(_Interrupted), closing(body):
            while len(data) < max_bytes and (piece := body.read(1 << 20)):
                data += piece
        return bytes(data[:max_bytes])

    def write(self, name: str, data: bytes) -> None:
        checksum = base64.b64encode(hashlib.md5(data, usedforsecurity=False).digest()).decode()
        with self._translated():
            self._client.put_object(Bucket=self._bucket, Key=self._prefix + name, Body=data, ContentMD5=checksum)

    def delete(self, name: str) -> None:
        with suppress(_Missing), self._translated():
            self._client.delete_object(Bucket=self._bucket, Key=self._prefix + name)

    def set_aside(self, name: str) -> None:
        source = {"Bucket": self._bucket, "Key": self._prefix + name}
        try:
            with self._translated():
                self._client.copy_object(Bucket=self._bucket, Key=source["Key"] + DAMAGED_SUFFIX, CopySource=source)
        except DestinationError as error:
            if error.errno != errno.EIO and not error.is_full:  # The server cannot read or store the copy.
                raise
        self.delete(name)

    def is_private(self) -> bool:
        return True

    def keeps_deleted_files(self) -> bool:
        if self._setting("get_bucket_versioning").get("Status") != "Enabled":
            return False
        return not any(
            map(self._expires_versions, self._setting("get_bucket_lifecycle_configuration").get("Rules", ()))
        )

    def _setting(self, method: str) -> dict[str, Any]:
        """Return a setting of the bucket, or nothing if the server lacks it or the key may not read it."""
        with suppress(DestinationError), self._translated():
            return dict(getattr(self._client, method)(Bucket=self._bucket))
        return {}

    def _expires_versions(self, rule: dict[str, Any]) -> bool:
        prefix = rule.get("Filter", {}).get("Prefix", rule.get("Prefix", ""))
        applies = rule.get("Status") == "Enabled" and f"{self._prefix}blocks/".startswith(prefix)
        return applies and "NoncurrentVersionExpiration" in rule

    @contextmanager
    def _translated(self, unreachable: type[DestinationError] = DestinationError) -> Iterator[None]:
        """Repeat only the code of a server's error, because its message can contain the access key."""
        from botocore.exceptions import BotoCoreError, ClientError, SSLError
        from botocore.parsers import ResponseParserError
        from urllib3.exceptions import HTTPError

        try:
            yield
        except ClientError as error:
            raise self._refusal(error.response, is_read=error.operation_name in ("GetObject", "CopyObject")) from None
        except SSLError:
            cause = "TLS failed: if the server has a private CA, set AWS_CA_BUNDLE"
            raise unreachable(f"{self}: {cause}", is_temporary=True) from None
        except (BotoCoreError, ResponseParserError, HTTPError) as error:
            raise unreachable(
                f"{self}: the server is unreachable ({type(error).__name__})", is_temporary=True
            ) from None

    def _refusal(self, response: dict[str, Any], *, is_read: bool) -> DestinationError:
        code = re.sub(r"\W", "", str(response.get("Error", {}).get("Code")))[:64]
        status = response.get("ResponseMetadata", {}).get("HTTPStatusCode")
        if code in _FULL or _FULL_MESSAGE.search(str(response.get("Error", {}).get("Message"))):
            return DestinationError(f"{self}: the bucket is full, or has reached its quota ({code})", is_full=True)
        message = f"{self}: {_CAUSES.get(code, 'the server has refused a request')} ({code})"
        if code in ("NoSuchKey", "NoSuchBucket"):
            return _Missing(message, number=errno.ENOENT if code == "NoSuchKey" else errno.ENODEV)
        if code == "InternalError" and is_read:
            return DestinationError(message, number=errno.EIO)
        return DestinationError(message, is_temporary=status in (500, *_BUSY) or code == "RequestTimeout")


class _Interrupted(DestinationError):
    """The connection broke during a download. A server also does that if it cannot read the rest of the object."""

    def __init__(self, message: str, **_: bool) -> None:
        super().__init__(message, number=errno.EIO)


URL_ADVICE = "write the bucket after the server's name, as in https://SERVER/BUCKET/PREFIX, and not before it"
