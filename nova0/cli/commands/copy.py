"""Copy a server with its disk and its volumes, and start the copy.

The copy has the same flavor, networks, security groups and key, and new addresses. The command names the parts that it
does not copy, such as exposed ports. The original keeps running. The work continues on the controller if this command
is interrupted (see `nova0 operation`). To copy files, use `nova0 cp`.

Example:
    $ nova0 copy web staging
    staging is a copy of web
    created volume staging-data
    not copied: exposed port 80
"""

import argparse

from nova0.cli.output import Result

JSON = True


def configure(parser: argparse.ArgumentParser) -> None:
    parser.add_argument("server", metavar="SERVER", help="server name or ID")
    parser.add_argument("name", metavar="NAME", help="name of the copy")
    parser.add_argument("--no-volumes", action="store_true", help="copy only the root disk")


def run(args: argparse.Namespace) -> int:
    from nova0.cli.cloud import workflows
    from nova0.cli.cloud.cloud import Cloud
    from nova0.cli.servers import host_dependencies, servers

    cloud = Cloud.of(args)
    source = servers.find(cloud, args.server)
    servers.refuse_taken(cloud, args.name)
    body = {"server_id": source["id"], "name": args.name, "with_volumes": not args.no_volumes}
    with servers.with_way_out(cloud, source):
        operation = workflows.start(cloud, "copy-server", body)
    results = workflows.wait(cloud, operation, quiet=args.json)["results"]
    (server, *volumes), skipped = (
        [{key: one[key] for key in ("kind", "id", "name")} for one in results if one["outcome"] == outcome]
        for outcome in ("created", "skipped")
    )
    Result(
        {"id": server["id"], "name": args.name, "volumes": volumes, "not_copied": skipped},
        f"{args.name} is a copy of {source['name']}",
        *(f"created volume {one['name']}" for one in volumes),
        *(f"not copied: {one['kind']} {one['name']}" for one in skipped),
    ).show(args.json)
    host_dependencies.warn(cloud, server["id"])
    return 0
