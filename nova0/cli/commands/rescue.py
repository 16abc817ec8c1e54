"""Boot a server from another image, with its own disk beside it, to mend it.

Its own disk is the second one (/dev/vdb), unless the image says hw_rescue_bus or hw_rescue_device. An ISO image
boots as a CD, and its own disk stays the first.

Example:
    $ nova0 rescue web1 --image tiny
    web1 boots for its rescue: `nova0 ssh web1`, later `nova0 unrescue web1`
"""

import argparse

from nova0.cli.servers import server_names

JSON = True


def configure(parser: argparse.ArgumentParser) -> None:
    server_names.configure_one(parser)
    parser.add_argument("--image", metavar="IMAGE", help="default: the one it was made of")


def run(args: argparse.Namespace) -> int:
    from nova0.cli.cloud.cloud import Cloud
    from nova0.cli.operations import following
    from nova0.cli.servers import servers

    cloud = Cloud.of(args)
    server = servers.find(cloud, args.server)
    image = (
        servers.named_thing(cloud, "image", "/images", "images", args.image, "image") if args.image else server["image"]
    )
    following.run(cloud, args, server, "rescue", {"rescue_image_ref": image["id"]})
    name = servers.typed(server["name"])
    way_in = "vnc" if image.get("disk_format") == "iso" else "ssh"
    return following.tell(
        cloud, args, server, f"boots for its rescue: `nova0 {way_in} {name}`, later `nova0 unrescue {name}`"
    )
