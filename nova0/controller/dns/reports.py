"""Derives the status of zones, and health issues, from the reports of the name servers."""

from __future__ import annotations

from collections.abc import Callable
from functools import partial
from typing import Any

from nova0.controller.dns import contents, host_views, serving
from nova0.controller.dns.tables import TsigKeyRow, ZoneRow
from nova0.controller.health.issues import Issue
from nova0.controller.hosts import shutdowns
from nova0.controller.services import Services
from nova0.objects.network.dns import ZoneReport

UNREACHABLE = "No name server is reachable. The change takes effect when one returns."
MAX_SERIAL_STEP = 2**31 - 2  # A secondary takes a larger increase for a decrease (RFC 1982).


def record(host: str, reports: dict[str, ZoneReport], alive: set[str]) -> None:
    """Store a host's reports, which are keyed by zone ID. Call this inside a write transaction."""
    if host not in (servers := serving.servers()):
        return
    affects_guests = False
    for id, report in reports.items():
        if (zone := ZoneRow.one("id", id)) is None:
            continue
        if report.is_ahead and 0 <= report.serial - zone.serial <= MAX_SERIAL_STEP:
            zone.serial = report.serial
            contents.publish(zone)
        elif not report.is_ahead and report.serial <= zone.serial:
            affects_guests |= bool(report.error) != bool(zone.report_of(host).error)
            zone.reports = {name: one for name, one in zone.reports.items() if name in servers}
            zone.reports[host] = [report.serial, report.error]
            ZoneRow.change({"id": id}, reports=zone.reports, **_new_status(zone, servers.keys() & {host, *alive}))
    if affects_guests:
        serving.changed(zone_list=True)


def status_updates(alive: set[str]) -> list[Callable[[], object]]:
    """Return the writes that end the wait for hosts that have become unreachable. Call this inside a transaction."""
    zones = ZoneRow.where("applied < serial OR fault != ''")
    hosts = serving.servers().keys() & alive if zones else set()
    return [partial(ZoneRow.change, {"id": zone.id}, **new) for zone in zones if (new := _new_status(zone, hosts))]


def issues(services: Services) -> list[Issue]:
    alive = {one.host for one in services.hosts.all() if one.alive}

    def read() -> list[Issue]:
        hosts, zones, found = serving.servers().keys() & alive, ZoneRow.where("TRUE ORDER BY name"), []
        if not hosts:
            what, is_rebooting = (
                "no host that serves DNS is reachable",
                bool(serving.servers().keys() & shutdowns.recorded()),
            )
            found.append(
                Issue("controller", what, f"start one, or {serving.REMEDY}", is_expected=is_rebooting, key="no server")
            )
        for host in sorted(hosts):
            if failed := [f"{zone.name}: {error}" for zone in zones if (error := zone.report_of(host).error)]:
                what = f"{len(failed)} of {len(zones)} DNS zones failed, such as {failed[0]}"
                found.append(Issue(host, what, "fix the cause, or set dns_listen = none on this host", key="zones"))
        usable = {key.name for key in host_views.keys(services.state_dir)}
        return found + [
            Issue(
                "controller",
                f"the TSIG key {row.name} cannot be decrypted",
                "set its secret again",
                key=f"TSIG key {row.name}",
            )
            for row in TsigKeyRow.where("TRUE")
            if f"{row.name}." not in usable
        ]

    return services.store.read(read)


def _new_status(zone: ZoneRow, hosts: set[str]) -> dict[str, Any]:
    """Return the columns that must change if these hosts count. The fault names no host, as projects read it."""
    reports = [zone.report_of(host) for host in sorted(hosts)]
    errors = (one.error for one in reports if one.error and one.serial == zone.serial)
    status = {
        "applied": max(zone.applied, min((0 if one.error else one.serial for one in reports), default=0)),
        "fault": next(errors, "" if hosts else UNREACHABLE),
    }
    return {name: value for name, value in status.items() if getattr(zone, name) != value}
