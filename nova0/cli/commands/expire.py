"""Set a server's expiry time.

The server is stopped at that time and deleted an hour later (controller option delete_expired_after). Until it is
deleted, you can set a later time or `never` and start it again. Locked servers are not deleted.

Example:
    $ nova0 expire web1 12h
    web1 expires at 2027-03-31T18:00:00Z: it will be stopped, and later deleted
"""

import argparse

from nova0.cli import number
from nova0.cli.output import Result, say

JSON = True


def configure(parser: argparse.ArgumentParser) -> None:
    parser.add_argument("server", metavar="SERVER", help="server name or ID")
    parser.add_argument("when", type=number.expiry, metavar="WHEN", help="90m, 12h, 30d, 2027-03-31, now or never")


def run(args: argparse.Namespace) -> Result:
    from contextlib import suppress

    from nova0.cli.cloud.cloud import Cloud, NotFound
    from nova0.cli.servers import servers
    from nova0.controller.auth.expiry import EXPIRES_AT

    cloud = Cloud.of(args)
    server = servers.find(cloud, args.server)
    path = f"/servers/{server['id']}/metadata"
    if args.when:
        cloud.post("compute", path, {"metadata": {EXPIRES_AT: args.when}})
    else:
        with suppress(NotFound):  # it had none
            cloud.delete("compute", f"{path}/{EXPIRES_AT}")

    def print_text() -> None:
        if args.when:
            say(f"{server['name']} expires at {args.when}: it will be stopped, and later deleted")
        else:
            say(f"{server['name']} does not expire")

    return Result({"id": server["id"], "name": server["name"], "expires_at": args.when or None}, print_text)
