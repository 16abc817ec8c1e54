"""Rebuild a server's disk from an image. The server keeps its name and addresses.

To get the newest image of an OCI container, use `nova0 update`.

Example:
    $ nova0 rebuild web1 debian/12
    All data on the disk of web1 will be lost. Rebuild it? [y/N] y
    web1 is rebuilt
"""

import argparse

from nova0.cli import nouns
from nova0.cli.output import Progress, Result
from nova0.cli.servers import server_names

JSON = True


def configure(parser: argparse.ArgumentParser) -> None:
    server_names.configure_one(parser)
    parser.add_argument("image", nargs="?", metavar="IMAGE", help="image to use (default: the server's image)")
    parser.add_argument("--with-key", action="store_true", help="replace the server's SSH key with this machine's")
    parser.add_argument("--yes", action="store_true", help="do not ask for confirmation")


def run(args: argparse.Namespace) -> Result:
    from nova0.cli import asking, terminal
    from nova0.cli.cloud.cloud import Cloud
    from nova0.cli.failure import Failure
    from nova0.cli.operations import following
    from nova0.cli.servers import application_settings, applications, login_key, servers
    from nova0.deprecation import warn_user

    cloud = Cloud.of(args)
    server = servers.find(cloud, args.server)
    if (args.image or "").startswith("docker://"):
        image = applications.image_for(cloud, args.image, None, Progress(quiet=True))
    else:
        image = nouns.IMAGE.find(cloud, args.image) if args.image else servers.image_of(cloud, server)
    if args.image and (origin := image.get("instance_uuid")) not in (None, server["id"]):
        names = {one["id"]: one["name"] for one in cloud.pages("compute", "/servers", "servers")}
        owner = f"the server {names[origin]}" if origin in names else f"another server ({origin})"
        warn_user(terminal.cell(f"{args.image} is a snapshot of {owner}, not of {server['name']}"))
    if (application := application_settings.of_server(cloud, server["id"])) and application["unmounted_volumes"]:
        paths = ", ".join(application["unmounted_volumes"])
        warn_user(terminal.cell(f"a rebuild erases the data in {paths}, where {server['name']} has no volume or share"))
    if (args.image or "").startswith("docker://") and image["id"] == (server["image"] or {}).get("id"):
        warn_user(terminal.cell(f"{server['name']} already has this image: `nova0 update SERVER` pulls a newer one"))
    body = {"imageRef": image["id"]}
    if args.with_key:
        if application:
            raise Failure("--with-key does not apply to an OCI container, which needs no key", code=2)
        if not (key := login_key.default(cloud)):
            raise Failure(f"{server['name']} was not rebuilt, because there is no SSH key for it")
        body["key_name"] = key
    asking.confirm(f"All data on the disk of {server['name']} will be lost. Rebuild it?", args.yes)
    following.run(cloud, args, server, "rebuild", body)
    return following.result(cloud, args, server, "is rebuilt")
