"""Creates a boto3 client that works with any S3 server."""

from __future__ import annotations

import logging
from typing import Any


def create(
    url: str | None, region: str, keys: tuple[str, str], ca_file: str | None, timeouts_s: tuple[int, int], attempts: int
) -> Any:
    """Take the access and the secret key, and the timeouts to connect and to read. Raise ImportError or ValueError."""
    import boto3
    from botocore.config import Config

    for library in ("boto3", "botocore", "s3transfer"):  # At DEBUG, they log signed requests.
        logging.getLogger(library).setLevel(logging.WARNING)
    config = Config(
        connect_timeout=timeouts_s[0],
        read_timeout=timeouts_s[1],
        retries={"mode": "standard", "total_max_attempts": attempts},
        s3={"addressing_style": "path" if url else "auto"},
        request_checksum_calculation="when_required",  # Not every server knows the newer checksums.
        response_checksum_validation="when_required",
    )
    return boto3.Session(*keys, region_name=region).client("s3", endpoint_url=url, verify=ca_file, config=config)
