"""Reads the size and the additional storage of an instance from the configuration in its export."""

from __future__ import annotations

import re

from ruamel.yaml import YAML, YAMLError

from nova0.disk_image.unpacking.messages import MAX_NOTE_BYTES, MAX_NOTES, Hardware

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
    hardware.notes = _bounded([_proxmox_note(kind, value.strip()) for kind, value in entries])
    return hardware


def incus_notes(index: bytes) -> list[str]:
    """Describe the disk devices in the index.yaml of an Incus export, which contains only the root disk."""
    try:
        config = (_YAML.load(index) or {}).get("config") or {}
        devices = (config.get("container") or config.get("instance") or {}).get("expanded_devices") or {}
        disks = {name: one for name, one in devices.items() if one.get("type") == "disk" and one.get("source")}
    except (YAMLError, AttributeError, ValueError, RecursionError):
        return ["the export's index.yaml cannot be read, so check the original for disks other than its root disk"]
    return _bounded([_omitted(one.get("path") or name, one["source"]) for name, one in disks.items()])


def _proxmox_note(kind: str, value: str) -> str:
    if kind == "lxc.mount.entry":
        source, path, *_ = (*value.split(), "")
        return _omitted(f"/{path.lstrip('/')}", source)
    options = dict(part.split("=", 1) if "=" in part else ["volume", part] for part in value.split(","))
    source = options.get("volume") or options.get("path", "")
    if kind != "mp":
        return f"the {'device' if kind == 'dev' else 'unused volume'} {source} is not copied"
    # vzdump saves only volumes with the option backup. The source of a bind mount or a device is an absolute path.
    if source.startswith("/") or options.get("backup", "").lower() not in ("1", "on", "yes", "true"):
        return _omitted(options.get("mp", ""), source)
    return f"the files of {options.get('mp', '')} ({source}) move to the root disk, so choose a large enough flavor"


def _omitted(path: object, source: object) -> str:
    return f"the files of {path} ({source}) are not in the export and are not copied, so keep the original"


def _bounded(notes: list[str]) -> list[str]:
    if len(notes) > MAX_NOTES:
        notes[MAX_NOTES - 1 :] = [f"the configuration names {len(notes) - MAX_NOTES + 1} more mount points or devices"]
    printable = ("".join(one if one.isprintable() else "?" for one in note[:MAX_NOTE_BYTES]) for note in notes)
    return [note.encode()[:MAX_NOTE_BYTES].decode(errors="ignore") for note in printable]
