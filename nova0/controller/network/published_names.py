"""Reports changes of the names and addresses that are published outside their network."""

from __future__ import annotations

from nova0.controller.conductor.service_agent import notify_hosts
from nova0.controller.db.sql.connection import DATABASE
from nova0.controller.db.store import before_commit
from nova0.controller.hooks import Hook

SYNC_RECORDS: Hook[[str], object] = Hook("sync_dns_records")  # The argument is a project's ID.


def changed(*project_ids: str) -> None:
    """Update these projects' DNS records at the end of this transaction, and the names on the LAN after it."""
    before_commit(notify_hosts, "network", "lan_names")
    for project_id in project_ids:
        before_commit(SYNC_RECORDS.each, project_id)


def network_changed(network_id: str) -> None:
    changed(
        *(id for (id,) in DATABASE.rows("SELECT DISTINCT project_id FROM port WHERE network_id = ?", (network_id,)))
    )
