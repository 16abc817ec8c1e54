"""Show a volume's status, size, usage, servers and snapshots.

The host and the pool are shown to administrators and on the controller's machine.

Example:
    $ nova0 volume show data
"""

import argparse

from nova0.cli import nouns
from nova0.cli.output import Result, show_fields

JSON = True


def configure(parser: argparse.ArgumentParser) -> None:
    parser.add_argument("name", metavar="VOLUME", help="volume name or ID")


def run(args: argparse.Namespace) -> Result:
    from nova0.cli.cloud.cloud import Cloud
    from nova0.cli.servers import host_view, resource_usage
    from nova0.cli.volumes import migrating, volumes

    cloud = Cloud.of(args)
    id = nouns.VOLUME.find(cloud, args.name)["id"]
    volume = host_view.with_host_names(cloud).get(volumes.SERVICE, f"/volumes/{id}")["volume"]

    def print_text() -> None:
        names = {one["id"]: one["name"] for one in cloud.pages("compute", "/servers", "servers")}
        snapshots = cloud.pages(volumes.SERVICE, "/snapshots", "snapshots", volume_id=id)
        fields = [
            *((key, volume[key]) for key in ("name", "id", "status")),
            ("size", f"{volume['size']} GiB"),
            *resource_usage.lines(resource_usage.of(cloud, f"/volumes/{id}")),
            ("type", f"{volume['volume_type']}{' (encrypted)' if volume['encrypted'] else ''}"),
            ("pool", volume.get(migrating.POOL) and migrating.pool_of(volume)),
            *(("server", names.get(one["server_id"], one["server_id"])) for one in volume["attachments"]),
            ("snapshots", ", ".join(map(volumes.name_of, snapshots))),
            ("created", volume["created_at"]),
        ]
        show_fields(fields)

    return Result(volume, print_text)
