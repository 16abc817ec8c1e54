"""Finds the RPC surfaces of the built-in agents."""

from __future__ import annotations

from nova0.mesh.surface import Surface
from nova0.system import plugins


def surfaces() -> list[type[Surface]]:
    """Return one surface with all methods of each topic. The call also declares which roles may answer the topics."""
    found: dict[str, list[type[Surface]]] = {}
    for module in plugins.modules("nova0.rpcapi"):
        for value in vars(module).values():
            is_surface = isinstance(value, type) and issubclass(value, Surface) and value.topic
            if is_surface and value.__module__ == module.__name__:
                found.setdefault(value.topic, []).append(value)
    return [_combined(*found[topic]) for topic in sorted(found)]


def _combined(*parts: type[Surface]) -> type[Surface]:
    return type(f"{parts[0].topic.title()}API", parts, {}) if len(parts) > 1 else parts[0]
