"""Recreate the servers of a failed host on other hosts.

Servers keep their names and addresses, and disks on shared storage are preserved. All other disks are recreated from
their images and their data is lost, even if the host returns. If the host can be repaired, wait instead.

Power off the host and run `nova0 fence` first. This command requires the admin role.

Example:
    $ nova0 fence lab2
    $ nova0 evacuate-host lab2
    The disks of web1, db1 will be rebuilt from their images, losing all data. Evacuate lab2? [y/N] y
    web1 is on lab3
    db1 is on lab1
"""

import argparse

from nova0.cli import nouns
from nova0.cli.output import Result

JSON = True


def configure(parser: argparse.ArgumentParser) -> None:
    parser.add_argument("host", metavar="HOST", help="host name, as shown by `nova0 agents`")
    parser.add_argument(
        "names", nargs="*", metavar="SERVER", help="servers to evacuate (default: all servers on the host)"
    )
    parser.add_argument("--yes", action="store_true", help="do not ask for confirmation")
    parser.set_defaults(no_wait=False)


def run(args: argparse.Namespace) -> Result:
    from functools import partial
    from typing import Any
    from urllib.parse import quote

    from nova0.cli import asking
    from nova0.cli.failure import Failure
    from nova0.cli.operations import following, moving
    from nova0.cli.servers import host_dependencies

    cloud = moving.administrator(args)
    service = moving.service_of(cloud, args.host)
    if service["state"] == "up":
        raise Failure(f"{args.host} is up: `nova0 drain {args.host}` moves its servers with their disks")
    if not service["forced_down"]:
        raise Failure(
            f"{args.host} is unreachable and may still be running its servers: power it off, then run `nova0 fence "
            f"{args.host}`"
        )
    there = moving.servers_on(cloud, args.host)
    chosen = [nouns.chosen(there, name, "server") for name in dict.fromkeys(args.names)] or there
    kept = cloud.get("nova0", f"/hosts/{quote(args.host, safe='')}/shared-disks")["shared_disks"]
    if names := ", ".join(server["name"] for server in chosen if server["id"] not in kept):
        lost = f"The disks of {names} will be rebuilt from their images, losing all data."
        asking.confirm(f"{lost} Evacuate {args.host}?", args.yes)
    elif not (chosen or args.json):
        print(f"{args.host} has no servers")

    def evacuate(server: dict[str, Any]) -> str:
        if server["status"] in ("PAUSED", "SUSPENDED"):  # `nova0 start` would need the failed host.
            reset = f"{cloud.openstack} server set --state error {server['id']}"
            raise Failure(f"the server is {server['status']}: run `{reset}` to give up its memory, and evacuate again")
        following.run(cloud, args, server, "evacuate", {})
        host_dependencies.warn(cloud, server["id"])
        return f"is on {moving.shown(cloud, server['id'])[moving.HOST]}"

    return moving.report(args, (moving.attempt(one, partial(evacuate, one)) for one in chosen))
