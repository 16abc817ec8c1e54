"""What the commands share that move servers between hosts. They ask as an administrator."""

from __future__ import annotations

import argparse
import os
from collections.abc import Callable, Iterator
from dataclasses import asdict
from typing import Any

from nova0.cli import near, nouns, terminal
from nova0.cli.cloud.cloud import Cloud, NotFound
from nova0.cli.failure import Failure
from nova0.cli.operations import following
from nova0.cli.output import Result
from nova0.cli.servers.acting import Outcome, Server

HOST = "OS-EXT-SRV-ATTR:host"
_NEWEST = {"OpenStack-API-Version": "compute 2.84"}


def administrator(args: argparse.Namespace) -> Cloud:
    return Cloud.of(args, os.environ.get("OS_CLOUD") or "nova0-admin")


def service_of(cloud: Cloud, host: str) -> dict[str, Any]:
    """Raises Failure."""
    services = {one["host"]: one for one in cloud.get("compute", "/os-services", binary="nova-compute")["services"]}
    if host not in services:
        raise Failure(f"no host {host!r}: {near.instead(host, list(services), '`nova0 agents`')}")
    found: dict[str, Any] = services[host]
    return found


def set_service(cloud: Cloud, host: str, how: str, **more: Any) -> None:
    cloud.ask("PUT", "compute", f"/os-services/{how}", json={"host": host, "binary": "nova-compute", **more})


def servers_on(cloud: Cloud, host: str, **query: str) -> list[Server]:
    return list(cloud.pages("compute", "/servers/detail", "servers", all_tenants="true", host=host, **query))


def find(cloud: Cloud, name: str) -> Server:
    """In any project. Raises Failure."""
    return shown(cloud, nouns.SERVER.find(cloud, name, all_tenants="true")["id"])


def shown(cloud: Cloud, server_id: str) -> Server:
    server: Server = cloud.get("compute", f"/servers/{server_id}")["server"]
    return server


def migrations(cloud: Cloud, **query: str) -> list[dict[str, Any]]:
    return list(cloud.ask("GET", "compute", "/os-migrations", params=query, headers=dict(_NEWEST)).json()["migrations"])


def steer(cloud: Cloud, server: Server, abort: bool) -> None:
    """Abort its live migration, or force it to complete. Raises Failure."""
    path = f"/servers/{server['id']}/migrations"
    under_way = cloud.get("compute", path)["migrations"]
    if not under_way:
        raise Failure(f"{server['name']} is {server['status']} on {server[HOST]}, and no live migration is in progress")
    path += f"/{under_way[0]['id']}"
    if abort:
        cloud.ask("DELETE", "compute", path, headers=dict(_NEWEST))
    else:
        cloud.post("compute", f"{path}/action", {"force_complete": None})


def live(cloud: Cloud, args: argparse.Namespace, server: Server, host: str | None) -> None:
    following.run(cloud, args, server, "os-migrateLive", {"host": host, "block_migration": "auto"})


def cold(cloud: Cloud, args: argparse.Namespace, server: Server, host: str | None) -> None:
    """With its confirm."""
    following.run(cloud, args, server, "migrate", {"host": host})
    following.run(cloud, args, server, "confirmResize")


def attempt(server: Server, move: Callable[[], str]) -> Outcome:
    """`move()` says what came of it, or raises Failure. An interrupt ends all."""
    try:
        return Outcome(server["name"], server["id"], move())
    except NotFound:
        return Outcome(server["name"], server["id"], "was deleted meanwhile")
    except Failure as failure:
        if failure.code == 130:
            raise
        return Outcome(server["name"], server["id"], error=failure.message)


def report(args: argparse.Namespace, outcomes: Iterator[Outcome]) -> Result:
    """Print each outcome when it arrives, except with --json. The exit code is 1 if any of them has failed."""
    ended = []
    for outcome in outcomes:
        ended.append(outcome)
        if outcome.error and not args.json:
            terminal.complain(
                outcome.error if outcome.error.startswith(outcome.name) else f"{outcome.name}: {outcome.error}"
            )
        elif not args.json:
            print(outcome.name, outcome.text, flush=True)
    return Result([asdict(outcome) for outcome in ended], code=1 if any(outcome.error for outcome in ended) else 0)
