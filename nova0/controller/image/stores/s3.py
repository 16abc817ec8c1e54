"""Images as objects in a bucket of any S3 server, each named by its id. Needs boto3: the extra `nova0[s3]`."""

from __future__ import annotations

from collections.abc import Iterator
from contextlib import closing, contextmanager
from functools import lru_cache
from pathlib import Path
from typing import IO, Any

from oslo_config import cfg

from nova0.config import CONF, declare
from nova0.controller.db.image_tables import ImageRow
from nova0.controller.image.stores.base import ImageStore, ImageStoreFailed, Watch
from nova0.system import s3_client
from nova0.system.threads import let_others, offload

PART_BYTES = 8 << 20  # in memory at a time; more only where MOST_PARTS of them would not do
MOST_PARTS = 10_000  # S3's own bound
CONNECT_S, SILENT_S, TRIES = 5, 30, 2

declare(
    [
        cfg.StrOpt("s3_bucket", help="S3 bucket used only by this cloud. Setting it enables the s3 image store."),
        cfg.URIOpt(
            "s3_url", schemes=["http", "https"], help="S3 endpoint URL. Default: the Amazon endpoint for s3_region."
        ),
        cfg.StrOpt(
            "s3_region", default="us-east-1", help="Region of the bucket. Most non-Amazon servers accept any value."
        ),
        cfg.StrOpt(
            "s3_access_key", secret=True, help="Access key with list, write and delete permissions on the bucket."
        ),
        cfg.StrOpt("s3_secret_key", secret=True, help="Secret key for s3_access_key."),
        cfg.StrOpt("s3_ca_file", help="CA bundle for verifying the S3 server's certificate. Default: boto3's bundle."),
    ],
    group="image",
)


class S3Store(ImageStore):
    name = "s3"
    description = "Objects on an S3 server"

    @staticmethod
    def is_enabled() -> bool:
        return bool(CONF.image.s3_bucket)

    def url(self, image: ImageRow) -> str:
        return f"s3://{CONF.image.s3_bucket}/{image.id}"

    def properties(self) -> dict[str, str]:
        return {"s3_store_bucket": CONF.image.s3_bucket}

    def check(self) -> None:
        with self._asking() as (client, bucket):
            client.list_objects_v2(Bucket=bucket, MaxKeys=1)  # unlike a HEAD, it is told why not

    @contextmanager
    def opened(self, image: ImageRow, watch: Watch) -> Iterator[Iterator[bytes]]:
        def pieces(body: Any) -> Iterator[bytes]:
            for piece in body.iter_chunks(1 << 18):
                let_others()
                watch()
                yield piece

        with (
            self._asking() as (client, bucket),
            closing(client.get_object(Bucket=bucket, Key=image.id)["Body"]) as body,
        ):
            yield pieces(body)

    def put(self, image_id: str, file: Path, watch: Watch) -> None:
        with self._asking() as (client, bucket), open(file, "rb") as source:
            from boto3.s3.transfer import TransferConfig

            part = max(PART_BYTES, file.stat().st_size // MOST_PARTS + 1)
            how = TransferConfig(part, multipart_chunksize=part, use_threads=False, preferred_transfer_client="classic")
            client.upload_fileobj(_Source(source, watch), bucket, image_id, Config=how)

    def remove(self, image_id: str) -> None:
        with self._asking() as (client, bucket):
            for begun in client.list_multipart_uploads(Bucket=bucket, Prefix=image_id).get("Uploads", ()):
                if begun["Key"] == image_id:
                    client.abort_multipart_upload(Bucket=bucket, Key=image_id, UploadId=begun["UploadId"])
            client.delete_object(Bucket=bucket, Key=image_id)

    @contextmanager
    def _asking(self) -> Iterator[tuple[Any, str]]:
        """Of an error only its kind is repeated: S3's own words may hold the access key."""
        own = CONF.image
        if not (own.s3_access_key and own.s3_secret_key):
            raise ImageStoreFailed(self.name, "s3_access_key and s3_secret_key must be configured")
        try:
            client = _client(own.s3_url, own.s3_region, own.s3_access_key, own.s3_secret_key, own.s3_ca_file)
        except ImportError:
            raise ImageStoreFailed(self.name, "the controller lacks boto3 (pip install 'nova0[s3]')") from None
        except ValueError:
            raise ImageStoreFailed(self.name, "s3_url or s3_region is invalid") from None
        from botocore.exceptions import BotoCoreError, ClientError
        from botocore.parsers import ResponseParserError
        from urllib3.exceptions import HTTPError

        try:
            yield client, own.s3_bucket
        except ClientError as error:
            code = str(error.response.get("Error", {}).get("Code"))
            raise ImageStoreFailed(self.name, f"the S3 server returned {code[:64]!r}") from None
        except (BotoCoreError, ResponseParserError, HTTPError) as error:
            raise ImageStoreFailed(self.name, f"the S3 server is unreachable ({type(error).__name__})") from None


@lru_cache(maxsize=1)
def _client(url: str | None, region: str, access_key: str, secret_key: str, ca_file: str | None) -> Any:
    keys, timeouts_s = (access_key, secret_key), (CONNECT_S, SILENT_S)
    return offload(s3_client.create, url, region, keys, ca_file, timeouts_s, TRIES)  # It takes half a second.


class _Source:
    """A file as boto3 reads a stream: part by part, each on a real thread."""

    def __init__(self, file: IO[bytes], watch: Watch) -> None:
        self._file, self._watch = file, watch

    def read(self, size: int = -1) -> bytes:
        self._watch()
        return offload(self._file.read, size)
