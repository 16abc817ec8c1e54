"""Disable a host for maintenance and move its servers and volumes to other hosts.

Running servers are live-migrated, stopped servers are cold-migrated, and shelved servers are offloaded. If anything
cannot be moved, the command prints the reason and exits with code 1. Run it again after an interruption, or when
capacity is available, to move the rest. It does not confirm migrations that were already awaiting confirmation.

`nova0 undrain` enables the host again. This command requires the admin role.

Example:
    $ nova0 drain lab2
    web1 is on lab3
    db1 is on lab1
    volume data is in lab3@file
    lab2 is empty: run `nova0 undrain lab2` to enable scheduling again
"""

from __future__ import annotations

import argparse
from collections.abc import Iterator
from typing import TYPE_CHECKING, Any

if TYPE_CHECKING:
    from nova0.cli.cloud.cloud import Cloud
    from nova0.cli.servers.acting import Outcome

JSON = True
BUSY_S = 3600.0  # for what is being done to a server already
_UNDER_WAY = ("queued", "preparing", "running", "pre-migrating", "migrating", "post-migrating", "finished", "reverting")
_FIRST = {  # what only its user can decide
    "VERIFY_RESIZE": "`nova0 resize --confirm` or `--revert`",
    "RESCUE": "`nova0 unrescue`",
    "SUSPENDED": "`nova0 start`",
    "ERROR": "`nova0 restart --hard` or `nova0 rm`",
    "SOFT_DELETED": "`{openstack} server restore {id}` or `{openstack} server delete --force {id}`",
}


def configure(parser: argparse.ArgumentParser) -> None:
    parser.add_argument("host", metavar="HOST", help="host name, as shown by `nova0 agents`")
    parser.add_argument(
        "--restart", action="store_true", help="cold-migrate servers that cannot be live-migrated, which restarts them"
    )
    parser.set_defaults(no_wait=False)


def run(args: argparse.Namespace) -> int:
    from collections import Counter
    from functools import partial

    from nova0.cli.failure import Failure
    from nova0.cli.operations import moving
    from nova0.cli.volumes import migrating

    cloud = moving.administrator(args)
    service = moving.service_of(cloud, args.host)
    if service["state"] != "up":
        raise Failure(f"{args.host} is down or fenced: start it, or if it is dead see `nova0 evacuate-host --help`")
    if service["status"] == "enabled":
        moving.set_service(cloud, args.host, "disable-log-reason", disabled_reason=moving.DRAINED)
    migrating.set_pools(cloud, args.host, enabled=False)
    volumes: set[str | None] = set()

    def outcomes() -> Iterator[Outcome]:
        for one in _each(cloud, args.host):
            yield moving.attempt(one, partial(_move, cloud, args, one["id"]))
        for outcome in migrating.empty(cloud, args, args.host):
            volumes.add(outcome.id)
            yield outcome

    if left := moving.report(args, outcomes()):
        kinds = Counter("volume" if one.id in volumes else "server" for one in left)
        count = " and ".join(f"{number} {kind}{'s' * (number > 1)}" for kind, number in kinds.items())
        count += " remains" if len(left) == 1 else " remain"
        raise Failure(f"{args.host} is not empty: {count}. Scheduling to it is disabled")
    if not args.json:
        print(f"{args.host} is empty: run `nova0 undrain {args.host}` to enable scheduling again")
    return 0


def _each(cloud: Cloud, host: str) -> Iterator[dict[str, Any]]:
    """Once each server that is there, has an old disk there, or is on its way there, until no other is found."""
    from nova0.cli.operations import moving

    seen: set[str] = set()
    while True:
        moves = [one for status in _UNDER_WAY for one in moving.migrations(cloud, host=host, status=status)]
        found = {one["instance_uuid"]: {"id": one["instance_uuid"], "name": one["instance_uuid"]} for one in moves}
        for query in ({}, {"status": "SOFT_DELETED"}):
            found |= {one["id"]: one for one in moving.servers_on(cloud, host, **query)}
        if found.keys() <= seen:
            return
        yield from (server for id, server in found.items() if id not in seen)
        seen |= found.keys()


def _move(cloud: Cloud, args: argparse.Namespace, server_id: str) -> str:
    from nova0.cli.failure import Failure
    from nova0.cli.operations import following, moving

    server = _at_rest(cloud, server_id)
    status = server["status"]
    if server[moving.HOST] != args.host and status != "VERIFY_RESIZE" and not server["OS-EXT-STS:task_state"]:
        return f"is on {server[moving.HOST] or 'no host'}"
    if status == "SHELVED":
        following.run(cloud, args, server, "shelveOffload")
        return "is offloaded"
    if status == "SHUTOFF":
        moving.cold(cloud, args, server, None)
    elif status in ("ACTIVE", "PAUSED"):
        try:
            moving.live(cloud, args, server, None)
        except Failure as failure:
            if failure.code == 130 or status == "PAUSED" or moving.shown(cloud, server_id)["status"] != "ACTIVE":
                raise
            if not args.restart:
                raise Failure(f"{failure.message}. Use --restart to shut it down and migrate it cold") from failure
            moving.cold(cloud, args, server, None)
            return f"has booted again on {moving.shown(cloud, server_id)[moving.HOST]}"
    else:
        remedy = _FIRST.get(status, "`nova0 ps --all`").format(openstack=cloud.openstack, id=server_id)
        raise Failure(f"the server is {status}: run {remedy} first")
    return f"is on {moving.shown(cloud, server_id)[moving.HOST]}"


def _at_rest(cloud: Cloud, server_id: str) -> dict[str, Any]:
    """Or in ERROR, or as it is after BUSY_S."""
    import time

    from nova0.cli.operations import moving
    from nova0.cli.output import Passing

    deadline, line = time.monotonic() + BUSY_S, Passing()
    try:
        while True:
            server = moving.shown(cloud, server_id)
            task = server["OS-EXT-STS:task_state"]
            if not task or server["status"] == "ERROR" or time.monotonic() > deadline:
                return server
            line.draw(f"waiting for {server['name']} ({task}) ...")
            time.sleep(0.5)  # polling: as any client of the compute API
    finally:
        line.clear()
