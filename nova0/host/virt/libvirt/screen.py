"""A running guest's screen: VNC on a socket in its folder, made again where somebody deleted it."""

from __future__ import annotations

import json
from pathlib import Path
from typing import Any

from nova0.host.disk import ownership
from nova0.objects.errors import DriverError


def give(domain: Any, path: Path) -> None:
    """Have its QEMU listen there again. Raises DriverError (QEMU before 7.1 can't), libvirtError. On a real thread."""
    import libvirt_qemu

    where = {"type": "vnc", "addresses": [{"type": "unix", "path": str(path)}]}
    command = json.dumps({"execute": "display-update", "arguments": where})
    answer = json.loads(libvirt_qemu.qemuMonitorCommand(domain, command, 0))
    if "error" in answer:
        raise DriverError(f"QEMU: {answer['error'].get('desc', answer['error'])}")
    ownership.close_socket(path)
