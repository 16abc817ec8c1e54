"""os-instance_usage_audit_log: whether `instance.exists` was notified for a period, and for how many servers."""

from __future__ import annotations

import datetime
from typing import Any

from nova0.config import CONF
from nova0.controller.api.compute.views import times
from nova0.controller.api.request import Request
from nova0.controller.api.resource import route
from nova0.controller.compute import usage_audit as usage
from nova0.controller.db.base_table import now
from nova0.controller.db.compute_tables import HostRow
from nova0.controller.errors import BadRequest

_FIELDS = {
    "period_beginning": object,
    "period_ending": object,
    "num_hosts": object,
    "num_hosts_done": object,
    "num_hosts_running": object,
    "num_hosts_not_run": object,
    "hosts_not_run": object,
    "total_instances": object,
    "total_errors": int,
    "overall_status": str,
    "log": dict,
}
_INSTANCE_USAGE_AUDIT_LOGS_RESPONSE = {"instance_usage_audit_logs": _FIELDS}
_INSTANCE_USAGE_AUDIT_LOG_RESPONSE = {"instance_usage_audit_log": _FIELDS}


@route("GET", "/os-instance_usage_audit_log", needs="admin", returns=_INSTANCE_USAGE_AUDIT_LOGS_RESPONSE)
def now_log(request: Request) -> dict[str, Any]:
    return {"instance_usage_audit_logs": _log(request, usage.last_period(now()))}


@route("GET", "/os-instance_usage_audit_log/<before>", needs="admin", returns=_INSTANCE_USAGE_AUDIT_LOG_RESPONSE)
def log_before(request: Request, before: str) -> dict[str, Any]:
    try:
        period = usage.last_period(times.parse(before))
    except (ValueError, OverflowError):
        raise BadRequest(f"Invalid timestamp for date {before}") from None
    return {"instance_usage_audit_log": _log(request, period)}


def _log(request: Request, period: tuple[float, float]) -> dict[str, Any]:
    """The controller audits for all hosts at once."""
    begin, end = (f"{datetime.datetime.fromtimestamp(at, datetime.UTC):%Y-%m-%d %H:%M:%S}" for at in period)
    hosts = request.store.read(lambda: [row.host for row in HostRow.select(HostRow.host).order_by(HostRow.host)])
    audit = next((one for one in request.store.read(usage.audits) if one["end"] == period[1]), {})
    if not audit and not CONF.instance_usage_audit:
        hosts = []  # none is to run
    counts, not_run, done = audit.get("hosts", {}), [] if audit else hosts, len(hosts) if audit.get("done") else 0
    entry = {"state": "DONE" if done else "RUNNING", "errors": 0, "message": "Audited by the controller."}
    return {
        "period_beginning": begin,
        "period_ending": end,
        "num_hosts": len(hosts),
        "num_hosts_done": done,
        "num_hosts_running": len(hosts) - len(not_run) - done,
        "num_hosts_not_run": len(not_run),
        "hosts_not_run": not_run,
        "total_instances": sum(counts.values()),
        "total_errors": 0,
        "overall_status": f"{'ALL' if done == len(hosts) else f'0 of {len(hosts)}'} hosts done. 0 errors.",
        "log": {host: entry | {"instances": counts.get(host, 0)} for host in hosts if audit},
    }
