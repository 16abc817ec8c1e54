"""Runs LVM's commands on one thin pool. All methods raise VolumeError."""

from __future__ import annotations

import json
import os
import re
from dataclasses import dataclass
from pathlib import Path

import gevent
from gevent.util import wrap_errors

from nova0.host.virt.lxc import disk_server, loop_devices
from nova0.objects.errors import VolumeError
from nova0.objects.fields import one_line
from nova0.system import programs
from nova0.system.packages import install_hint

# A guest's data starts and ends this far from the ends of its logical volume, and both margins stay empty. LVM, blkid
# and mdadm look for signatures within 5 MiB of a device's ends, so the host never recognizes a guest's contents.
MARGIN_BYTES = 8 * 1024**2
MAX_DATA_PERCENT, MAX_METADATA_PERCENT = 90, 75
COMMAND_TIMEOUT_S = 120.0
_INCOMPLETE = "nova0:incomplete"


@dataclass(frozen=True)
class LogicalVolume:
    """Describes a logical volume that has nova0's tags."""

    name: str
    uuid: str  # This is the UUID of its device in device-mapper.
    volume_id: str
    serial: int  # The complete disk with the highest number is the volume.
    snapshot_id: str | None
    size: int  # A guest sees this many bytes.
    capacity: int  # This includes the margins, and is rounded up to whole extents.
    is_complete: bool


@dataclass(frozen=True)
class Status:
    """Reports a pool's space in bytes. Each text is empty, or has the form "PROBLEM: REMEDY"."""

    total: int = 0
    free: int = 0
    unusable: str = ""
    nearly_full: str = ""


class ThinPool:
    """Changes only logical volumes that `volumes` has returned, which are those that `create` has tagged."""

    def __init__(self, argument: str) -> None:
        """Raise ValueError unless the argument is GROUP/POOL."""
        self.path = argument.removeprefix("/dev/")
        if not re.fullmatch(r"[\w+.][\w+.-]*/[\w+.][\w+.-]*", self.path, re.ASCII):
            raise ValueError(f"{argument!r} is not the name of a thin pool: use NAME:lvm:VOLUME_GROUP/THIN_POOL")
        self.group = self.path.partition("/")[0]

    def status(self, *, activate: bool = False) -> Status:
        """Measure the pool. An inactive pool counts as empty, unless `activate` is set."""
        [row] = _report(self.path, "segtype,zero,lv_size,data_percent,metadata_percent,lv_health_status")
        if row["segtype"] != "thin-pool":
            raise VolumeError(f"{self.path} is not a thin pool: create one with `lvcreate --type thin-pool`")
        if activate and not row["data_percent"]:
            _lvm("lvchange", "--activate", "y", self.path)
            return self.status()
        total, health = int(row["lv_size"]), row["lv_health_status"]
        data, metadata = float(row["data_percent"] or 0), float(row["metadata_percent"] or 0)
        unusable = nearly_full = ""
        if row["zero"] != "zero":
            unusable = f"{self.path} would show deleted data in new blocks: run `lvchange --zero y {self.path}`"
        if metadata >= MAX_METADATA_PERCENT:
            remedy = f"run `lvextend --poolmetadatasize +100M {self.path}`"
            nearly_full = f"the metadata of {self.path} is at least {MAX_METADATA_PERCENT}% full: {remedy}"
        elif data >= MAX_DATA_PERCENT:
            remedy = "enlarge it with `lvextend`, or delete volumes"
            nearly_full = f"{self.path} is at least {MAX_DATA_PERCENT}% full: {remedy}"
        elif health in ("failed", "metadata_read_only"):
            unusable = f"the state of {self.path} is {health}: repair it as lvmthin(7) describes"
        return Status(total, int(total * (100 - data) / 100), unusable, nearly_full)

    def volumes(self) -> list[LogicalVolume]:
        """Return nova0's logical volumes in the volume group, ordered by their serial numbers."""
        rows = _report(self.group, "lv_name,lv_tags,lv_size,vg_uuid,lv_uuid")
        return sorted(filter(None, map(_parse, rows)), key=lambda one: one.serial)

    def create(
        self, volume_id: str, serial: int, source: LogicalVolume | int, *, snapshot_id: str = "", is_complete: bool
    ) -> None:
        """Create a logical volume that shares the blocks of `source`, or an empty one of that many bytes."""
        if isinstance(source, int):
            size, how = source, ["--virtualsize", f"{source + 2 * MARGIN_BYTES}b", "--thinpool", self.path]
        else:
            size, how = source.size, ["--snapshot", self.path_of(source)]
        tags = [f"nova0:volume={volume_id}", f"nova0:serial={serial}", f"nova0:bytes={size}"]
        tags += [f"nova0:snapshot={snapshot_id}"] if snapshot_id else []
        tags += [] if is_complete else [_INCOMPLETE]
        options = ["--name", f"nova0_{volume_id}_{serial}", "--setactivationskip", "y"]
        _lvm("lvcreate", *options, *(f"--addtag={tag}" for tag in tags), *how)

    def complete(self, volume: LogicalVolume) -> None:
        _lvm("lvchange", "--deltag", _INCOMPLETE, self.path_of(volume))

    def grow(self, volume: LogicalVolume, size: int) -> None:
        """Enlarge a logical volume, unless its guest already sees `size` bytes."""
        if (capacity := size + 2 * MARGIN_BYTES) > volume.capacity:
            _lvm("lvextend", "--size", f"{capacity}b", self.path_of(volume))
        if size > volume.size:
            tags = [f"--addtag=nova0:bytes={size}", f"--deltag=nova0:bytes={volume.size}"]
            _lvm("lvchange", *tags, self.path_of(volume))

    def activate(self, volume: LogicalVolume) -> None:
        _lvm("lvchange", "--activate", "y", "--ignoreactivationskip", self.path_of(volume))

    def remove(self, volumes: list[LogicalVolume]) -> None:
        if volumes:
            _lvm("lvremove", "--yes", *map(self.path_of, volumes))

    def path_of(self, volume: LogicalVolume) -> str:
        return f"{self.group}/{volume.name}"


