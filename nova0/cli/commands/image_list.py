"""List the images available for new servers.

For an OCI image, ORIGIN has the time of its pull in UTC, and its digest. Commands accept the digest as a name.

Example:
    $ nova0 image list
    NAME       STATUS  SIZE    DISK  USER    VISIBILITY  AGE  KIND  ORIGIN
    debian/12  active  340 MB  3 GB  debian  shared      2 d  vm    -
    monday     active  910 MB  3 GB  debian  private     1 d  vm    snapshot of server web
"""

import argparse

from nova0.cli import nouns
from nova0.cli.output import Result, age, show_table

JSON = True


def configure(parser: argparse.ArgumentParser) -> None:
    parser.add_argument("--all", action="store_true", help="include kernel and ramdisk images")


def run(args: argparse.Namespace) -> Result:
    from nova0.cli.cloud.cloud import Cloud
    from nova0.cli.machine import settings
    from nova0.cli.servers import host_view, image_kinds
    from nova0.objects import oci

    settings.load(args)
    cloud = Cloud.named()
    found = sorted(cloud.pages("image", "/images", "images"), key=lambda image: image["name"] or "")
    if not args.all:
        found = [image for image in found if image["container_format"] not in ("aki", "ari")]

    def print_text() -> None:
        origins = image_kinds.origins(cloud, found)
        for image in filter(oci.is_oci, found):  # Each pull of a tag has the same name.
            digest = f", digest {oci.short_digest(image)}" if oci.short_digest(image) else f", ID {image['id']}"
            origins.setdefault(image["id"], image["created_at"][:16].replace("T", " ") + digest)
        title, *projects = nouns.project_column(cloud, [image["owner"] for image in found])
        show_table(
            ["NAME", "STATUS", "SIZE", "DISK", "USER", "VISIBILITY", "AGE", "KIND", "ORIGIN", *title],
            [
                [
                    image["name"] or image["id"],
                    image["status"],
                    "-" if image["size"] is None else f"{image['size'] / 1e6:.0f} MB",
                    f"{image['min_disk']} GB" if image["min_disk"] else "-",
                    image.get("os_admin_user") or "root",
                    image["visibility"],
                    age(host_view.age_s(image["created_at"])),
                    image_kinds.kind_of(image),
                    origins.get(image["id"], "-"),
                    *project,
                ]
                for image, project in zip(found, projects, strict=True)
            ],
            empty="no images: `nova0 image add debian` fetches one",
        )

    return Result(found, print_text)
