"""Reads and changes the cluster through its monitors. Every function can be repeated, and raises VolumeError."""

from __future__ import annotations

import json
import re
import subprocess
from pathlib import Path
from typing import Any

from nova0.host.ceph import settings
from nova0.host.network.requirements import ENVIRONMENT
from nova0.objects.ceph import COPIES, CephMember, ClusterStatus, Osd
from nova0.objects.errors import VolumeError
from nova0.objects.fields import one_line
from nova0.system import programs

PYTHON = "/usr/bin/python3"
CEPH_POOL, PLACEMENT_GROUPS = "volumes", 32
COMMAND_TIMEOUT_S = 40.0
_BLOCKED = {"down", "incomplete", "peered"}  # A placement group in these states waits for a missing OSD.


def run(*command: str | Path, text: str = "", timeout_s: float = 300.0) -> str:
    """Run a program, and return its output."""
    try:
        done = programs.run(list(map(str, command)), text, env=ENVIRONMENT, timeout_s=timeout_s)
    except (OSError, subprocess.TimeoutExpired) as error:
        raise VolumeError(one_line(str(error))) from None
    if done.returncode:
        crash = re.search(r"(what\(\):|FAILED ceph_assert|Caught signal).*", done.stderr)  # A long log follows this.
        reason = f"a program of Ceph has crashed: {crash[0]}" if crash else done.stderr.strip().rpartition("\n")[2]
        raise VolumeError(one_line(reason)[-400:] or f"exit code {done.returncode}")
    return done.stdout


def release_number(name: str) -> int:
    """Return the major version of a release. Ceph names them in alphabetical order, and Pacific is 16."""
    return ord(name[0]) - ord("a") + 1 if name != "unknown" else 0


class Admin:
    def __init__(self, conf: Path) -> None:
        self._conf = conf

    def send(self, *commands: dict[str, Any]) -> list[Any]:
        script, text = Path(__file__).with_name("send_commands.py"), json.dumps(commands)
        return list(json.loads(run(PYTHON, "-I", script, self._conf, text=text, timeout_s=COMMAND_TIMEOUT_S)))

    def ask(self, prefix: str, **arguments: Any) -> Any:
        return self.send({"prefix": prefix, **arguments})[0]

    def status(self) -> ClusterStatus:
        prefixes = ("osd dump", "osd metadata", "quorum_status", "mgr stat")
        osd_map, metadata, monitors, manager = self.send(*({"prefix": one} for one in prefixes))
        groups, usage = [], {}
        if manager["available"]:  # Only a manager knows the state of the data.
            listed, disks = self.send({"prefix": "pg ls"}, {"prefix": "osd df"})
            groups, usage = listed.get("pg_stats", []), {one["id"]: one["kb_used"] << 10 for one in disks["nodes"]}
        details = {one["id"]: one for one in metadata}
        up_from = {one["osd"]: one["up_from"] for one in osd_map["osds"] if one["up"]}

        def fewest_copies(*states: str) -> int:
            """Count only the OSDs that were up at a group's last report, which can be several seconds old."""
            return min(
                (
                    sum(up_from.get(osd, float("inf")) <= int(one["reported_epoch"]) for osd in one["acting"])
                    * set(one["state"].split("+")).issuperset(states)
                    for one in groups
                ),
                default=0,
            )

        return ClusterStatus(
            osds={
                one["uuid"]: Osd(
                    is_up=bool(one["up"]),
                    size_bytes=int(details.get(one["osd"], {}).get("bluestore_bdev_size", 0)),
                    used_bytes=usage.get(one["osd"], 0),
                    version=details.get(one["osd"], {}).get("ceph_version_short", ""),
                )
                for one in osd_map["osds"]
            },
            quorum=tuple(monitors["quorum_names"]),
            release=release_number(osd_map["require_osd_release"]),
            is_active=fewest_copies("active") >= COPIES - 1,
            is_clean=fewest_copies("active", "clean") >= COPIES,
            is_down=len(up_from) < COPIES - 1 or any(_BLOCKED.intersection(one["state"].split("+")) for one in groups),
        )

    def configure(self) -> None:
        osd_map, versions, stored = self.send(*({"prefix": one} for one in ("osd dump", "versions", "config dump")))
        for name in settings.CLIENT_SETTINGS.keys() - {one["name"] for one in stored}:
            self.ask("config set", who="client", name=name, value=settings.CLIENT_SETTINGS[name])
        pool = next((one for one in osd_map["pools"] if one["pool_name"] == CEPH_POOL), None)
        if pool is None:
            self.ask("osd pool create", pool=CEPH_POOL, pg_num=PLACEMENT_GROUPS, pgp_num=PLACEMENT_GROUPS)
        if not (pool and pool["application_metadata"]):
            self.ask("osd pool application enable", pool=CEPH_POOL, app="rbd")
        releases = {name for text in versions["overall"] for name in re.findall(r"\) (\w+) \(", text)}
        is_complete = len(releases) == 1 and all(one["up"] for one in osd_map["osds"])
        if is_complete and releases != {osd_map["require_osd_release"]}:
            self.ask("osd require-osd-release", release=releases.pop())

    def osd_of(self, member: CephMember) -> dict[str, Any] | None:
        return next((one for one in self.ask("osd dump")["osds"] if one["uuid"] == member.id), None)

    def set_weight(self, number: int, size_bytes: int) -> None:
        self.ask("osd crush reweight", name=f"osd.{number}", weight=size_bytes / 2**40)

    def drain(self, member: CephMember) -> bool:
        if (osd := self.osd_of(member)) is None:
            return True
        self.set_weight(osd["osd"], 0)
        groups = self.ask("pg ls").get("pg_stats", [])
        return not any(osd["osd"] in one["acting"] for one in groups) and self.status().is_clean

    def remove(self, member: CephMember, *, is_needed: bool) -> None:
        """Remove a member. `is_needed` says that the pool exists, so that it must work without the member."""
        if osd := self.osd_of(member):
            if is_needed and not (self.status().is_clean if osd["up"] else self.status().is_active):
                raise VolumeError(f"the other disks do not have all the data of {member.host} yet")
            name = f"osd.{osd['osd']}"
            self.send(
                {"prefix": "osd set-group", "flags": "noup", "who": [name]},
                {"prefix": "osd down", "ids": [name]},
                {"prefix": "osd purge-actual", "id": osd["osd"], "yes_i_really_mean_it": True},
            )
        self.send(
            {"prefix": "osd crush rm", "name": member.name}, {"prefix": "auth rm", "entity": f"mgr.{member.name}"}
        )
        self.remove_monitor(member.name)

    def remove_monitor(self, name: str) -> None:
        status = self.ask("quorum_status")
        remaining = {one["name"] for one in status["monmap"]["mons"]} - {name}
        if len(remaining) < len(status["monmap"]["mons"]):
            if 2 * len(remaining.intersection(status["quorum_names"])) <= len(remaining):
                raise VolumeError(f"without the monitor {name}, the others would have no majority")
            self.ask("mon rm", name=name)
