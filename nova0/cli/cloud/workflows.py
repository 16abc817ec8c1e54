"""Starts long operations on the controller, and follows them through the event stream."""

from __future__ import annotations

import argparse
import http.client
import json
import os
import time
from collections.abc import Generator, Iterator
from contextlib import closing, suppress
from typing import Any
from urllib.parse import urlsplit

from nova0.cli.cloud import clouds
from nova0.cli.cloud.cloud import Cloud
from nova0.cli.failure import Failure, NoCloud
from nova0.cli.machine import settings
from nova0.cli.output import Progress

Operation = dict[str, Any]
STREAM_TIMEOUT_S = 40.0  # The controller sends a keepalive every 15 seconds.
RECONNECT_INTERVAL_S = 1.0
RECONNECT_TIMEOUT_S = 60.0


def connect(args: argparse.Namespace) -> Cloud:
    """Sign in with $OS_CLOUD, or else as the administrator if this machine has those credentials."""
    name = os.environ.get("OS_CLOUD")
    if not name:
        with suppress(Failure):
            clouds.find("nova0-admin", settings.folder(args))
            name = "nova0-admin"
    return Cloud.of(args, name)


def start(cloud: Cloud, kind: str, body: dict[str, Any]) -> Operation:
    return dict(cloud.post("nova0", f"/operations/{kind}", body)["operation"])


def wait(cloud: Cloud, operation: Operation, *, quiet: bool = False) -> Operation:
    """Show the operation's progress and return its final state. Raise Failure unless it succeeds."""
    for _ in results(cloud, operation, quiet=quiet, are_printed=False):
        pass
    check(cloud, operation)
    return operation


def check(cloud: Cloud, operation: Operation) -> None:
    """Raise Failure if the operation has failed or was cancelled."""
    if operation["error"]:
        raise Failure(cloud.qualify_hints(operation["error"]))


def results(
    cloud: Cloud, operation: Operation, *, quiet: bool = False, are_printed: bool = True
) -> Iterator[dict[str, Any]]:
    """Show progress and yield each result until the operation ends. This updates `operation` in place."""
    progress, seen = Progress(quiet=quiet), 0
    hint = f"the operation continues; see `nova0 operation wait {operation['id']}` or `nova0 operation cancel --help`"
    try:
        for state in states(cloud, operation["id"]):
            operation |= state
            if are_printed and (new := state["results"][seen:]):
                progress.end()
                progress, seen = Progress(quiet=quiet), seen + len(new)
                yield from new
            if state["status"] == "running" and state["stage"]:
                progress.stage(state["stage"], amount(state))
    except KeyboardInterrupt:
        raise Failure(f"interrupted: {hint}", code=130) from None
    except NoCloud as error:
        raise Failure(f"{error.message}. When the controller is back, {hint}") from None
    finally:
        progress.end()


def amount(operation: Operation) -> str:
    if operation["kind"] == "import-image" and operation["total"]:  # It counts bytes.
        return f"{operation['done'] / operation['total']:.0%}"
    return f"{operation['done']} of {operation['total']}" if operation["total"] else ""


def states(cloud: Cloud, operation_id: str) -> Iterator[Operation]:
    """Yield the operation after each change, up to its final state. A restart of the controller is tolerated."""
    last_answer = time.monotonic()
    with closing(_changes(cloud, operation_id)) as changes:
        for _ in changes:
            try:
                operation = cloud.get("nova0", f"/operations/{operation_id}")["operation"]
            except NoCloud:
                if time.monotonic() - last_answer > RECONNECT_TIMEOUT_S:
                    raise
                continue
            last_answer = time.monotonic()
            yield operation
            if operation["status"] != "running":
                return


def _changes(cloud: Cloud, operation_id: str) -> Generator[None, None, None]:
    """Yield whenever the operation may have changed: on an event, a keepalive, and a new or lost connection."""
    url = urlsplit(cloud.endpoint("nova0"))
    while True:
        with (
            suppress(OSError, ValueError, http.client.HTTPException),
            closing(cloud.client.dial(url.scheme, url.netloc)) as connection,
        ):
            connection.sock.settimeout(STREAM_TIMEOUT_S)
            connection.request("GET", f"{url.path}/events?changes=true", headers={"X-Auth-Token": cloud.token})
            event = b""
            for line in connection.getresponse():
                field, _, value = line.strip().partition(b": ")
                if field == b"event":
                    event = value
                elif field == b"data" and event == b"change":
                    change = json.loads(value)
                    if change["kind"] == "operations" and operation_id in (change["ids"] or [operation_id]):
                        yield
                elif not field:
                    if not event:
                        yield
                    event = b""
        yield
        time.sleep(RECONNECT_INTERVAL_S)
