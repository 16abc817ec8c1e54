"""Show a server's status, size, usage, addresses, volumes and exposed ports.

The host is shown to administrators and on the controller's machine. For an OCI container, the command also shows the
variables, the command and the other settings. Values that look secret are hidden unless --secrets is given.

Example:
    $ nova0 show web
    name     web
    status   ACTIVE
    size     2 vCPUs, 4 GiB memory, 40 GiB disk (m1.medium)
    address  10.80.0.7 (private)
    log in   nova0 shell web
"""

import argparse
from collections.abc import Iterator
from typing import Any

from nova0.cli.output import Fields, Result

JSON = True


def configure(parser: argparse.ArgumentParser) -> None:
    parser.add_argument("server", metavar="SERVER", help="server name or ID")
    parser.add_argument("--secrets", action="store_true", help="show the hidden values of an OCI container")


def run(args: argparse.Namespace) -> Result:
    from nova0.cli.cloud.cloud import Cloud
    from nova0.cli.servers import application_settings, details, mount_warnings, servers

    cloud = Cloud.of(args)
    server = servers.find(cloud, args.server)
    shown = details.collect(cloud, server["id"], with_secrets=args.secrets)
    mount_warnings.warn(cloud, shown["id"], shown["name"])
    application_settings.warn_of_covered_workdir(shown["application"], shown["name"])
    return Result(shown, Fields(_lines(shown, servers.typed_for(cloud, server))))


def _lines(server: dict[str, Any], argument: str) -> Iterator[tuple[str, str | None]]:
    from nova0.cli.servers import (
        application_settings,
        host_dependencies,
        resource_usage,
        restore_points,
        shares,
        sizes,
    )

    yield from ((key, server[key]) for key in ("name", "id", "status", "task", "reason", "failure", "health"))
    yield "description", None if server["description"] == server["name"] else server["description"]
    yield "tags", ", ".join(server["tags"])
    yield "locked", (server["locked_reason"] or "yes") if server["locked"] else None
    yield "restarts", str(server["restarts"] or "")
    yield "last exit", None if server["last_exit_status"] is None else f"status {server['last_exit_status']}"
    yield from ((key, server[key]) for key in ("cell", "host", "image"))
    yield "replicated", "yes" if server["replicated"] else None
    yield from application_settings.lines(server["application"]) if server["application"] else ()
    yield "size", f"{sizes.described(server['flavor'])} ({server['flavor']['name']})"
    yield from resource_usage.lines(server["usage"])
    for one in server["addresses"]:
        yield "floating IP" if one["type"] == "floating" else "address", f"{one['address']} ({one['network']})"
    yield "LAN name", server["lan_name"]
    for one in server["exposed_ports"]:
        port = f"{one['port']}/udp" if one["protocol"] == "udp" else one["port"]
        yield "exposed", f"port {port} at {one['address']}, port {one['host_port']}"
    for one in server["volumes"]:
        where = f" on {one['path']}" if one["path"] else ""
        yield "volume", f"{one['name'] or one['id']} ({one['size'] or '?'} GiB){where}"
    for one in server["host_dependencies"] or ():
        yield "depends on", host_dependencies.described(one) if one["is_remote"] else None
    yield from (("share", shares.describe(one)) for one in server["shares"])
    yield "snapshots", ", ".join(server["snapshots"] or ())
    yield "backups", restore_points.describe(server["restore_points"])
    yield "start order", None if server["start_order"] is None else str(server["start_order"])
    yield "start delay", server["start_delay"] and f"{server['start_delay']} s"
    yield "security groups", ", ".join(server["security_groups"])
    yield from (("key", server["key"]), ("created", server["created"]), ("expires", server["expires_at"]))
    if server["status"] == "ACTIVE" and server["addresses"]:
        yield "log in", f"nova0 shell {argument}"
