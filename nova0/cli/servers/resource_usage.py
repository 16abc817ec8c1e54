"""Reads and formats the resource usage of servers and volumes."""

from __future__ import annotations

import time
from collections.abc import Iterator
from contextlib import suppress
from typing import Any

from nova0.cli import nouns
from nova0.cli.cloud.cloud import Cloud, NotFound
from nova0.cli.failure import Failure
from nova0.cli.output import size

COLUMNS = ["NAME", "CPU", "MEMORY", "SPACE", "READ/S", "WRITE/S", "RECEIVE/S", "SEND/S"]
LEAST = ["SEND/S", "RECEIVE/S", "WRITE/S", "READ/S"]
_DISK, _NETWORK = ("disk_read_bytes_per_s", "disk_write_bytes_per_s"), ("net_rx_bytes_per_s", "net_tx_bytes_per_s")
SORTS = {"cpu": ("cpu_percent",), "memory": ("memory_mib",), "space": ("disk_used_bytes",), "disk": _DISK}
SORTS["network"] = _NETWORK


def of(cloud: Cloud, path: str) -> dict[str, Any] | None:
    """Return the last sample of the server or volume at this path, with its file systems, or None if it has none."""
    with suppress(Failure):  # The server's cell is unreachable, or the controller has an earlier release.
        metrics = cloud.get("nova0", f"{path}/metrics", range="hour")["metrics"]
        if metrics.get("current"):
            return {**metrics["current"], "file_systems": metrics["file_systems"]}
    return None


def lines(usage: dict[str, Any] | None) -> Iterator[tuple[str, str]]:
    """Yield the labels and the values that `show` prints."""
    if not usage:
        return
    if usage["cpu_percent"] is not None:
        yield "CPU usage", f"{usage['cpu_percent']:.0f} %"
    if usage["memory_mib"] is not None:
        yield "memory usage", size(usage["memory_mib"] * 2**20)
    for label, keys, words in (("disk I/O", _DISK, ("read", "written")), ("network", _NETWORK, ("received", "sent"))):
        if usage[keys[0]] is not None:
            yield label, ", ".join(f"{size(usage[key])}/s {word}" for key, word in zip(keys, words, strict=True))
    for one in usage["file_systems"]:
        yield "used space", f"{_space(one['used_bytes'], one['total_bytes'])} in {one['path']}"
    if usage["disk_total_bytes"] and not usage["file_systems"]:
        yield "used space", _space(usage["disk_used_bytes"], usage["disk_total_bytes"])


def tables(cloud: Cloud, everyone: bool, interval_s: float, count: int | None, sort: str) -> Iterator[dict[str, Any]]:
    """Yield the usage of the running servers repeatedly, with the largest value of the column `sort` first."""
    while True:
        try:
            found = cloud.get("nova0", "/metrics/servers", all_projects=str(everyone).lower())["servers"]
        except NotFound:
            raise Failure("the controller does not report the usage of servers: upgrade it") from None
        if everyone:
            projects = nouns.project_names(cloud)
            found = [one | {"project": projects.get(one.get("project_id"), "-")} for one in found]
        found.sort(key=lambda one: (-sum(one[key] or 0 for key in SORTS.get(sort, ())), one["name"]))
        yield {"at": time.time(), "servers": found}
        if count is not None and not (count := count - 1):
            return
        time.sleep(interval_s)


def cells(row: dict[str, Any]) -> list[str]:
    return [
        row["name"],
        "-" if row["cpu_percent"] is None else f"{row['cpu_percent']:.0f} %",
        size(row["memory_mib"] and row["memory_mib"] * 2**20),
        _space(row["disk_used_bytes"], row["disk_total_bytes"]) if row["disk_total_bytes"] else "-",
        *(size(row[key]) for key in (*_DISK, *_NETWORK)),
    ]


def _space(used: float, total: float) -> str:
    return f"{size(used)} of {size(total)} ({100 * used / max(total, 1):.0f} %)"
