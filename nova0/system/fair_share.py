"""The rule by which tenants or hosts share a limited number of slots."""


def admits(capacity: int, *, used: int, own: int) -> bool:
    """Return whether an owner that holds `own` of the `used` slots may take another one.

    An owner must hold fewer slots than remain free. It can therefore take at most half of the slots that the others
    leave, and a few owners cannot exhaust the capacity.
    """
    return own < capacity - used
