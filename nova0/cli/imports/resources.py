"""Creates, finds and deletes the resources of an import, in either cloud, through the standard APIs."""

from __future__ import annotations

import signal
import time
from collections.abc import Iterator
from contextlib import contextmanager, suppress
from typing import Any

from nova0.cli.cloud.cloud import Cloud, NotFound, Refused
from nova0.cli.failure import Failure
from nova0.system.crashpoints import crash_point

VOLUMES = "block-storage"
MAX_WAIT_S = 6 * 3600  # A cloud can take hours to copy a large disk.
MAX_POLL_INTERVAL_S = 5.0
SIGNALS = (signal.SIGINT, signal.SIGTERM)
_BUSY = ("creating", "downloading", "uploading", "deleting", "detaching")


@contextmanager
def uninterrupted() -> Iterator[None]:
    """Delay Ctrl-C until the block has ended."""
    before = signal.pthread_sigmask(signal.SIG_BLOCK, SIGNALS)
    try:
        yield
    finally:
        signal.pthread_sigmask(signal.SIG_SETMASK, before)


def create(cloud: Cloud, service: str, path: str, body: Any, **more: Any) -> Any:
    """Request a resource. Ctrl-C waits for the response, because the cleanup could otherwise overtake the request."""
    with uninterrupted():
        answer = cloud.ask("POST", service, path, json=body, **more)
        crash_point("import.created")
    return answer.json() if answer.content else None


def polls(what: str) -> Iterator[None]:
    """Yield at growing intervals. Raise Failure after MAX_WAIT_S."""
    started = time.monotonic()
    while (elapsed_s := time.monotonic() - started) < MAX_WAIT_S:
        yield
        time.sleep(min(MAX_POLL_INTERVAL_S, 0.05 + elapsed_s / 10))
    raise Failure(f"{what} is still busy after {MAX_WAIT_S // 3600} hours")


def named(cloud: Cloud, kind: str, name: str) -> list[dict[str, Any]]:
    """Return the volumes, snapshots or images of the project that have exactly this name."""
    if kind == "image":
        found = cloud.pages("image", "/images", "images", name=name, owner=cloud.project_id)
    else:
        found = cloud.pages(VOLUMES, f"/{kind}s/detail", f"{kind}s", name=name)
    return [one for one in found if one["name"] == name]


def settled(cloud: Cloud, kind: str, name: str) -> list[dict[str, Any]]:
    """Return the volumes or snapshots of this name, once none of them is busy."""
    lists = (named(cloud, kind, name) for _ in polls(f"the {kind} {name} in {cloud.name}"))
    return next(found for found in lists if not any(one["status"] in _BUSY for one in found))


def available(cloud: Cloud, kind: str, name: str) -> dict[str, Any] | None:
    """Return the usable volume or snapshot that an earlier run has created. Delete one that has failed."""
    found = settled(cloud, kind, name)
    if [one["status"] for one in found] == ["available"]:
        return found[0]
    if found:
        remove(cloud, kind, name)
    return None


def provide(cloud: Cloud, kind: str, name: str, attributes: dict[str, Any]) -> dict[str, Any]:
    """Return the available volume or snapshot of this temporary name, after creating it if necessary."""
    if found := available(cloud, kind, name):
        return found
    id = create(cloud, VOLUMES, f"/{kind}s", {kind: attributes | {"name": name}})[kind]["id"]
    for one in settled(cloud, kind, name):
        if one["status"] == "available":
            return one
    reason = "ask that cloud's administrator for the reason"
    with suppress(Failure, IndexError):
        query: dict[str, Any] = {"params": {"resource_uuid": id}, "headers": {"OpenStack-API-Version": "volume 3.5"}}
        reason = cloud.ask("GET", VOLUMES, "/messages", **query).json()["messages"][0]["user_message"]
    raise Failure(f"{cloud.name} could not create the {kind} {name}: {reason}")


def delete(cloud: Cloud, service: str, path: str) -> None:
    """Delete a resource if it exists."""
    with suppress(NotFound):
        cloud.delete(service, path)


def remove(cloud: Cloud, kind: str, name: str) -> None:
    """Delete the volumes, snapshots or images of this temporary name, and wait until they are gone."""
    find, service = (named, "image") if kind == "image" else (settled, VOLUMES)
    for one in find(cloud, kind, name):
        delete(cloud, service, f"/{kind}s/{one['id']}")
    if left := find(cloud, kind, name):
        raise Failure(f"{cloud.name} could not delete the {kind} {name}, which is {left[0]['status']}")


def refusal(cloud: Cloud, method: str, service: str, path: str, **more: Any) -> str:
    """Send a request, and return the reason if its content is invalid or forbidden. Raise Failure for other errors."""
    try:
        cloud.ask(method, service, path, **more)
    except Failure as failure:
        if isinstance(failure.__cause__, Refused) and str(failure.__cause__).startswith(("400", "403", "501")):
            return failure.message.rstrip(".")
        raise
    return ""
