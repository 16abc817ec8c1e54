"""Numbers that aggregates set for their hosts."""

from __future__ import annotations

from collections.abc import Iterable

from nova0.controller.db.compute_tables import AggregateRow
from nova0.controller.scheduler.hosts.host_view import HostView


def metadata_of(aggregates: Iterable[AggregateRow]) -> dict[str, set[str]]:
    """Each key of these aggregates, with the values they give it."""
    metadata: dict[str, set[str]] = {}
    for aggregate in aggregates:
        for key, value in aggregate.metadata.items():
            metadata.setdefault(key, set()).add(value)
    return metadata


def smallest(host: HostView, key: str, default: float) -> float:
    """The smallest number any of the host's aggregates gives `key`; `default` where none does."""
    return smallest_of(host.metadata[key], default) if key in host.metadata else default


def smallest_of(values: Iterable[str], default: float) -> float:
    return min((number for value in values if (number := _number(value)) is not None), default=default)


def _number(text: str) -> float | None:
    try:
        return float(text)
    except ValueError:
        return None
