"""Starts the changes of the Ceph add-on, follows them, and shows its status."""

from __future__ import annotations

import argparse
import sys
import time
from contextlib import suppress
from typing import Any
from urllib.parse import quote

from nova0.cli import terminal
from nova0.cli.classes.members import administrator
from nova0.cli.cloud.cloud import Cloud, NotFound
from nova0.cli.failure import Failure
from nova0.cli.output import Progress, Result, Rows, size
from nova0.objects.ceph import MAX_SIZE_GB, MIN_SIZE_GB

POLL_INTERVAL_S, STUCK_AFTER_S = 2.0, 120.0
PATH = "/addons/ceph"
COSTS = (
    "each of these hosts gives Ceph up to 1 GiB of memory, and two of them must always be on",
    "small writes of replicated servers are several times slower than on a local disk, and wear SSDs faster",
    "Debian's Ceph is past its upstream end of life: see docs/how-to/replicated-storage.md",
)
_DATA = {
    "safe": "all data has three copies, so one host may fail",
    "degraded": "some copies are missing or still being made, so no other host may fail",
    "down": "some data has fewer than two copies, so replicated servers hang: start the missing hosts",
    "checking": "Ceph is checking its copies, so no other host may fail yet",
    "unknown": "Ceph does not answer: start at least two of the hosts with a monitor",
}
_UNFINISHED = {
    "starting": "the first setup is unfinished: `nova0 addon enable ceph` waits for it",
    "stopping": "the add-on is being removed: `nova0 addon disable ceph` waits for that",
}


def fetch(admin: Cloud) -> dict[str, Any]:
    return dict(admin.get("nova0", PATH)["ceph"])


def show(args: argparse.Namespace) -> Result:
    status = fetch(administrator(args, "add-ons"))
    return _result(status, code=int(status["data"] != "safe"))


def warn_before_shutdown(admin: Cloud, host: str) -> None:
    """Warn if the replicated storage would stop without this host."""
    with suppress(NotFound):  # The controller has an earlier release.
        status = fetch(admin)
        if status["data"] != "safe" and any(one["host"] == host for one in status["disks"]):
            terminal.complain(f"warning: keep {host} running until `nova0 ceph status` says that one host may fail")


def enable(args: argparse.Namespace) -> Result:
    hosts = dict(text.partition(":")[::2] for text in args.host or ())
    if len(hosts) < len(args.host or ()):
        raise Failure("--host names a host twice, but each host has one disk", code=2)
    if not all(disk.startswith("/") for disk in hosts.values() if disk):
        raise Failure("--host needs the absolute path of a device or a directory, as in lab1:/dev/sdb", code=2)
    body = {"ceph": {"hosts": hosts} | _size(args)}
    return change(args, "PUT", PATH, body, notes=COSTS, then="`nova0 launch --replicated` uses it")


def disable(args: argparse.Namespace) -> Result:
    admin = administrator(args, "add-ons")
    disks = fetch(admin)["disks"]
    answer = admin.ask("DELETE", "nova0", PATH, params={"force": str(args.force).lower()}).json()
    _note_released_devices(disks, _follow(admin, args))
    kept = [f"{host} keeps its Ceph disk until you run `nova0 leave` there" for host in answer["skipped_hosts"]]
    said = "Ceph is disabled, and its disks are erased" if disks else "Ceph is already disabled"
    return Result({"name": "ceph", "status": "disabled"} | answer, said, *kept)


def grow(args: argparse.Namespace) -> Result:
    result = change(args, "POST", f"{PATH}/restart", {"restart": _size(args)})
    for one in result.value["disks"]:
        if one["state"] == "ready" and one["size_bytes"] < args.size << 30:
            terminal.complain(
                f"warning: {one['disk']} of {one['host']} cannot grow, and limits the pool: run "
                f"`nova0 ceph replace {one['host']} --disk PATH` with a larger disk"
            )
    return result


def put_host(args: argparse.Namespace, *, replace: bool) -> Result:
    if args.disk and not args.disk.startswith("/"):
        raise Failure("--disk needs the absolute path of a device or a directory", code=2)
    disk = {} if args.disk is None else {"disk": args.disk}
    return change(args, "PUT", host_path(args), {"host": {"replace": replace} | disk | _size(args)})


def host_path(args: argparse.Namespace) -> str:
    return f"{PATH}/hosts/{quote(args.host, safe='')}"


