"""Move the disks of a server into the replicated storage, so that it survives the loss of its host.

A virtual machine's volumes move while it runs. A local root disk and a container's volumes need --restart, and the
server then stays off while they are copied. A local root disk passes through a temporary image on the controller, and
the server may then start on another host.

With --off, the disks become ordinary volumes on the server's host, and the server is no longer evacuated automatically.

The work continues on the controller if this command is interrupted (see `nova0 operation`). After a failure, the server
runs as before, and the same command moves the remaining disks.

Example:
    $ nova0 replicate web --restart
    web is replicated: it starts on another host if it loses its host
"""

import argparse

from nova0.cli.output import Result

JSON = True


def configure(parser: argparse.ArgumentParser) -> None:
    parser.add_argument("server", metavar="SERVER", help="server name or ID")
    parser.add_argument("--off", action="store_true", help="move the disks out of the replicated storage")
    parser.add_argument("--restart", action="store_true", help="stop and start the server if a disk needs that")


def run(args: argparse.Namespace) -> Result:
    from nova0.cli.cloud import workflows
    from nova0.cli.cloud.cloud import Cloud
    from nova0.cli.servers import servers

    cloud = Cloud.of(args)
    server = servers.find(cloud, args.server)
    body = {"server_id": server["id"], "replicated": not args.off, "restart": args.restart}
    workflows.wait(cloud, workflows.start(cloud, "replicate-server", body), quiet=args.json)
    effect = "is not replicated: it depends on" if args.off else "is replicated: it starts on another host if it loses"
    return Result(
        {"id": server["id"], "name": server["name"], "replicated": not args.off}, f"{server['name']} {effect} its host"
    )
