"""Makes a guest's QEMU reconnect to a volume connector that was restarted."""

from __future__ import annotations

import json
import xml.etree.ElementTree as ET
from typing import Any


def request_reconnect(domain: Any, disk: ET.Element) -> None:
    """Read one sector of a disk through the QEMU monitor, and ignore the result.

    QEMU learns the size of an NBD export only when it connects, and it reconnects only to serve a request. An idle
    guest sends none, and libvirt has no API for one. The guest does not notice if this read fails.
    """
    import libvirt_qemu

    node = f"libvirt-{disk.findall('source')[0].attrib['index']}-storage"
    command = {"execute": "human-monitor-command", "arguments": {"command-line": f'qemu-io {node} "read -q 0 512"'}}
    libvirt_qemu.qemuMonitorCommand(domain, json.dumps(command), 0)
