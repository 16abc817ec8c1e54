"""Show or set a project's S3 quotas.

An administrator can override the configured defaults (quota.s3_...). Use -1 for no limit, or "default" to remove an
override. EC2 uses the same quotas as the OpenStack APIs.

Example:
    $ OS_CLOUD=nova0-admin nova0 aws quota demo --size-mb 500000
    QUOTA       LIMIT    USED
    s3_buckets  100      2
    s3_objects  1000000  310
    s3_size_mb  500000   41
"""

import argparse

from nova0.cli.cloud import project_quotas
from nova0.cli.output import Result

JSON = True
OPTIONS = {
    "buckets": ("s3_buckets", "maximum number of buckets"),
    "objects": ("s3_objects", "maximum number of objects"),
    "size_mb": ("s3_size_mb", "maximum total object size in MiB"),
}


def configure(parser: argparse.ArgumentParser) -> None:
    project_quotas.configure(parser, OPTIONS)


def run(args: argparse.Namespace) -> Result:
    return project_quotas.run(args, OPTIONS, "/s3-quotas")
