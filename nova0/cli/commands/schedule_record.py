"""Export the history of server requests as a workload for `nova0 schedule simulate --load`.

The output has one JSON object per line, in chronological order. Each is a deletion, or a boot with its scheduling
inputs (size, extra specs, image properties, hints, group, zone and other servers in the same request). Servers that
existed before --since come first. With --hosts, the output starts with the current hosts, so that the simulation uses
them. This command requires the admin role.

Example:
    $ nova0 schedule record --since 7d --hosts > load.jsonl
    $ nova0 schedule simulate --load load.jsonl --set ram_weight_multiplier=-1
"""

import argparse

from nova0.cli.output import Result

JSON = True


def configure(parser: argparse.ArgumentParser) -> None:
    parser.add_argument(
        "--since",
        metavar="WHEN",
        help="start time: 30m, 12h or 7d ago, or a timestamp such as 2026-11-21T18:00:00Z (default: all history)",
    )
    parser.add_argument("--hosts", action="store_true", help="include the current hosts")


def run(args: argparse.Namespace) -> Result:
    import json
    import os

    from nova0.cli.cloud.cloud import Cloud
    from nova0.cli.machine import settings

    since = moment(args.since)
    settings.load(args)
    admin = Cloud.named(os.environ.get("OS_CLOUD") or "nova0-admin")
    events: list[dict[str, object]] = admin.get("nova0", "/schedule/hosts")["hosts"] if args.hosts else []
    servers: list[dict[str, object]] = []
    page = {"next": 0}
    while page["next"] is not None:
        page = admin.get("nova0", "/schedule/load", since=since, marker=page["next"])
        servers += page["servers"]
    events += in_order(servers, since)

    def print_text() -> None:
        for event in events:
            print(json.dumps(event, separators=(",", ":")))

    return Result(events, print_text)


def moment(text: str | None) -> float:
    """Seconds since the epoch; 0 for ever. Raises Failure."""
    import datetime
    import time

    from nova0.cli.failure import Failure

    if not text:
        return 0.0
    units = {"s": 1, "m": 60, "h": 3600, "d": 86400}
    if text[:-1].isdecimal() and text[-1] in units:
        return time.time() - int(text[:-1]) * units[text[-1]]
    try:
        made = datetime.datetime.fromisoformat(text)
    except ValueError:
        raise Failure(f"--since {text}: expected 30m, 12h, 7d, or a time such as 2026-11-21T18:00:00Z") from None
    return (made if made.tzinfo else made.astimezone()).timestamp()


def in_order(servers: list[dict[str, object]], since: float) -> list[dict[str, object]]:
    """Events of these servers by time. Those asked for together are one boot that names the others."""
    from typing import Any

    events: list[tuple[float, int, dict[str, Any]]] = []
    together: dict[str, dict[str, Any]] = {}
    for place, server in enumerate(servers):
        asked: dict[str, Any] = dict(server)
        gone_at, batch = asked.pop("gone_at"), asked.pop("batch")
        first = together.get(batch) if batch else None
        if first is None:
            events.append((max(asked["at"], since), place, asked))
            if batch:
                together[batch] = asked
        else:
            first.setdefault("together", []).append(asked["boot"])
        if gone_at is not None:
            events.append((gone_at, len(servers) + place, {"at": gone_at, "delete": asked["boot"]}))
    for first in together.values():  # one of them may have ended before what is recorded
        first["at_least"] = min(first["at_least"], 1 + len(first.get("together", [])))
    return [event for _, _, event in sorted(events, key=lambda one: one[:2])]
