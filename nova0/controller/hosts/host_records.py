"""What hosts reported of themselves, read from the store: a record that cannot be read takes out its host alone."""

from __future__ import annotations

import contextlib
import logging
import threading
from collections.abc import Iterable
from ipaddress import IPv6Address, IPv6Interface
from typing import Any

import msgspec

from nova0.controller.db.base_table import placeholders
from nova0.controller.db.compute_tables import HostRow
from nova0.controller.db.sql.connection import DATABASE
from nova0.controller.db.sql.pages import TRUE
from nova0.objects import capabilities
from nova0.objects.fields import one_machines
from nova0.objects.host import HostState

LOG = logging.getLogger(__name__)
_logged: dict[str, str] = {}  # host -> what is wrong with its record, said in the log already
_STATES = "SELECT host, state FROM host WHERE host IN {} ORDER BY host"
_FIELDS = msgspec.json.Decoder(dict[str, msgspec.Raw])
_lock = threading.Lock()


def state_of(row: HostRow) -> HostState | None:
    """None where it cannot be read: logged once, with the remedy; forgotten when the host reports well again."""
    try:
        state = msgspec.convert(row.state, HostState)
    except (msgspec.ValidationError, ValueError, TypeError) as error:
        unreadable(row.host, str(error))
        return None
    if _logged:
        _logged.pop(row.host, None)
    return state


def reported(name: str, which: Any = TRUE) -> dict[str, Any]:
    """In a transaction: host -> one field of its record, unchecked, by their names; the rest is not decoded. Hosts
    whose record lacks it are left out."""
    return _field_of(
        name, DATABASE.execute(HostRow.select(HostRow.host, HostRow.state).where(which).order_by(HostRow.host))
    )


def drivers_for_new_hosts(records: Iterable[tuple[str, str]] | None = None) -> list[str]:
    """Return the drivers for a join command. Without `records` (names and states), call it in a transaction."""
    records = list(DATABASE.execute(HostRow.select(HostRow.host, HostRow.state)) if records is None else records)
    drivers, types = _field_of("drivers", records), _field_of("virt_type", records)
    return capabilities.for_new_hosts(drivers.get(host) for host in types if drivers.get(host) or types[host] != "fake")


def _field_of(name: str, records: Iterable[tuple[str, str]]) -> dict[str, Any]:
    found = {}
    for host, text in records:
        with contextlib.suppress(msgspec.MsgspecError, KeyError, RecursionError):  # `state_of` logs it
            found[host] = msgspec.json.decode(_FIELDS.decode(text)[name])
    return found


def ipv6_addresses(which: Any = TRUE) -> dict[str, list[IPv6Address]]:
    """Return the IPv6 addresses that each host has reported, and skip the records that cannot be read."""
    found = {}
    for host, addresses in reported("ipv6_addresses", which).items():
        with contextlib.suppress(ValueError, TypeError):
            found[host] = [ip for one in addresses if not (ip := IPv6Interface(one).ip).ipv4_mapped]
    return found


def tunnel_addresses(hosts: Iterable[str]) -> dict[str, str]:
    """host -> address its VXLAN endpoint listens on, as last reported; of these only: a cloud may have thousands.
    One that reported something else has no tunnel, and no other host gets its address."""
    names = list(hosts)
    found = _field_of("tunnel_address", DATABASE.rows(_STATES.format(placeholders(len(names))), names)).items()
    return {host: where for host, where in found if isinstance(where, str) and one_machines(where)}


def unreadable(host: str, why: str) -> None:
    with _lock:
        if _logged.get(host) == why:
            return
        _logged[host] = why
    LOG.error(
        "host %s: its last report cannot be read (%s), so it is excluded from scheduling until it reports again; "
        "repair that host, or run `nova0 evict %s` and fence it",
        *(host, why, host),
    )
