"""Give a server an expiry time: it is stopped then, and deleted an hour later.

Until it is deleted it can be given a later time, or `never`, and be started again. One that is locked is not deleted.
The hour is the controller's option delete_expired_after.

Example:
    $ nova0 expire web1 12h
    web1 expires at 2027-03-31T18:00:00Z: it is stopped then, and later deleted
"""

import argparse

from nova0.cli import number

JSON = True


def configure(parser: argparse.ArgumentParser) -> None:
    parser.add_argument("server", metavar="SERVER", help="name or id")
    parser.add_argument("when", type=number.expiry, metavar="WHEN", help="90m, 12h, 30d, 2027-03-31, now or never")


def run(args: argparse.Namespace) -> int:
    from contextlib import suppress

    from nova0.cli.cloud.cloud import Cloud, NotFound
    from nova0.cli.output import say, show_json
    from nova0.cli.servers import servers
    from nova0.controller.expiry.times import EXPIRES_AT

    cloud = Cloud.of(args)
    server = servers.find(cloud, args.server)
    path = f"/servers/{server['id']}/metadata"
    if args.when:
        cloud.post("compute", path, {"metadata": {EXPIRES_AT: args.when}})
    else:
        with suppress(NotFound):  # it had none
            cloud.delete("compute", f"{path}/{EXPIRES_AT}")
    if args.json:
        show_json({"id": server["id"], "name": server["name"], "expires_at": args.when or None})
    elif args.when:
        say(f"{server['name']} expires at {args.when}: it is stopped then, and later deleted")
    else:
        say(f"{server['name']} does not expire")
    return 0
