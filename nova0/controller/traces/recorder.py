"""Where the traces of a controller begin: at the API, and when the conductor takes an operation up."""

from __future__ import annotations

from nova0 import log
from nova0.controller.db.operation_tables import OperationRow
from nova0.trace import propagation, spans
from nova0.trace.spans import Span, Trace


class Recorder:
    """API workers call `begin` and `end` from their processes, so both are given the time."""

    def __init__(self) -> None:
        self.kept = spans.Kept()

    def begin(self, request_id: str, project_id: str, traceparent: str, name: str, at: float) -> None:
        """The API has a request. The calling greenlet works for it until `end`."""
        kept = self._of(request_id, project_id, traceparent)
        span = kept.add(None, "api", name)
        span.start = at
        spans.current.set(span)

    def end(self, request_id: str, error: str, at: float) -> None:
        """The API has answered."""
        spans.current.set(None)
        if span := api_span(self.kept.get(request_id)):
            span.end, span.error = at, error

    def resume(self) -> None:
        """The calling greenlet, which ends after that, does something for an API worker's request."""
        spans.current.set(api_span(self.kept.get((log.request.get() or {}).get("request_id", ""))))

    def operation(self, row: OperationRow) -> Span:
        """For `with`: the span of an operation, the same each time it is taken up."""
        traceparent = row.data.get(propagation.KEY) if isinstance(row.data, dict) else None
        kept = self._of(row.request_id, row.project_id, traceparent)
        if row.uuid in kept.operations:
            return kept.operations[row.uuid]
        span = kept.add(kept.operations.get(row.parent or "") or api_span(kept), "conductor", row.kind)
        if not kept.dropped:
            kept.operations[row.uuid] = span
        return span

    def _of(self, request_id: str, project_id: str, traceparent: object) -> Trace:
        kept = self.kept.of(request_id, project_id)
        if not kept.trace_id and (known := propagation.parse(traceparent)):
            kept.trace_id = known[0]
        return kept


def api_span(kept: Trace | None) -> Span | None:
    return next((span for span in kept.spans if span.lane == "api"), None) if kept else None