def _parse(row: dict[str, str]) -> LogicalVolume | None:
    tags = dict(tag.partition("=")[::2] for tag in row["lv_tags"].split(","))
    try:
        return LogicalVolume(
            name=row["lv_name"],
            uuid="LVM-" + (row["vg_uuid"] + row["lv_uuid"]).replace("-", ""),
            volume_id=tags["nova0:volume"],
            serial=int(tags["nova0:serial"]),
            snapshot_id=tags.get("nova0:snapshot"),
            size=int(tags["nova0:bytes"]),
            capacity=int(row["lv_size"]),
            is_complete=_INCOMPLETE not in tags,
        )
    except (KeyError, ValueError):
        return None


def _report(subject: str, fields: str) -> list[dict[str, str]]:
    settings = 'report{compact_output=0 binary_values_as_numeric=0 list_item_separator=","}'
    settings += " log{report_command_log=0}"  # Recent versions would put errors into the JSON.
    output = _lvm(
        "lvs", "--reportformat=json", "--units=b", "--nosuffix", f"--options={fields}", subject, settings=settings
    )
    try:
        return list(json.loads(output)["report"][0]["lv"])
    except (ValueError, LookupError):
        raise VolumeError(f"the output of lvs cannot be parsed: run `lvs --reportformat json {subject}`") from None


def _device_filter() -> str:
    """Return a setting that hides the disks of containers while one of them waits, because LVM reads every device."""
    names = loop_devices.served() if any(Path(disk_server.WAITING).glob("*.E*")) else []
    return 'devices{filter=["r#^/dev/(' + "|".join(names) + ')$#"]}' if names else ""


def _lvm(*words: str, settings: str = "") -> str:
    """Run a command and return its output. It is never killed, because that could leave a device suspended."""
    environment = {**os.environ, "LC_ALL": "C", "PATH": os.environ.get("PATH", os.defpath) + ":/usr/sbin:/sbin"}
    if settings := f"{settings} {_device_filter()}".strip():
        words = (words[0], f"--config={settings}", *words[1:])
    running = gevent.spawn(wrap_errors(OSError, programs.run), ["lvm", *words], env=environment)
    running.join(COMMAND_TIMEOUT_S)
    if not running.ready():
        raise VolumeError(f"{words[0]} has not finished within {COMMAND_TIMEOUT_S:g} s: check the pool's disks")
    if isinstance(done := running.get(), OSError):
        raise VolumeError(f"lvm cannot be run ({done.strerror}): {install_hint('lvm2')}")
    if done.returncode:
        reason = one_line(" ".join(done.stderr.split())[-400:])
        raise VolumeError(f"{words[0]} failed ({reason}): check the pool with `lvs` as root")
    return str(done.stdout)
