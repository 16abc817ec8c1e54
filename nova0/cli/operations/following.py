"""Asking for a server action, and showing its steps until it ends."""

from __future__ import annotations

import argparse
import time
from typing import Any

from nova0.cli.cloud.cloud import Cloud
from nova0.cli.failure import Failure
from nova0.cli.output import Progress, Result
from nova0.cli.servers import host_view, servers

_WITH_EVENTS = {"OpenStack-API-Version": "compute 2.84"}
_ANSWERED_WITHIN_S = 60.0  # a move is answered when it has a host


def run(cloud: Cloud, args: argparse.Namespace, server: dict[str, Any], action: str, body: Any = None) -> Any:
    """The body of the API's answer, once nothing is under way any more (at once with `args.no_wait`). Raises Failure
    with the host's reason, or when interrupted."""
    call = "POST", "compute", f"/servers/{server['id']}/action"
    # Only a newer microversion rescues a server with a root volume, or overwrites that volume in a rebuild.
    version = "2.93" if action in ("rebuild", "rescue") and not server["image"] else "2.84"
    return follow(cloud, args, server, call, {action: body}, version=version)


def follow(
    cloud: Cloud,
    args: argparse.Namespace,
    server: dict[str, Any],
    call: tuple[str, str, str],
    body: Any,
    last_step: str = "",
    version: str = "2.84",
) -> Any:
    """As `run`, for any call (method, service, path) that begins an operation. One that shows no task on its server is
    over with its `last_step`."""
    path, progress = f"/servers/{server['id']}", Progress(quiet=args.json)
    try:
        with servers.with_way_out(cloud, server):
            headers = {"OpenStack-API-Version": f"compute {version}"}
            answer = cloud.ask(*call, json=body, headers=headers, within_s=_ANSWERED_WITHIN_S)
        history = f"{path}/os-instance-actions/{answer.headers['X-OpenStack-Request-Id']}"
        while not args.no_wait:
            now = cloud.get("compute", path)["server"]
            asked = cloud.ask("GET", "compute", history, headers=dict(_WITH_EVENTS)).json()["instanceAction"]
            if now.get("OS-EXT-STS:task_state") is None:
                if asked["message"] == "Error":
                    viewer = host_view.with_host_names(cloud)
                    asked = viewer.ask("GET", "compute", history, headers=dict(_WITH_EVENTS)).json()["instanceAction"]
                    why = next(
                        (one["details"] for one in asked["events"] if one["details"]), "the operation was interrupted"
                    )
                    raise Failure(f"{server['name']} is {now['status']}: {cloud.qualify_hints(why)}")
                if not last_step or any(one["event"] == last_step and one["finish_time"] for one in asked["events"]):
                    break
            if now["status"] == "ERROR" and now["OS-EXT-STS:task_state"] == "migrating":
                raise Failure(f"{server['name']} is ERROR: {servers.reason(cloud, now)}")
            show_step(progress, asked["events"], now.get("progress") or 0)
            time.sleep(servers.POLL_S)  # polling: steps are not notified
    except KeyboardInterrupt:
        raise Failure("interrupted: the operation continues in the background; see `nova0 ps`", code=130) from None
    finally:
        progress.end()
    return answer.json() if answer.content else {}


def show_step(progress: Progress, events: list[dict[str, Any]], percent: int) -> None:
    """Show the current step. A migration's percentage describes its copy step, so later steps omit it."""
    is_stale = any(one["event"] == "copy" and one["finish_time"] for one in events)
    for step in [one["event"] for one in events if not one["finish_time"]][:1]:
        progress.stage(step.replace("_", " "), f"{percent} %" if 0 < percent < 100 and not is_stale else "")


def result(cloud: Cloud, args: argparse.Namespace, server: dict[str, Any], outcome: str, **more: Any) -> Result:
    """Return the result of an operation on a server. The server's status is requested only for --json."""
    status = cloud.get("compute", f"/servers/{server['id']}")["server"]["status"] if args.json else None
    name = servers.as_given(server, getattr(args, "server", None) or "")
    line = f"{name}: request accepted; see `nova0 ps`" if args.no_wait else f"{name} {outcome}"
    return Result({"id": server["id"], "name": server["name"], "status": status, **more}, lambda: print(line))
