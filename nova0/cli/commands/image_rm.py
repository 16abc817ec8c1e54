"""Delete images. Servers created from them keep running.

If any name is unknown or ambiguous, nothing is deleted.

Example:
    $ nova0 image rm debian/12
    debian/12 is deleted
"""

import argparse

from nova0.cli import nouns
from nova0.cli.output import Result, counted

JSON = True


def configure(parser: argparse.ArgumentParser) -> None:
    parser.add_argument("name", nargs="+", metavar="NAME", help="image names or IDs")


def run(args: argparse.Namespace) -> Result:
    from contextlib import suppress

    from nova0.cli import terminal
    from nova0.cli.cloud.cloud import Cloud
    from nova0.cli.failure import Failure
    from nova0.cli.machine import settings
    from nova0.cli.servers import image_kinds, servers
    from nova0.deprecation import warn_user

    settings.load(args)
    cloud = Cloud.named()
    try:
        found = [nouns.IMAGE.find(cloud, name) for name in args.name]
    except Failure as failure:
        raise Failure(f"{failure.message}; nothing was deleted") from failure
    for image in {image["id"]: image for image in found}.values():
        members = []
        if image["visibility"] == "shared":
            with suppress(Failure):
                members = cloud.get("image", f"/images/{image['id']}/members")["members"]
        try:
            cloud.delete("image", f"/images/{image['id']}")
        except Failure as failure:
            if image["visibility"] != "public" or image["owner"] == cloud.project_id:
                raise
            again = f"`OS_CLOUD=nova0-admin nova0 image rm {servers.typed(image['name'])}`"
            raise Failure(
                f"{image['name']} is available to all projects, so only an administrator can delete it: {again}. "
                f"{image_kinds.describe(cloud, image)}"
            ) from failure
        if members:
            projects = counted(len(members), "other project")
            warn_user(terminal.cell(f"{image['name']} was shared with {projects}, where a rebuild now needs an IMAGE"))
        if not args.json:
            print(f"{image['name'] or image['id']} is deleted")
    return Result({"removed": list(dict.fromkeys(image["id"] for image in found))})
