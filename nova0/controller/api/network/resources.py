"""What a resource of the Network API declares, once, in its own file: `RESOURCE = Resource(...)`.

Quotas, tags, extensions and the list of resources are made of these declarations; none of them names a resource.
"""

from __future__ import annotations

from functools import cache

from nova0.controller.api import network
from nova0.controller.network.resources import Resource, tables
from nova0.system import plugins

__all__ = ["Resource", "declared", "tables"]


@cache
def declared() -> list[Resource]:
    """Return the resources that this API serves, with their extensions. Some have no table."""
    return [file.RESOURCE for file in plugins.modules(network.__name__) if hasattr(file, "RESOURCE")]
