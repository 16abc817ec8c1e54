"""Boot a server from a rescue image, with its original disk attached.

The original disk becomes the second disk (/dev/vdb), unless the image sets hw_rescue_bus or hw_rescue_device. An ISO
image boots as a CD, and the original disk remains the first disk.

Example:
    $ nova0 rescue web1 --image tiny
    web1 is booting in rescue mode: connect with `nova0 ssh web1`, and finish with `nova0 unrescue web1`
"""

import argparse

from nova0.cli import nouns
from nova0.cli.output import Result
from nova0.cli.servers import server_names

JSON = True


def configure(parser: argparse.ArgumentParser) -> None:
    server_names.configure_one(parser)
    parser.add_argument("--image", metavar="IMAGE", help="image to use (default: the server's image)")


def run(args: argparse.Namespace) -> Result:
    from nova0.cli.cloud.cloud import Cloud
    from nova0.cli.operations import following
    from nova0.cli.servers import servers

    cloud = Cloud.of(args)
    server = servers.find(cloud, args.server)
    image = nouns.IMAGE.find(cloud, args.image) if args.image else servers.image_of(cloud, server)
    following.run(cloud, args, server, "rescue", {"rescue_image_ref": image["id"]})
    name = servers.typed_for(cloud, server)
    way_in = "vnc" if image.get("disk_format") == "iso" else "ssh"
    return following.result(
        cloud,
        args,
        server,
        f"is booting in rescue mode: connect with `nova0 {way_in} {name}`, and finish with `nova0 unrescue {name}`",
    )
