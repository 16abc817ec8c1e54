"""Which errors of a host are its own, and so weigh against it: not those of a tenant's image or guest."""

from __future__ import annotations

from nova0.objects.errors import DriverError, NetworkError, NoSpace

_WITHOUT_THE_GUEST = (
    "prepare",
    "redefine",
    "receive_disk",
    "prepare_incoming",
    "start",
)  # methods in which no guest runs yet


def is_own_fault(method: str, error: Exception) -> bool:
    """`method`: of ComputeAPI."""
    return isinstance(error, NetworkError | NoSpace) or (
        isinstance(error, DriverError) and method in _WITHOUT_THE_GUEST
    )
