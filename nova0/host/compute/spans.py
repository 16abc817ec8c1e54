"""This host's part of a request, for the controller that shows its path."""

from __future__ import annotations

import re

from nova0.objects.diagnostics import HostSpan, HostSpans
from nova0.trace import spans

_NO_WORD = re.compile(r"[^A-Za-z0-9_.]")  # a driver's error may be called anything


def of_request(request_id: str) -> HostSpans:
    """Empty where it is not known, or no longer."""
    kept = spans.answered.get(request_id) or spans.Trace("")
    known: dict[spans.Span | None, tuple[int, float]] = {}  # its index, and when its call came
    found: list[HostSpan] = []
    for span in kept.spans:
        parent, began = known.get(span.parent, (None, span.start))
        known[span] = len(found), began
        found.append(
            HostSpan(
                parent=parent,
                call=span.call,
                lane=span.lane,
                name=span.name,
                count=span.count,
                start_s=span.start - began,
                duration_s=None if span.end is None else span.end - span.start,
                error=_NO_WORD.sub("_", span.error)[:255],
            )
        )
    return HostSpans(spans=found, dropped=kept.dropped)