def change(
    args: argparse.Namespace, method: str, path: str, body: Any = None, *, notes: tuple[str, ...] = (), then: str = ""
) -> Result:
    """Request a change, wait for its end, and return the status."""
    admin = administrator(args, "add-ons")
    disks, answer = fetch(admin)["disks"], admin.ask(method, "nova0", path, json=body)
    warnings = answer.json()["warnings"] if method == "PUT" else []
    for line in (*(f"note: {one}" for one in notes), *(f"warning: {one}" for one in warnings)):
        print(terminal.cell(line), file=sys.stderr, flush=True)
    _note_released_devices(disks, status := _follow(admin, args))
    return _result(status, then)


def _note_released_devices(before: list[dict[str, Any]], status: dict[str, Any]) -> None:
    used = {(one["host"], one["disk"]) for one in status["disks"] if one["state"] != "retired"}
    for one in before:
        if one["disk"].startswith("/dev/") and one["state"] != "retired" and (one["host"], one["disk"]) not in used:
            terminal.complain(f"note: {one['disk']} of {one['host']} keeps readable data until you overwrite it")


def _size(args: argparse.Namespace) -> dict[str, int]:
    if args.size is not None and not MIN_SIZE_GB <= args.size <= MAX_SIZE_GB:
        raise Failure(f"the size must be between {MIN_SIZE_GB}G and {MAX_SIZE_GB >> 10}T")
    return {"size_gb": args.size} if args.size else {}


def _follow(admin: Cloud, args: argparse.Namespace) -> dict[str, Any]:
    """Poll until no change remains. Raise Failure if the same obstacle lasts."""
    progress, shown, error, since = Progress(quiet=args.json), "", "", time.monotonic()
    try:
        while stage := _stage(status := fetch(admin)):
            if stage != shown:
                progress.stage(shown := stage)
            busy = [one for one in status["disks"] if one["state"] != "ready" and one["error"]]
            if error != (error := f"{busy[0]['host']}: {busy[0]['error']}" if busy else status["error"]):
                since = time.monotonic()
            if error and time.monotonic() - since > STUCK_AFTER_S:
                raise Failure(f"{error}. The change continues when that is fixed: see `nova0 ceph status`")
            time.sleep(POLL_INTERVAL_S)
    except KeyboardInterrupt:
        raise Failure("interrupted, but the change continues: see `nova0 ceph status`", code=130) from None
    finally:
        progress.end()
    return status


def _stage(status: dict[str, Any]) -> str:
    """Describe the step in progress, or return "". An unreachable host erases its disk whenever it returns."""
    for state in ("removing", "draining", "restarting", "joining", "waiting", "retired"):
        hosts = [one["host"] for one in status["disks"] if one["state"] == state]
        if hosts and (state != "retired" or any(one["state"] == state and not one["error"] for one in status["disks"])):
            words = {"retired": "erasing", "waiting": "waiting for three copies before restarting"}.get(state, state)
            return f"{words} {', '.join(hosts)}"
    if status["status"] == "running" and status["data"] == "checking":
        return "checking the copies"
    is_opening = status["status"] == "running" and status["capacity_gb"] is None and status["data"] == "safe"
    return (
        "creating the pool"
        if status["status"] == "starting" or is_opening
        else "stopping" * (status["status"] == "stopping")
    )


def _result(status: dict[str, Any], *more: str, code: int = 0) -> Result:
    if status["status"] == "disabled":
        return Result(status, "the Ceph add-on is disabled: run `nova0 addon enable ceph --size SIZE`", code=code)
    rows = [
        [
            one["host"],
            one["disk"] or "state directory",
            size(one["size_bytes"]),
            size(one["used_bytes"]),
            "yes" if one["has_monitor"] else "no",
            one["version"] or "-",
            {True: "up", False: "down", None: "unknown"}[one["is_up"]] if one["state"] == "ready" else one["state"],
        ]
        for one in status["disks"]
    ]
    lines = [f"{one['host']}: {one['error']}" for one in status["disks"] if one["error"]]
    if status["capacity_gb"] is not None:
        lines.append(f"volumes and snapshots reserve {status['provisioned_gb']} of {status['capacity_gb']} GiB")
    table = Rows(["HOST", "DISK", "SIZE", "USED", "MONITOR", "VERSION", "STATE"], rows, least=["VERSION", "MONITOR"])
    summary = _UNFINISHED.get(status["status"]) or _DATA[status["data"]]
    return Result(status, table, *filter(None, (*lines, status["error"], summary, *more)), code=code)
