"""Writes the configuration file of the add-on's cluster. DESIGN.md gives the reasons for the values."""

from __future__ import annotations

from pathlib import Path

from nova0.host.ceph.layout import MONITOR_PORT, PORTS

# A guest's QEMU reads no file, so the monitors distribute these settings.
CLIENT_SETTINGS = {"mon_client_ping_interval": "2", "mon_client_ping_timeout": "6"}

_FIXED = f"""\
ms bind msgr1 = false
ms bind port min = {PORTS[0]}
ms bind port max = {PORTS[-1]}
ms cluster mode = secure
ms service mode = secure
ms client mode = secure
ms mon cluster mode = secure
ms mon service mode = secure
ms mon client mode = secure
auth allow insecure global id reclaim = false

log file =
log to stderr = true
admin socket =
clog to monitors = false
mon cluster log to file = false
mon cluster log to stderr = false
debug mon = 0/1
debug mgr = 0/1
debug rocksdb = 1/1
mgr tick period = 5
mon mgr beacon grace = 20
crash dir =

mon lease = 3
mon election timeout = 2
mon client ping interval = 2
mon client ping timeout = 6
mon client hunt parallel = 3
osd heartbeat interval = 2
osd heartbeat grace = 10
mon osd adjust heartbeat grace = false
osd fast shutdown notify mon = true

mon data avail crit = 1
mon memory autotune = false
mon osd cache size = 50
rocksdb cache size = 33554432
bluestore cache autotune = false
bluestore cache size = 134217728
bluestore rocksdb options annex = write_buffer_size=16777216,min_write_buffer_number_to_merge=1
osd min pg log entries = 500
osd max pg log entries = 500
osd pg log dups tracked = 500
osd mclock skip benchmark = true
osd debug skip full check in recovery = true
osd pool default size = 3
osd pool default min size = 2
osd pool default pg autoscale mode = off
"""


def address_vector(address: str) -> str:
    return f"[v2:{address}:{MONITOR_PORT}]"


def text(fsid: str, monitors: dict[str, str], address: str, directory: Path) -> str:
    """Return ceph.conf for a host with this address, whose keyring is in `directory`."""
    return (
        "# nova0 rewrites this file.\n"
        f"[global]\nfsid = {fsid}\nmon host = {','.join(map(address_vector, monitors.values()))}\n{_FIXED}"
        f'\n[client]\nlog to stderr = false\nkeyring = "{directory}/admin.keyring"\n'
        + "".join(f"\n[{kind}]\npublic addr = {address}\n" for kind in ("osd", "mgr"))
    )
