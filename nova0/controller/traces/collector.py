"""Puts a request's path together: the controller's spans, what the store says of its operations, and the parts that
hosts keep, which are fetched only now."""

from __future__ import annotations

import logging
import time
from collections.abc import Iterator

import gevent

from nova0.controller.context import RequestContext
from nova0.controller.db.compute_tables import ActionRow
from nova0.controller.db.operation_tables import UNFINISHED, OperationRow
from nova0.controller.db.store import Store
from nova0.controller.hosts.liveness import HostLiveness
from nova0.controller.traces.path import Hop, RequestPath, counted
from nova0.controller.traces.recorder import Recorder, api_span
from nova0.mesh.bus import Bus
from nova0.mesh.errors import MeshError
from nova0.objects.diagnostics import HostSpan, HostSpans
from nova0.rpcapi.compute import ComputeAPI
from nova0.trace.spans import MOST_SPANS, Span, Trace

LOG = logging.getLogger(__name__)
HOSTS_WITHIN_S = 2.0  # all are asked at once
MOST_HOPS = 1000
_NO_BEGINNING = (
    "The start of the trace: another controller handled the request, or this one was restarted or has discarded "
    "older traces."
)


class Collector(Recorder):
    """See services.Traces for what is promised."""

    def __init__(self, store: Store, bus: Bus, liveness: HostLiveness) -> None:
        super().__init__()
        self._store, self._bus, self._liveness = store, bus, liveness

    def path(self, request_id: str, context: RequestContext) -> RequestPath | None:
        kept = self.kept.get(request_id)
        if kept is None or not context.can_see(kept.project_id):
            return None
        uuids = list(kept.operations)
        states, finished = self._store.read(lambda: _progress(request_id, uuids))
        hops = {span: _hop(span) for span in kept.spans}  # as of now, before hosts are asked
        if not hops:  # pushed out meanwhile
            return None
        for uuid, state in states.items():
            if hop := hops.get(kept.operations.get(uuid)):  # type: ignore[arg-type]
                hop.end = None if state in UNFINISHED else hop.end
                hop.error = state if state in ("failed", "cancelled") else None
        finished = finished and all(hop.end is not None for hop in hops.values())
        missing = _gaps(kept)
        found = list(hops.values())
        found += self._of_hosts(request_id, hops, missing, named=context.is_admin)
        found.sort(key=lambda hop: hop.start)
        if len(found) > MOST_HOPS:
            missing.append(f"The last {len(found) - MOST_HOPS} steps: only {MOST_HOPS} are shown.")
        if not context.is_admin:
            for hop in found:
                hop.host = None
        return RequestPath(
            request_id=request_id,
            trace_id=kept.trace_id or None,
            started_at=time.time() - (time.monotonic() - found[0].start),
            finished=finished,
            missing=list(dict.fromkeys(missing)),
            hops=found[:MOST_HOPS],
        )

    def _of_hosts(self, request_id: str, hops: dict[Span, Hop], missing: list[str], *, named: bool) -> Iterator[Hop]:
        calls: dict[str, dict[str, Hop]] = {}  # by host and id
        for span, hop in hops.items():
            if span.call:
                calls.setdefault(span.host, {})[span.call] = hop
        asking = {host: gevent.spawn(self._ask, host, request_id) for host in calls}
        try:
            gevent.joinall(list(asking.values()), timeout=HOSTS_WITHIN_S)
            answers = {host: greenlet.value for host, greenlet in asking.items()}
        finally:
            gevent.killall(list(asking.values()), block=False)
        for host, answer in answers.items():
            what = f"Activity on {f'host {host}' if named else 'a host'}"
            if answer is None:
                remedy = "see `nova0 agents` and the controller's log" if named else "retry later"
                missing.append(f"{what}: the host is unreachable; {remedy}.")
                continue
            if answer.dropped:
                missing.append(f"{what} after its first {MOST_SPANS} steps.")
            elif _forgot(calls[host], answer):
                missing.append(f"{what}: the host was restarted or has discarded older traces.")
            yield from _placed(calls[host], answer)

    def _ask(self, host: str, request_id: str) -> HostSpans | None:
        if self._liveness.is_down(host):
            return None
        try:
            return self._bus.stub(ComputeAPI, host, timeout_s=HOSTS_WITHIN_S).spans(request_id)
        except MeshError as error:
            LOG.info("%s did not return the spans of %s: %s", host, request_id, error.message)
            return None


def _progress(request_id: str, uuids: list[str]) -> tuple[dict[str, str], bool]:
    """The states of those operations, and whether all that the request asked for is over. Of an operation that is
    not taken up yet only the action is found."""
    rows = OperationRow.select(OperationRow.uuid, OperationRow.state).where(OperationRow.uuid.in_(uuids))
    states = {row.uuid: row.state for row in rows}
    actions = ActionRow.select(ActionRow.id).where(ActionRow.request_id == request_id, ActionRow.finish_time.is_null())
    return states, not actions.exists() and not any(state in UNFINISHED for state in states.values())


def _hop(span: Span) -> Hop:
    return Hop(
        source=span.parent.lane if span.parent else "client" if span.lane == "api" else span.lane,
        target=span.lane,
        name=counted(span.name, span.count),
        host=span.host or None,
        start=span.start,
        end=span.end,
        error=span.error or None,
    )


def _gaps(kept: Trace) -> list[str]:
    missing = [_NO_BEGINNING] if kept.trace_id and api_span(kept) is None else []
    return [*missing, f"Activity on the controller after its first {MOST_SPANS} steps."] if kept.dropped else missing


def _forgot(calls: dict[str, Hop], answer: HostSpans) -> bool:
    """Whether it knows nothing of a method that it has answered. One that is asked again runs only once."""
    known = {calls[span.call].name for span in answer.spans if span.call in calls}
    return any(call.end is not None and not call.error and call.name not in known for call in calls.values())


def _placed(calls: dict[str, Hop], answer: HostSpans) -> Iterator[Hop]:
    """A host's clock says only how long things took: its part is put in the middle of the call that caused it, as if
    the way there took as long as the way back. What belongs to no call to that host is left out."""
    now, calls = time.monotonic(), dict(calls)
    placed: dict[int, tuple[Hop, Hop, float]] = {}  # by index: its hop, its call, when the call came to the host
    for index, span in enumerate(answer.spans):
        if span.parent is None and span.lane == "agent" and span.call in calls:
            parent = call = calls.pop(span.call)
            began = call.start + _way_s(call, span)
        elif span.parent in placed and span.lane != "agent":
            parent, call, began = placed[span.parent]
        else:
            continue
        latest = now if call.end is None or call.error else call.end  # a host works on after a time-out
        start = min(began + span.start_s, latest)
        hop = Hop(
            source=parent.target,
            target=span.lane,
            name=counted(span.name, span.count),
            host=call.host,
            start=start,
            end=None if span.duration_s is None else min(start + span.duration_s, latest),
            error=span.error or None,
        )
        if hop.end is None and call.end is not None and not call.error:
            hop.end = latest
        placed[index] = hop, call, began
        yield hop


def _way_s(call: Hop, part: HostSpan) -> float:
    if call.end is None or part.duration_s is None:
        return 0.0
    return max(0.0, (call.end - call.start - part.duration_s) / 2)
