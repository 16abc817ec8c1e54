"""Set when a server starts after its host reboots.

A host starts the servers that were running, with the lowest position first and those without a position last. A delay
holds back the project's later servers on that host. The delays of a project count up to ten minutes in total.

Example:
    $ nova0 start-order db 1 --delay 30
    db has the start order 1, and the next server starts 30 s later
"""

import argparse

from nova0.cli import number
from nova0.cli.output import Result

JSON = True


def configure(parser: argparse.ArgumentParser) -> None:
    parser.add_argument("server", metavar="SERVER", help="server name or ID")
    parser.add_argument("position", metavar="N", help="position from 0 to 9999, or none")
    parser.add_argument(
        "--delay", type=number.whole(0), default=0, metavar="S", help="seconds before the next server (default: 0)"
    )


def run(args: argparse.Namespace) -> Result:
    from nova0.cli.cloud.cloud import Cloud
    from nova0.cli.servers import servers
    from nova0.objects.server_properties import START_DELAY, START_ORDER

    cloud = Cloud.of(args)
    server = servers.find(cloud, args.server)
    metadata = {key: text for key, text in server["metadata"].items() if key not in (START_ORDER, START_DELAY)}
    metadata |= {START_ORDER: args.position} if args.position != "none" else {}
    metadata |= {START_DELAY: str(args.delay)} if args.delay else {}
    cloud.ask("PUT", "compute", f"/servers/{server['id']}/metadata", json={"metadata": metadata})
    delay = f", and the next server starts {args.delay} s later" if args.delay else ""
    position = None if args.position == "none" else int(args.position)
    result = {"id": server["id"], "name": server["name"], "position": position, "delay_s": args.delay}
    return Result(result, f"{server['name']} has the start order {args.position}{delay}")
