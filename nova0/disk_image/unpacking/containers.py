"""Reads the size, the start order and the additional storage of an instance from the configuration in its export."""

from __future__ import annotations

import math
import re

from ruamel.yaml import YAML, YAMLError

from nova0.disk_image.unpacking.messages import MAX_NOTE_BYTES, MAX_NOTES, Hardware

LAST_START_ORDER = 9999
_YAML = YAML(typ="safe", pure=True)
_YAML.load("a: b")  # The confined process cannot import the modules that the first use needs.


def proxmox_hardware(config: bytes) -> Hardware:
    """Return what the pct.conf of a Proxmox VE container says, or the defaults if it is empty."""
    text = config.decode("utf-8-sig", errors="replace").partition("\n[")[0]  # Sections describe snapshots.
    hardware = Hardware(properties={"hw_vm_mode": "exe"})
    patterns = {"vcpus": r"cores: *(\d+)", "memory_mb": r"memory: *(\d+)", "disk_gb": r"rootfs:.*size=(\d+)G"}
    for name, pattern in patterns.items():
        if found := re.search(f"(?am)^{pattern}", text):
            setattr(hardware, name, int(found[1]))
    entries = re.findall(r"(?m)^(mp|unused|dev|lxc\.mount\.entry)[0-9]* *[:=] *(\S.*)", text)
    addresses = re.findall(r"(?m)^net[0-9]+:.*\bip=([0-9.]+)", text)
    hardware.notes = _bounded(
        [*map(_static_address, addresses), *(_proxmox_note(kind, value.strip()) for kind, value in entries)]
    )
    disks = [_options(value) for value in re.findall(r"(?m)^rootfs: *(\S.*)", text)]
    disks += filter(_is_saved, (_options(value) for kind, value in entries if kind == "mp"))
    if size := sum(_bytes(one.get("size", "")) for one in disks):
        hardware.exact_size["disk"] = math.ceil(size / 2**30)
    startup = _options("".join(re.findall(r"(?m)^startup: *(\S.*)", text)[:1]), "order")
    hardware.start_order, hardware.start_delay_s = _number(startup.get("order")), _number(startup.get("up"))
    return hardware


def read_incus(index: bytes, hardware: Hardware) -> None:
    """Add what the index.yaml of an Incus export says. The export contains only the root disk."""
    try:
        config = (_YAML.load(index) or {}).get("config") or {}
        instance = config.get("container") or config.get("instance") or {}
        settings = dict(instance.get("expanded_config") or {})
        disks = {
            name: one for name, one in (instance.get("expanded_devices") or {}).items() if one.get("type") == "disk"
        }
    except (YAMLError, AttributeError, ValueError, TypeError, RecursionError):
        notes = ["the export's index.yaml cannot be read, so check the original for disks other than its root disk"]
        settings, disks = {}, {}
    else:
        notes = [_omitted(one.get("path") or name, one["source"]) for name, one in disks.items() if one.get("source")]
    hardware.notes = (hardware.notes + _bounded(notes))[:MAX_NOTES]
    if cpus := _number(settings.get("limits.cpu")):
        hardware.exact_size["vcpus"] = cpus
    if memory := _bytes(settings.get("limits.memory")):
        hardware.exact_size["ram"] = math.ceil(memory / 2**20)
    if size := sum(_bytes(one.get("size")) for one in disks.values() if one.get("path") == "/"):
        hardware.exact_size["disk"] = math.ceil(size / 2**30)
    if priority := _number(settings.get("boot.autostart.priority")):  # Incus starts the highest number first.
        hardware.start_order = max(0, LAST_START_ORDER - priority)
    if delay_s := _number(settings.get("boot.autostart.delay")):
        hardware.start_delay_s = delay_s


def _options(value: str, first: str = "volume") -> dict[str, str]:
    return dict(part.split("=", 1) if "=" in part else [first, part] for part in value.strip().split(","))


def _is_saved(mount_point: dict[str, str]) -> bool:
    """vzdump saves only volumes with the option backup. The source of a bind mount or a device is an absolute path."""
    is_volume = not mount_point.get("volume", "").startswith("/")
    return is_volume and mount_point.get("backup", "").lower() in ("1", "on", "yes", "true")


def _number(value: object) -> int | None:
    return int(str(value)) if isinstance(value, str | int) and re.fullmatch(r"[0-9]{1,9}", str(value)) else None


def _bytes(value: object) -> float:
    """Read a size such as 4G, 4GiB or 4GB, of which only the last is decimal. Return 0 for anything else."""
    text = str(value) if isinstance(value, str | int) else ""
    if not (found := re.fullmatch(r"([0-9]{1,15}(?:\.[0-9]{1,9})?) ?([KkMGT]?)(i?B)?", text)):
        return 0
    unit: int = (1000 if found[3] == "B" else 1024) ** " KMGT".index(found[2].upper() or " ")
    return min(float(found[1]) * unit, 2**50)


def _static_address(address: str) -> str:
    return f"the static address {address} is not kept, so run `nova0 shell SERVER` after the import and switch to DHCP"


def _proxmox_note(kind: str, value: str) -> str:
    if kind == "lxc.mount.entry":
        source, path, *_ = (*value.split(), "")
        return _omitted(f"/{path.lstrip('/')}", source)
    options = _options(value)
    source = options.get("volume") or options.get("path", "")
    if kind != "mp":
        return f"the {'device' if kind == 'dev' else 'unused volume'} {source} is not copied"
    if not _is_saved(options):
        return _omitted(options.get("mp", ""), source)
    return f"the files of {options.get('mp', '')} ({source}) move to the root disk, so choose a large enough flavor"


def _omitted(path: object, source: object) -> str:
    return f"the files of {path} ({source}) are not in the export and are not copied, so keep the original"


def _bounded(notes: list[str]) -> list[str]:
    if len(notes) > MAX_NOTES:
        notes[MAX_NOTES - 1 :] = [f"the configuration names {len(notes) - MAX_NOTES + 1} more mount points or devices"]
    printable = ("".join(one if one.isprintable() else "?" for one in note[:MAX_NOTE_BYTES]) for note in notes)
    return [note.encode()[:MAX_NOTE_BYTES].decode(errors="ignore") for note in printable]
