"""Finds and notifies the hosts that run Knot DNS. Call these functions inside a transaction."""

from __future__ import annotations

from nova0.controller.conductor.service_agent import notify_hosts
from nova0.controller.dns.tables import ZoneRow
from nova0.controller.errors import ApiError, Conflict
from nova0.controller.hosts import host_records
from nova0.objects.network.dns import MAX_ZONES

REMEDY = (
    "run `apt install knot` or `dnf install knot` on a host that has the current nova0, and whose option dns_listen is "
    "not `none`"
)


def changed(*, zone_list: bool = False) -> None:
    """Notify the name servers after this transaction. All hosts need to know if a zone was created or deleted."""
    notify_hosts("dns", "zones" if zone_list else "records")


def servers() -> dict[str, list[str]]:
    """Return the addresses, as IP or IP#PORT, of each host that serves the zones. It may be unreachable."""
    return {host: found for host, found in sorted(host_records.reported("dns_addresses").items()) if found}


def addresses() -> list[str]:
    return list(dict.fromkeys(one for found in servers().values() for one in found))


def admit_zone() -> None:
    """Raise ApiError unless the hosts can serve another zone, and announce that zone after this transaction."""
    if not servers():
        raise Conflict(f"No host can serve DNS zones. An administrator must {REMEDY}.", "no_servers_configured")
    if ZoneRow.select().count() >= MAX_ZONES:
        raise ApiError(413, f"A cloud can have at most {MAX_ZONES} DNS zones.", kind="over_quota")
    changed(zone_list=True)
