"""Renders Knot's configuration, and validates the zone files that the controller sends."""

from __future__ import annotations

import hashlib
import re
import zlib
from collections.abc import Iterable
from contextlib import suppress
from pathlib import Path

from nova0.host.dns.name_server import split
from nova0.objects.errors import NetworkError
from nova0.objects.network.dns import TsigKey, Zone

MAX_FILE_BYTES = 32 << 20
_RECORDS = re.compile(rb"^[a-z0-9_*./-]+ [0-9]+ TYPE[0-9]+ \\# [0-9]+ [0-9a-f]*\n", re.MULTILINE)


def file_name(zone_name: str) -> str:
    """Return the name of a zone's file. The zone's own name can contain a slash, or be too long."""
    return f"{hashlib.sha256(zone_name.encode()).hexdigest()[:32]}.zone"


def records(compressed: bytes) -> bytes:
    """Return a zone's text. Raise NetworkError if it has anything but generic records, such as a directive."""
    with suppress(zlib.error):
        text = (stream := zlib.decompressobj()).decompress(compressed, MAX_FILE_BYTES)
        if stream.eof and not _RECORDS.sub(b"", text):
            return text
    raise NetworkError("A name server has received an invalid or oversized zone file.")


def own_records(name: str, serial: int, addresses: tuple[str, ...]) -> bytes:
    """Return a zone in which `name` has these addresses. The TTL is short, because a name server can fail."""
    lines = [f"SOA {name} hostmaster.{name} {serial} 300 60 1209600 10", f"NS {name}"]
    lines += [f"{'AAAA' if ':' in ip else 'A'} {ip}" for ip, _ in map(split, addresses)]
    return "".join(f"{name} 10 {line}\n" for line in lines).encode()


def server(runtime: Path, addresses: tuple[str, ...]) -> str:
    """Return the part that Knot reads only when it starts.

    Knot's user may not traverse the state directory, so Knot finds the zone files through its working directory.
    """
    return f"""\
server:
  listen: [{", ".join(f'"{ip}@{port}"' for ip, port in map(split, addresses))}]
  rundir: "{runtime}/run"
  identity: ""
  version: ""
  nsid: ""
  udp-workers: 2
  tcp-workers: 2
  background-workers: 2
log:
  - target: "{runtime}/log"
    any: error
database:
  storage: "{runtime}/run"
template:
  - id: default
    storage: /proc/self/cwd
    zonefile-sync: -1
    zonefile-load: whole
    journal-content: none
"""


def zones(served: Iterable[Zone], keys: Iterable[TsigKey]) -> str:
    """Return the rest of the configuration. Knot refuses every transfer and update that no ACL permits."""
    lines, scopes = ["key:"], dict[str, list[str]]()
    for key in keys:
        lines += [f'  - id: "{key.name}"', f"    algorithm: {key.algorithm}", f'    secret: "{key.secret}"']
        scopes.setdefault(key.zone_id or "pool", []).append(key.name)
    lines.append("acl:")
    for scope, names in scopes.items():
        lines += [f"  - id: {scope}", "    action: transfer", *(f'    key: "{name}"' for name in names)]
    lines.append("zone:")
    for zone in served:
        lines += [f'  - domain: "{zone.name}"', f"    file: {file_name(zone.name)}"]
        lines += [f"    acl: {scope}" for scope in ("pool", zone.id) if scope in scopes]
    return "".join(f"{line}\n" for line in lines)
