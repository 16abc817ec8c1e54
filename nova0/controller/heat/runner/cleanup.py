"""Changes Heat's tables where Heat has no call for the purpose. Check this module when Heat's version changes."""

from __future__ import annotations

import json
from contextlib import closing

from .database import connect

KEEP_DELETED_HOURS, BATCH_SIZE = 24, 20
_PURGED_COLUMNS = "id, raw_template_id, prev_raw_template_id, user_creds_id"
_IN = "IN (SELECT value FROM json_each(:{}))".format
# A deletion time in 1970 marks the stacks to erase at once. The column nova_instance has a resource's physical ID.
_ERASE = (
    f"""WITH RECURSIVE tree (id) AS (
        SELECT id FROM stack WHERE id {_IN("stacks")} OR tenant {_IN("projects")}
        UNION SELECT stack.id FROM stack JOIN tree ON stack.owner_id = tree.id
    ) UPDATE stack SET deleted_at = '1970-01-01 00:00:00.000000' WHERE id IN tree""",  # noqa: S608
    *(
        f"""DELETE FROM {table} WHERE tenant {_IN("projects")} OR (id, tenant) IN (
            SELECT nova_instance, tenant FROM resource JOIN stack ON stack.id = stack_id WHERE deleted_at < '1971-01-01'
        )"""  # noqa: S608
        for table in ("software_deployment", "software_config")
    ),
    "DELETE FROM snapshot WHERE stack_id IN (SELECT id FROM stack WHERE deleted_at < '1971-01-01')",
    "DELETE FROM resource_snapshot WHERE snapshot_id NOT IN (SELECT id FROM snapshot)",
)


def fail_interrupted() -> None:
    """Fail the operations of the previous process, whose messages are lost. They would stay in progress forever."""
    reason = "Heat was restarted during this operation. Update or delete the stack."
    with closing(connect()) as connection:
        for table in ("stack", "resource", "snapshot"):
            statement = f"UPDATE {table} SET status = 'FAILED', status_reason = ? WHERE status = 'IN_PROGRESS'"  # noqa: S608
            connection.execute(statement, [reason])
        connection.execute(
            "UPDATE stack SET deleted_at = datetime() "
            "WHERE (action, status, deleted_at) IS ('DELETE', 'COMPLETE', NULL)"
        )
        connection.executescript(
            "UPDATE resource SET engine_id = NULL; DELETE FROM stack_lock; DELETE FROM sync_point; DELETE FROM service"
        )


def erase(stacks: list[str], projects: list[str]) -> None:
    """Erase these stacks, all data of these projects, and the history of stacks that were deleted long ago."""
    import sqlalchemy
    from heat.db import api

    with closing(connect()) as connection, connection:
        connection.execute("BEGIN IMMEDIATE")
        for statement in _ERASE:
            connection.execute(statement, {"stacks": json.dumps(stacks), "projects": json.dumps(projects)})
        query = f"SELECT {_PURGED_COLUMNS} FROM stack WHERE deleted_at < datetime('now', ?)"  # noqa: S608
        rows = connection.execute(query, [f"-{KEEP_DELETED_HOURS} hours"]).fetchall()
    # Heat's public purge_deleted fails on SQLite, because it reads these rows after it has closed the connection.
    for first in range(0, len(rows), BATCH_SIZE):
        api._purge_stacks(rows[first : first + BATCH_SIZE], api.get_engine(), sqlalchemy.MetaData())
