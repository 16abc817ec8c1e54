"""The network service as the conductor, the compute API and the hosts' agents use it.

Every function runs inside a store closure; changes raise the revisions of the networks concerned.
"""

from __future__ import annotations

from nova0.controller.network.bindings import activate_binding, bind, drop_binding, forget_host, prepare_binding
from nova0.controller.network.groups import default_group
from nova0.controller.network.requested import validate_request
from nova0.controller.network.revision import touch
from nova0.controller.network.server_ports import (
    activate,
    add_port,
    affected_networks,
    allocate,
    group_names,
    release,
    rows_of,
)
from nova0.controller.network.views import (
    Shared,
    is_large,
    pieces_for,
    ports_of,
    ports_of_each,
    view,
    views_for,
)

__all__ = [
    "Shared",
    "activate",
    "activate_binding",
    "add_port",
    "affected_networks",
    "allocate",
    "bind",
    "default_group",
    "drop_binding",
    "forget_host",
    "group_names",
    "is_large",
    "pieces_for",
    "ports_of",
    "ports_of_each",
    "prepare_binding",
    "release",
    "rows_of",
    "touch",
    "validate_request",
    "view",
    "views_for",
]
