"""Migrating volumes, and emptying a host of them. They ask as an administrator."""

from __future__ import annotations

import argparse
import time
from collections.abc import Iterator
from functools import partial
from typing import Any

from nova0.cli.cloud.cloud import Cloud
from nova0.cli.failure import Failure
from nova0.cli.operations import moving
from nova0.cli.output import Progress
from nova0.cli.servers import servers
from nova0.cli.servers.acting import Outcome
from nova0.cli.volumes.volumes import SERVICE, name_of

POOL = "os-vol-host-attr:host"
_BINARY = "cinder-volume"
_UNDER_WAY = ("migrating", "completing")
Volume = dict[str, Any]


def pool_of(volume: Volume) -> str:
    """HOST@POOL."""
    return str(volume[POOL]).partition("#")[0]


def migrate(cloud: Cloud, args: argparse.Namespace, volume: Volume, to: str | None) -> Volume:
    """It, once it lies elsewhere and its old bytes are gone. Raises Failure."""
    body = {"os-migrate_volume": {"host": to}}
    answer = cloud.ask("POST", SERVICE, f"/volumes/{volume['id']}/action", json=body)
    now = _follow(cloud, args, volume["id"])
    if now["migration_status"] != "success":
        asked = {"request_id": answer.headers["X-OpenStack-Request-Id"], "all_tenants": "true"}
        why = [one["user_message"] for one in cloud.get(SERVICE, "/messages", **asked)["messages"]]
        raise Failure(
            f"{name_of(now)} remains in {pool_of(now)}: {cloud.qualify_hints(why[0]) if why else 'it is being deleted'}"
        )
    return now


def _follow(cloud: Cloud, args: argparse.Namespace, id: str) -> Volume:
    progress = Progress(quiet=args.json)
    try:
        while True:
            now: Volume = cloud.get(SERVICE, f"/volumes/{id}")["volume"]
            targets = _listed(cloud, migration_status=f"target:{id}")
            if now["migration_status"] in _UNDER_WAY:
                reported: dict[str, str] = next((one["metadata"] for one in targets if one["status"] == "creating"), {})
                if "stage" in reported:
                    progress.stage(f"{name_of(now)}: {reported['stage']}", reported.get("progress", ""))
            elif all(one["status"] != "deleting" for one in targets):
                return now
            else:
                progress.stage(f"{name_of(now)}: removing the other copy once both hosts are reachable")
            time.sleep(servers.POLL_S)  # polling: as any client of the Block Storage API
    except KeyboardInterrupt:
        raise Failure("interrupted: the migration continues in the background", code=130) from None
    finally:
        progress.end()


def set_pools(cloud: Cloud, host: str, *, enabled: bool) -> None:
    """All that the host has. One that is disabled keeps its reason."""
    how, more = ("enable", {}) if enabled else ("disable-log-reason", {"disabled_reason": moving.DRAINED})
    for one in cloud.get(SERVICE, "/os-services", host=host, binary=_BINARY)["services"]:
        if (one["status"] == "enabled") != enabled:
            cloud.ask("PUT", SERVICE, f"/os-services/{how}", json={"host": one["host"], "binary": _BINARY, **more})


def empty(cloud: Cloud, args: argparse.Namespace, host: str) -> Iterator[Outcome]:
    """Once each volume that is there, until no other is found: a copy is made in its source's pool, disabled or not."""
    seen: set[str] = set()
    while found := [one for one in _listed(cloud, host=host) if one["id"] not in seen]:
        volume = min(found, key=lambda one: bool(_target_of(one)))  # a migration under way takes its target with it
        seen.add(volume["id"])
        named = {"id": volume["id"], "name": f"volume {name_of(volume)}"}
        yield moving.attempt(named, partial(_move, cloud, args, volume, host))


def _move(cloud: Cloud, args: argparse.Namespace, volume: Volume, host: str) -> str:
    if source := _target_of(volume):
        if _listed(cloud, id=source):
            _follow(cloud, args, source)
        if left := _listed(cloud, id=volume["id"]):
            raise Failure(
                f"the volume is {left[0]['status']}. If the database was restored, it may be the only copy of volume "
                f"{source}; otherwise run `{cloud.openstack} volume delete --force {volume['id']}`"
            )
        if _listed(cloud, id=source, host=host):
            return f"has ended here, and {_move(cloud, args, _listed(cloud, id=source)[0], host)}"
        return "has ended"
    now = _follow(cloud, args, volume["id"])  # one that was begun before
    if pool_of(now).partition("@")[0] == host:
        now = migrate(cloud, args, now, None)
    return f"is in {pool_of(now)}"


def _target_of(volume: Volume) -> str:
    kind, _, id = (volume["migration_status"] or "").partition(":")
    return id if kind == "target" else ""


def _listed(cloud: Cloud, **filters: str) -> list[Volume]:
    return list(cloud.pages(SERVICE, "/volumes/detail", "volumes", all_tenants="true", **filters))
