"""Migrates volumes and enables pools. Both need the admin role."""

from __future__ import annotations

import argparse
import time
from typing import Any

from nova0.cli.cloud.cloud import Cloud
from nova0.cli.failure import Failure
from nova0.cli.output import Progress
from nova0.cli.servers import servers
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


def enable_pools(cloud: Cloud, host: str) -> None:
    for one in cloud.get(SERVICE, "/os-services", host=host, binary=_BINARY)["services"]:
        if one["status"] != "enabled":
            cloud.ask("PUT", SERVICE, "/os-services/enable", json={"host": one["host"], "binary": _BINARY})


def _listed(cloud: Cloud, **filters: str) -> list[Volume]:
    return list(cloud.pages(SERVICE, "/volumes/detail", "volumes", all_tenants="true", **filters))
