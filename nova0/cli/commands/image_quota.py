"""Show or set a project's image quotas.

The quotas limit the number and total size (MiB) of images, and the number and size (bytes) of each image's properties.
An administrator can override the configured defaults (quota.image_...). Use -1 for no limit, or "default" to remove an
override.

Example:
    $ OS_CLOUD=nova0-admin nova0 image quota demo --count 500 --size-mb -1
    QUOTA                 LIMIT  USED
    image_count_total     500    3
    image_size_total      -1     41
    image_property_quota  128    -
    image_property_bytes  65536  -
"""

import argparse

from nova0.cli.cloud import project_quotas
from nova0.cli.output import Result

JSON = True
OPTIONS = {
    "count": ("image_count_total", "maximum number of images"),
    "size_mb": ("image_size_total", "maximum total image size in MiB"),
    "properties": ("image_property_quota", "maximum properties per image"),
    "property_bytes": ("image_property_bytes", "maximum size of an image's properties in bytes"),
}


def configure(parser: argparse.ArgumentParser) -> None:
    project_quotas.configure(parser, OPTIONS)


def run(args: argparse.Namespace) -> Result:
    return project_quotas.run(args, OPTIONS, "/image-quotas")
