"""Change a server's flavor. The server restarts, possibly on another host.

Until you confirm the resize, the old disk is kept and you can revert to it.

Example:
    $ nova0 resize web1 m1.small
    web1 is resized: keep the change with `nova0 resize --confirm web1`, or undo it with `--revert`
    $ nova0 resize web2 m1.small --confirm     # resize and confirm
"""

import argparse

from nova0.cli.servers import server_names

JSON = True


def configure(parser: argparse.ArgumentParser) -> None:
    server_names.configure_one(parser)
    parser.add_argument(
        "flavor", nargs="?", metavar="FLAVOR", help="name or ID of the new flavor; its disk must not be smaller"
    )
    then = parser.add_mutually_exclusive_group()
    then.add_argument("--confirm", action="store_true", help="confirm the resize and delete the old disk")
    then.add_argument("--revert", action="store_true", help="revert the resize; data written since the resize is lost")


def run(args: argparse.Namespace) -> int:
    from nova0.cli.cloud.cloud import Cloud
    from nova0.cli.failure import Failure
    from nova0.cli.operations import following
    from nova0.cli.servers import servers

    if not (args.flavor or args.confirm or args.revert) or (args.flavor and args.revert):
        raise Failure("specify a flavor, or use --confirm or --revert for a resized server", code=2)
    if args.flavor and args.confirm and args.no_wait:
        raise Failure("--no-wait cannot be combined with --confirm, because the resize must finish first", code=2)
    cloud = Cloud.of(args)
    server = servers.find(cloud, args.server)
    if args.revert:
        following.run(cloud, args, server, "revertResize")
        return following.tell(cloud, args, server, "is reverted to its previous flavor")
    if args.flavor:
        flavor = servers.named_thing(cloud, "compute", "/flavors", "flavors", args.flavor, "flavor")
        following.run(cloud, args, server, "resize", {"flavorRef": flavor["id"]})
    if args.confirm:
        following.run(cloud, args, server, "confirmResize")
    then = (
        f": keep the change with `nova0 resize --confirm {servers.typed(server['name'])}`, or undo it with `--revert`"
    )
    return following.tell(cloud, args, server, "is resized" + ("" if args.confirm else then))
