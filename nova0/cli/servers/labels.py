"""Changes the lock and the tags of a server."""

from __future__ import annotations

import argparse
import re
from collections.abc import Sequence
from typing import Any

from nova0.cli import near
from nova0.cli.cloud.cloud import Cloud
from nova0.cli.failure import Failure
from nova0.cli.output import Result
from nova0.cli.servers import servers

_WITH_REASON = {"OpenStack-API-Version": "compute 2.73"}


def set_lock(args: argparse.Namespace, action: dict[str, Any]) -> Result:
    """Request the action `lock` or `unlock` for `args.server`, and report the resulting lock."""
    cloud = Cloud.of(args)
    path = f"/servers/{servers.find(cloud, args.server)['id']}"
    try:
        cloud.ask("POST", "compute", f"{path}/action", json=action, headers=_WITH_REASON)
    except Failure as failure:
        if "unlock_override" in failure.message:
            raise Failure(
                f"an administrator has locked {args.server}, so only an administrator can unlock it"
            ) from None
        raise
    server = cloud.ask("GET", "compute", path, headers=_WITH_REASON).json()["server"]
    if action.get("lock") and action["lock"]["locked_reason"] != server["locked_reason"]:
        unlock = f"nova0 unlock {servers.typed_for(cloud, server)}"
        raise Failure(f"{server['name']} is already locked: to change the reason, run `{unlock}` first")
    reason = f": {server['locked_reason']}" if server["locked_reason"] else ""
    shown = {key: server[key] for key in ("id", "name", "locked", "locked_reason")}
    return Result(shown, f"{server['name']} is {'locked' if server['locked'] else 'unlocked'}{reason}")


def change_tags(args: argparse.Namespace, *, added: Sequence[str] = (), removed: Sequence[str] = ()) -> Result:
    """Add and remove tags of `args.server`. Raise Failure before any change if a tag is invalid or missing."""
    for tag in added:
        if not re.fullmatch(r"[^,/\x00-\x1f\x7f]{1,60}", tag):
            raise Failure(f"{tag[:80]!r}: a tag has 1 to 60 printable characters, without commas or slashes", code=2)
    cloud = Cloud.of(args)
    server = servers.find(cloud, args.server)
    for tag in removed:
        if tag not in server["tags"]:
            raise Failure(f"{server['name']} has no tag {tag!r}: {near.instead(tag, server['tags'])}")
    tags = sorted({*server["tags"], *added} - {*removed})
    cloud.ask("PUT", "compute", f"/servers/{server['id']}/tags", json={"tags": tags})
    listed = f"the tag{'s' * (len(tags) > 1)} {', '.join(tags)}" if tags else "no tags"
    return Result({"id": server["id"], "name": server["name"], "tags": tags}, f"{server['name']} has {listed}")
