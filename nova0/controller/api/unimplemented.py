"""Refuses the calls of OpenStack that nova0 lacks, by the names in the declaration of their API."""

from __future__ import annotations

from nova0.controller.api.microversion import Version, parse
from nova0.controller.errors import ApiError
from nova0.controller.specs import registry


def collections(service: str) -> set[str]:
    """Return the first part of each unsupported path."""
    return {path.partition("/")[0] for path in registry.apis()[service].unsupported}


def refusal(service: str, path: str, version: Version) -> ApiError | None:
    """Return the error that names what is missing at a path without a route, or None if OpenStack has nothing there."""
    api, parts = registry.apis()[service], path.strip("/").split("/")
    for known, what in api.unsupported.items():
        begin = known.split("/")
        fits = len(parts) >= len(begin) and all(a in ("*", b) for a, b in zip(begin, parts, strict=False))
        if fits and not (known in api.removed_after and version > parse(api.removed_after[known])):
            return ApiError(api.unsupported_status, f"nova0 does not support {what}{'.' if ';' in what else ' yet.'}")
    return None
