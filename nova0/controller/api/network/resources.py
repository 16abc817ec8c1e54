"""What a resource of the Network API declares, once, in its own file: `RESOURCE = Resource(...)`.

Quotas, tags, extensions and the list of resources are made of these declarations; none of them names a resource.
"""

from __future__ import annotations

import re
from dataclasses import dataclass, field
from functools import cache
from typing import Any

from nova0.controller.api import network
from nova0.controller.db.base_table import Table
from nova0.system import plugins


@dataclass(frozen=True, kw_only=True)
class Resource:
    """`name` is what bodies and quotas call one (`security_group`), `path` where all are (`security-groups`), `title`
    what messages call one (`Security group`).

    `table` has the columns that `listing.common` shows, and `tags` where it can be tagged; a project that has rows in
    it is not deleted. `quota`: how many a project may have unless it is set; None where they are not counted.
    `extensions`: alias -> (name, description) of what clients may rely on because this resource is served."""

    name: str
    path: str
    title: str
    table: type[Table] | None = None
    quota: int | None = None
    extensions: dict[str, tuple[str, str]] = field(default_factory=dict)

    @property
    def plural(self) -> str:
        """The key of a list in an answer."""
        return self.path.rpartition("/")[2].replace("-", "_")


def tables() -> dict[str, Any]:
    """What projects own, by what messages call it: `security groups`."""
    return {re.sub("[-_/]", " ", one.path): one.table for one in declared() if one.table is not None}


@cache
def declared() -> list[Resource]:
    """Those of all files of this API."""
    return [file.RESOURCE for file in plugins.modules(network.__name__) if hasattr(file, "RESOURCE")]
