"""Reads a load balancer with all of its parts. Use this module inside a transaction."""

from __future__ import annotations

from collections import defaultdict
from functools import cached_property

from nova0.controller.balancer.kinds import BALANCER, KINDS, LISTENER, POLICY, Kind
from nova0.controller.balancer.tables import BalancerPartRow, BalancerRow
from nova0.controller.caller import Caller
from nova0.controller.db.base_table import now
from nova0.controller.errors import Forbidden, NotFound

Part = BalancerPartRow
Node = BalancerRow | Part


class Tree:
    """A load balancer and its parts, which are in the order of their creation."""

    def __init__(self, row: BalancerRow) -> None:
        self.row = row
        self.parts: dict[str, Part] = {}
        self.statuses: dict[str, str] = {}  # statuses.py remembers its results here.
        self._children: dict[tuple[str, str], dict[str, Part]] = defaultdict(dict)
        for part in Part.where("balancer_id = ? ORDER BY created_at, id", row.id):
            self.link(part)

    def link(self, part: Part) -> None:
        self.parts[part.id] = self._children[part.parent_id, part.kind][part.id] = part

    def unlink(self, part: Part) -> None:
        del self.parts[part.id], self._children[part.parent_id, part.kind][part.id]

    def node(self, id: str) -> Node:
        return self.row if id == self.row.id else self.parts[id]

    def all(self, kind: Kind) -> list[Part]:
        return [one for one in self.parts.values() if one.kind == kind.name]

    def children(self, parent: Node, kind: Kind | None = None) -> list[Part]:
        """Return the parts directly below a node. L7 policies are sorted by position."""
        found = [one for name in ([kind.name] if kind else KINDS) for one in self._children[parent.id, name].values()]
        return sorted(found, key=lambda one: one.settings["position"]) if kind is POLICY else found

    def enabled(self, parent: Node, kind: Kind) -> list[Part]:
        """Return the enabled parts below a node, or none if that node is disabled."""
        found = self.children(parent, kind) if parent.settings["admin_state_up"] else []
        return [one for one in found if one.settings["admin_state_up"]]

    def pool_ids(self, listener: Node) -> list[str]:
        """Return the IDs of the pools that a listener and its L7 policies use."""
        redirected = (one.settings["redirect_pool_id"] for one in self.children(listener, POLICY))
        return list(dict.fromkeys(filter(None, (listener.settings["default_pool_id"], *redirected))))

    @cached_property
    def listeners_by_pool(self) -> dict[str, list[Part]]:
        """The listeners that use each pool. Read this only after the last change."""
        found = defaultdict(list)
        for listener in self.all(LISTENER):
            for pool_id in self.pool_ids(listener):
                found[pool_id].append(listener)
        return found

    @property
    def vips(self) -> list[str]:
        settings = self.row.settings
        return [settings["vip_address"], *(one["ip_address"] for one in settings["additional_vips"])]


def find(caller: Caller, kind: Kind, id: str, parent_id: str = "") -> Tree:
    """Return the tree that has this resource. Like Octavia, raise Forbidden if it belongs to another project."""
    balancer_id = id
    if kind is not BALANCER:
        part = Part.one("id", id)
        balancer_id = part.balancer_id if part and part.kind == kind.name and parent_id in ("", part.parent_id) else ""
    if (row := BalancerRow.one("id", balancer_id)) is None:
        raise NotFound(f"The {kind.title} {id:.64} could not be found.")
    if not caller.context.can_see(row.project_id):
        raise Forbidden(f"The {kind.title} {id} belongs to another project.")
    return Tree(row)


def begin_revision(row: BalancerRow) -> None:
    """Give the row a new revision. It follows the clock, so that a restored database does not repeat a revision."""
    row.revision, row.fault = max(row.revision + 1, int(now() * 1000)), ""
