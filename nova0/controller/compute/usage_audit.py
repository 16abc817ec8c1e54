"""For billing: what each server sent and received, and one `instance.exists` for each server and audit period.

All functions run inside a store closure.
"""

from __future__ import annotations

import datetime
from typing import Any

from oslo_config import cfg

from nova0.config import CONF, declare
from nova0.controller.db.compute_tables import InstanceRow
from nova0.controller.db.operation_tables import FactRow
from nova0.controller.network import facade as networks
from nova0.controller.notifications import outbox, payloads
from nova0.objects.diagnostics import Nics

declare(
    [
        cfg.BoolOpt(
            "instance_usage_audit",
            default=False,
            help="Emit an instance.exists notification for each server in each audit period.",
        ),
        cfg.StrOpt(
            "instance_usage_audit_period",
            default="month",
            choices=["hour", "day", "month", "year"],
            help="Usage audit period, in UTC.",
        ),
    ]
)

SERVERS = 100  # audited in one transaction
PERIODS = 100  # remembered
_FACT = "usage_audit"
_MOST_BYTES = 1 << 62
_BEGINNING: dict[str, dict[str, Any]] = {
    "hour": {}, "day": {"hour": 0}, "month": {"hour": 0, "day": 1}, "year": {"hour": 0, "day": 1, "month": 1},
}  # fmt: skip


def count_bandwidth(row: InstanceRow, nics: Nics) -> None:
    """Add what the counters of its ports grew by. One that shrank has begun again at 0."""
    reported, counted = {nic.mac_address: nic for nic in nics.values()}, {}
    for port in networks.rows_of(row.uuid):
        counts = dict((row.bandwidth or {}).get(port.id, {}))
        if nic := reported.get(port.mac_address):
            for way, counter in (("in", nic.rx_octets), ("out", nic.tx_octets)):
                last = counts.get(f"last_{way}", 0)
                total = counts.get(f"{way}_bytes", 0) + (counter - last if counter >= last else counter)
                counts |= {f"last_{way}": counter, f"{way}_bytes": min(total, _MOST_BYTES)}
        counted[port.id] = counts
    if counted != row.bandwidth:
        InstanceRow.change({"uuid": row.uuid}, bandwidth=counted)


def bandwidth(row: InstanceRow) -> list[dict[str, Any]]:
    """Bytes of each port since it was attached, as last reported."""
    return [
        {"port_id": port, "in_bytes": counts.get("in_bytes", 0), "out_bytes": counts.get("out_bytes", 0)}
        for port, counts in (row.bandwidth or {}).items()
    ]


def last_period(before: float) -> tuple[float, float]:
    """Beginning and end of the last whole one, in seconds since the epoch."""

    def beginning(at: float) -> float:
        moment = datetime.datetime.fromtimestamp(at, datetime.UTC).replace(minute=0, second=0, microsecond=0)
        return moment.replace(**_BEGINNING[CONF.instance_usage_audit_period]).timestamp()

    return beginning(beginning(before) - 1), beginning(before)


def audits() -> list[dict[str, Any]]:
    """Of the last periods: `end`, `after` (the last server's id), `done`, and `hosts`: name -> how many servers."""
    fact = FactRow.one("name", _FACT)
    return list(fact.value) if fact else []


def audit_some(at: float) -> bool:
    """Go on with the period that ended last. False when it is done."""
    (begin, end), known = last_period(at), audits()
    audit = next((one for one in known if one["end"] == end), None)
    if audit is None:
        known.append(audit := {"end": end, "after": 0, "done": False, "hosts": {}})
    if audit["done"]:
        return False
    table = InstanceRow
    existed = (table.launched_at < end) & (table.deleted_at.is_null() | (table.deleted_at > begin))
    rows = list(table.select().where(existed, table.id > audit["after"]).order_by(table.id).limit(SERVERS))
    period = {"audit_period_beginning": payloads.moment(begin), "audit_period_ending": payloads.moment(end)}
    for row in rows:
        more = {"audit_period": payloads.versioned("AuditPeriodPayload", "1.0", **period)}
        nobody = dict.fromkeys(("request_id", "action_initiator_user", "action_initiator_project"))
        outbox.add("instance.exists", row, ("InstanceExistsPayload", "2.0", more | nobody))
        audit["after"] = row.id
        audit["hosts"][row.host or ""] = audit["hosts"].get(row.host or "", 0) + 1
    audit["done"] = not rows
    FactRow.put(name=_FACT, value=known[-PERIODS:])
    return True
