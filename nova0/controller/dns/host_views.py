"""Describes the zones to hosts. Call these functions inside a transaction."""

from __future__ import annotations

import zlib
from collections.abc import Iterator
from contextlib import suppress
from functools import cache
from ipaddress import ip_address
from pathlib import Path

import msgspec
from dns import rdatatype

from nova0.config import CONF
from nova0.controller.db.sql.connection import DATABASE
from nova0.controller.dns import contents, serving, syntax
from nova0.controller.dns.tables import TsigKeyRow, ZoneRow
from nova0.controller.errors import ApiError
from nova0.controller.identity.credentials import Vault
from nova0.objects.network.dns import MAX_FORWARDERS, DnsPlan, TsigKey, Zone, ZoneFile, ZoneVersion

_COLUMNS = ("id", "name", "project_id", "serial", "created_at", "updated_at", "reports")
_RECORD_SETS = 'SELECT name, coalesce(ttl, ?), "type", wire FROM dns_recordset WHERE zone_id = ? ORDER BY name, "type"'


def plan(host: str, alive: set[str], evicted: set[str], state_dir: Path) -> DnsPlan:
    """Return a host's plan. Its guests use its own name server first, and then those of reachable hosts."""
    servers, forwarders, reachable = serving.servers(), [], []
    rows = ZoneRow.where("TRUE ORDER BY name", names=_COLUMNS)
    for name in sorted(servers.keys() - evicted, key=lambda name: (name != host, name not in alive, name)):
        if {bool(row.report_of(name).error) for row in rows if name in row.reports} == {True}:
            continue  # Another program may be answering at its address.
        usable = [one for one in servers[name] if name == host or not ip_address(one.partition("#")[0]).is_loopback]
        forwarders += usable[:1]
        reachable += usable[:1] if name == host or name in alive else []
    ns_name = f"ns.{CONF.dns_suffix}."
    needs_ns = ns_name in contents.name_servers() and not any(syntax.is_within(ns_name, row.name) for row in rows)
    on_port_53 = [one for one in reachable if "#" not in one]  # An address record cannot name another port.
    return DnsPlan(
        zones=tuple(Zone(row.id, row.name, row.project_id, _version(row), row.report_of(host)) for row in rows),
        forwarders=tuple(forwarders[:MAX_FORWARDERS]),
        is_server=host in servers,
        keys=tuple(keys(state_dir)) if host in servers else (),
        ns_name=ns_name if rows and needs_ns else None,
        ns_addresses=tuple((on_port_53 or reachable)[:MAX_FORWARDERS]) if host in servers else (),
    )


def zone_file(host: str, zone_id: str) -> ZoneFile | None:
    """Return the records of a zone, or None if it was deleted or the host is not a name server."""
    if host not in serving.servers() or (zone := ZoneRow.one("id", zone_id)) is None:
        return None
    number = cache(rdatatype.from_text)
    text = "".join(
        f"{name} {ttl} TYPE{number(type):d} \\# {len(data) // 2} {data}\n"
        for name, ttl, type, wire in DATABASE.rows(_RECORD_SETS, (zone.ttl, zone.id))
        for data in msgspec.json.decode(wire)
    )
    return ZoneFile(_version(zone), zlib.compress(text.encode(), 1))


def keys(state_dir: Path) -> Iterator[TsigKey]:
    """Yield the TSIG keys that can be decrypted. The health check reports the others."""
    for row in TsigKeyRow.where("TRUE ORDER BY name"):
        with suppress(ApiError):
            if secret := Vault(state_dir).opened(row.secret):
                yield TsigKey(f"{row.name}.", row.algorithm, secret, None if row.scope == "POOL" else row.resource_id)


def _version(row: ZoneRow) -> ZoneVersion:
    return ZoneVersion(row.serial, row.updated_at or row.created_at)
