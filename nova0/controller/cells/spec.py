"""Declares the links to a parent and to cells."""

from nova0.controller.specs.model import Check, ServiceSpec

SPEC = ServiceSpec(
    name="cells",
    layer=200,
    tables=("cells.tables",),
    operations=("cells.operations",),
    hooks={
        "cell_inventories": "cells.parent.projects:inventories",
        "backup_notes": "cells.status:backup_notes",
        "sites": "cells.topology:sites_below",
        "choose_site": "cells.routing:decide",
        "with_resource_sites": "cells.parent.lookup:with_resource_sites",
        "begin_site_move": "cells.operations.cell_move:begin",
        "withdraw_server": "cells.parent.operation:withdraw",
        "open_remote_console": "cells.parent.streams:open_console",
        "open_remote_tunnel": "cells.parent.streams:open_tunnel",
    },
    parts=("cell_copy",),
    checks=(Check("cells", "cells.status:unreachable"),),
    plain="cell cell_copy parent_request",
)
