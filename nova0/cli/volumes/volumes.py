"""Sends requests about volumes, snapshots and backups, and waits until they have finished."""

from __future__ import annotations

import argparse
import time
from typing import Any

from nova0.cli import nouns
from nova0.cli.cloud.cloud import Cloud, NotFound
from nova0.cli.failure import Failure
from nova0.cli.output import Progress
from nova0.cli.servers import servers

SERVICE = "block-storage"
_AT_WORK = ("creating", "downloading", "extending", "reverting", "deleting", "restoring-backup")


def find_snapshot(cloud: Cloud, name: str, volume: str | None) -> dict[str, Any]:
    filters = {"volume_id": nouns.VOLUME.find(cloud, volume)["id"]} if volume else {}
    return nouns.SNAPSHOT.find(cloud, name, **filters)


def refuse_taken(cloud: Cloud, name: str, **filters: str) -> None:
    if cloud.get(SERVICE, "/volumes", name=name, **filters)["volumes"]:
        raise Failure(f"a volume named {name!r} already exists: choose another name")


def name_of(found: dict[str, Any]) -> str:
    return str(found["name"] or found["id"])


def follow(
    cloud: Cloud, args: argparse.Namespace, call: tuple[str, str], body: Any, id: str = "", kind: str = "volume"
) -> dict[str, Any]:
    """Make a call (method, path) about the volume or snapshot `id`, or one that makes it. Returns it as it is when that
    is over, `deleted` where it is gone. Raises Failure with the cloud's message, or when interrupted."""
    answer = cloud.ask(call[0], SERVICE, call[1], json=body)
    return outcome(cloud, args, answer, id or answer.json()[kind]["id"], kind)


def outcome(
    cloud: Cloud, args: argparse.Namespace, answer: Any, id: str, kind: str = "volume", **filters: str
) -> dict[str, Any]:
    """As `follow`, of a call that was answered so."""
    progress = Progress(quiet=args.json)
    try:
        while (now := _now(cloud, kind, id))["status"] in _AT_WORK:
            progress.stage(now["status"])
            time.sleep(servers.POLL_S)  # polling: as any client of the Block Storage API
    except KeyboardInterrupt:
        raise Failure(
            "interrupted: the operation continues in the background; see `nova0 volume list`", code=130
        ) from None
    finally:
        progress.end()
    messages = cloud.get(SERVICE, "/messages", request_id=answer.headers["X-OpenStack-Request-Id"], **filters)[
        "messages"
    ]
    if messages or now["status"].startswith("error"):
        why = messages[0]["user_message"] if messages else "the status was set manually"
        raise Failure(f"{kind} {name_of(now)} is {now['status']}: {cloud.qualify_hints(why)}")
    return now


def _now(cloud: Cloud, kind: str, id: str) -> dict[str, Any]:
    try:
        return dict(cloud.get(SERVICE, f"/{kind}s/{id}")[kind])
    except NotFound:
        return {"id": id, "name": None, "status": "deleted"}
