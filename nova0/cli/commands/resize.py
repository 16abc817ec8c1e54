"""Change a server's size or flavor. The server restarts, possibly on another host.

Until you confirm the resize, the old disk is kept and you can revert to it. A root volume, such as that of a
replicated server, keeps its size: use `nova0 volume extend`.

Example:
    $ nova0 resize web1 m1.small
    web1 is resized: keep the change with `nova0 resize --confirm web1`, or undo it with `--revert`
    $ nova0 resize web2 m1.small --confirm     # resize and confirm
    $ nova0 resize web3 --memory 8G --confirm  # keep the CPUs and the disk
"""

import argparse

from nova0.cli import nouns
from nova0.cli.output import Result
from nova0.cli.servers import server_names, sizes

JSON = True


def configure(parser: argparse.ArgumentParser) -> None:
    server_names.configure_one(parser)
    parser.add_argument(
        "flavor", nargs="?", metavar="FLAVOR", help="name or ID of the new flavor; its disk must not be smaller"
    )
    sizes.configure(parser)
    then = parser.add_mutually_exclusive_group()
    then.add_argument("--confirm", action="store_true", help="confirm the resize and delete the old disk")
    then.add_argument("--revert", action="store_true", help="revert the resize; data written since the resize is lost")


def run(args: argparse.Namespace) -> Result:
    from nova0.cli.cloud.cloud import Cloud
    from nova0.cli.failure import Failure
    from nova0.cli.operations import following
    from nova0.cli.servers import details, host_dependencies, servers

    given = sizes.requested(args)
    resizes = bool(args.flavor or given)
    if not (resizes or args.confirm or args.revert) or (resizes and args.revert):
        raise Failure("specify a flavor or a size, or use --confirm or --revert for a resized server", code=2)
    if resizes and args.confirm and args.no_wait:
        raise Failure("--no-wait cannot be combined with --confirm, because the resize must finish first", code=2)
    cloud = Cloud.of(args)
    server = servers.find(cloud, args.server)
    if args.revert:
        following.run(cloud, args, server, "revertResize")
        host_dependencies.warn(cloud, server["id"], is_moving=args.no_wait)
        return following.result(cloud, args, server, "is reverted to its previous flavor")
    if given:
        current = details.with_flavor(cloud, server["id"])["flavor"]
        if current["extra_specs"] or current["ephemeral"] or current["swap"]:
            raise Failure(f"{server['name']} has extra specs or disks that a custom size would lose: specify a flavor")
        if server["image"] and given.get("disk", current["disk"]) < current["disk"]:
            raise Failure(f"the disk of {server['name']} cannot shrink: use at least --disk {current['disk']}G")
        if current | given == current:
            raise Failure(f"{server['name']} already has {sizes.described(current)}")
        flavor = sizes.flavor_of(cloud, current, given)
    elif args.flavor:
        flavor = nouns.FLAVOR.find(cloud, args.flavor)
    if resizes:
        following.run(cloud, args, server, "resize", {"flavorRef": flavor["id"]})
    if args.confirm:
        following.run(cloud, args, server, "confirmResize")
    if not server["image"] and (args.flavor or "disk" in given):
        details.warn_of_smaller_root(cloud, server["id"], flavor["id"])
    host_dependencies.warn(cloud, server["id"], is_moving=args.no_wait)
    name = servers.typed_for(cloud, server)
    then = f": keep the change with `nova0 resize --confirm {name}`, or undo it with `--revert`"
    return following.result(cloud, args, server, "is resized" + ("" if args.confirm else then))
