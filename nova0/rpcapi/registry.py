"""Finds the RPC surfaces of the built-in agents."""

from __future__ import annotations

from nova0.mesh.surface import Surface
from nova0.system import plugins


def surfaces() -> list[type[Surface]]:
    """Every surface of this package. Who calls it knows from then on which roles answer their topics."""
    found: dict[str, type[Surface]] = {}
    for module in plugins.modules("nova0.rpcapi"):
        for value in vars(module).values():
            if isinstance(value, type) and issubclass(value, Surface) and value.topic:
                found[value.topic] = value
    return [found[topic] for topic in sorted(found)]
