"""Queues operations whose subject is not a server."""

from __future__ import annotations

import msgspec

from nova0.controller.conductor import signals
from nova0.controller.conductor.kinds import BaseKind
from nova0.controller.conductor.state import State
from nova0.controller.context import RequestContext
from nova0.controller.db.operation_tables import OperationRow


def add(kind: type[BaseKind], context: RequestContext, subject: str, state: State) -> OperationRow:
    """Store an operation inside a transaction. The conductor starts it after the commit."""
    row: OperationRow = OperationRow.create(
        kind=kind.kind,
        subject=subject,
        subject_kind=kind.subject_kind,
        data=msgspec.to_builtins(state),
        request_id=context.request_id,
        user_id=context.user_id,
        project_id=context.project_id,
    )
    signals.work_recorded()
    return row
