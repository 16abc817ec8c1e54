"""Removes EC2 records that are no longer needed."""

from __future__ import annotations

from functools import partial
from pathlib import Path

from nova0.controller.caller import Caller
from nova0.controller.context import RequestContext
from nova0.controller.db.base_table import now
from nova0.controller.db.compute_tables import KeypairRow
from nova0.controller.db.sql.connection import DATABASE
from nova0.controller.db.store import Store
from nova0.controller.ec2 import kinds, root_disks
from nova0.controller.ec2.account import BATCH, Account
from nova0.controller.ec2.tables import RecordRow

TOKEN_LIFETIME_S = 86_400


def sweep(store: Store, state_dir: Path) -> None:
    """Remove old client tokens, and the records of resources that were deleted through another API."""
    for (project_id,) in store.read(lambda: DATABASE.rows("SELECT DISTINCT project_id FROM ec2_record")):
        stale = store.read(partial(_stale, project_id))  # IDs are never reused, so these stay stale.
        for start in range(0, len(stale), BATCH):
            store.write(partial(_delete, project_id, stale[start : start + BATCH]))


def _stale(project_id: str) -> list[str]:
    caller = Caller(context=RequestContext(request_id="", project_id=project_id), services=None)  # type: ignore[arg-type]
    account, stale = Account(caller, ""), []
    for row in RecordRow.where("project_id = ?", project_id, names=("id", "kind", "created_at")):
        if row.kind == "token":
            is_needed = row.created_at > now() - TOKEN_LIFETIME_S
        elif row.kind == kinds.KEY_PAIR.prefix:  # A key pair belongs to a user, whom only its record names.
            keys = KeypairRow.where("user_id = ?", account.record(row.id).data.get("user"))
            is_needed = row.id in map(kinds.key_pair_id, keys)
        else:
            kind = root_disks.kind_of(account, row.id)
            is_needed = kind is None or account.find(kind, row.id) is not None
        if not is_needed:
            stale.append(row.id)
    return stale


def _delete(project_id: str, ids: list[str]) -> None:
    RecordRow.delete().where(RecordRow.project_id == project_id, RecordRow.id.in_(ids)).execute()
