"""The entry points for load balancers and their parts.

One function serves all kinds. Most take a function that formats the result inside the same transaction.
"""

from __future__ import annotations

import math
from collections import defaultdict
from collections.abc import Callable
from functools import partial
from typing import Any, NamedTuple, TypeVar

from nova0.controller.balancer import addresses, certificates, placement, profiles, quotas, settings, validation
from nova0.controller.balancer import ports as balancer_ports
from nova0.controller.balancer.change import Change, merged, objects, own_values
from nova0.controller.balancer.consistency import endpoint
from nova0.controller.balancer.kinds import BALANCER, LISTENER, MEMBER, POOL, Kind
from nova0.controller.balancer.settings import Values
from nova0.controller.balancer.tables import BalancerPartRow, BalancerRow
from nova0.controller.balancer.tree import Node, Part, Tree, begin_revision, find
from nova0.controller.caller import Caller
from nova0.controller.conductor.service_agent import notify_hosts
from nova0.controller.db.sql.pages import Order, all_of
from nova0.controller.errors import BadRequest, Conflict, Forbidden
from nova0.controller.network.service import access

T = TypeVar("T")
Format = Callable[[Tree, Node], T]
PARTS_PER_READ = 1000


class Window(NamedTuple):
    """A part of a list: the resource `marker`, if one is given, and up to `size` resources after or before it."""

    marker: str | None
    size: int
    is_reversed: bool


def visible(
    caller: Caller,
    kind: Kind,
    format: Format[T],
    *,
    parent_id: str = "",
    project_id: str = "",
    balancer_id: str = "",
    window: Window | None = None,
) -> list[T]:
    """Return the resources of a kind, the oldest first. By default, an administrator gets those of all projects.

    Without a `window`, a long list takes several transactions.
    """
    caller = kind.authorize(caller, "GET")
    if project_id and not caller.context.can_see(project_id):
        raise Forbidden("project_id: only an administrator can list the resources of another project.")
    owner = project_id if caller.context.is_admin else caller.project_id

    def children(parent: Kind) -> list[T]:
        tree = find(caller, parent, parent_id)
        return [format(tree, one) for one in tree.children(tree.node(parent_id), kind)]

    def begin() -> tuple[list[str], dict[str, T], list[tuple[str, list[str]]]]:
        balancer_of = _balancers_by_id(kind, owner, balancer_id, window)
        ids, wanted = list(balancer_of), defaultdict(list)
        for id in ids:
            wanted[balancer_of[id]].append(id)
        return ids, *_format_some(list(wanted.items()), format, math.inf if window else PARTS_PER_READ)

    if kind.parent and parent_id:
        return caller.store.read(partial(children, kind.parent))
    ids, found, remaining = caller.store.read(begin)
    while remaining:
        more, remaining = caller.store.read(partial(_format_some, remaining, format, PARTS_PER_READ))
        found |= more
    return [found[id] for id in ids if id in found]


def get(caller: Caller, kind: Kind, id: str, format: Format[T], parent_id: str = "") -> T:
    caller = kind.authorize(caller, "GET", "/<id>")
    return caller.store.read(lambda: format(tree := find(caller, kind, id, parent_id), tree.node(id)))


def create(caller: Caller, kind: Kind, values: Values, format: Format[T], parent_id: str = "") -> T:
    """Create a resource with all that is nested in it. Without `parent_id`, the values name the parent."""
    caller = kind.authorize(caller, "POST")
    if (parent := kind.parent) and any(certificates.references(values)):  # Check the owner before any secret.
        caller.store.read(lambda: _pop_parents(caller, kind, parent, dict(values), parent_id))
    validation.check(caller, kind, values)
    sealed = certificates.read(caller, values)

    def transaction(caller: Caller) -> T:
        node: Node
        if kind.parent is None:
            change = insert(caller, values)
            node = change.tree.row
        else:
            change, node = _insert_part(caller, kind, kind.parent, dict(values), parent_id)
        change.commit(sealed)
        return format(change.tree, node)

    return caller.atomic(transaction)


def update(caller: Caller, kind: Kind, id: str, changes: Values, format: Format[T], parent_id: str = "") -> T:
    caller = kind.authorize(caller, "PUT", "/<id>")
    if kind in validation.CHECKED_KINDS:
        current = caller.store.read(lambda: find(caller, kind, id, parent_id).node(id).settings)
        validation.check(caller, kind, merged(kind, current, changes))
    elif any(certificates.references(changes)):
        caller.store.read(lambda: find(caller, kind, id, parent_id))
    sealed = certificates.read(caller, changes)

    def transaction(caller: Caller) -> T:
        change = Change(caller, tree := find(caller, kind, id, parent_id))
        if kind is BALANCER:
            own, of_port = _split(changes, "vip_qos_policy_id", "vip_sg_ids")
            tree.row.settings = kind.merge(tree.row.settings, own)
            addresses.update_vip_port(caller, tree.row, of_port)
        else:
            change.update(tree.parts[id], changes)
        change.commit(sealed)
        return format(tree, tree.node(id))

    return caller.atomic(transaction)


def delete(caller: Caller, kind: Kind, id: str, parent_id: str = "", *, cascade: bool = False) -> None:
    """Delete a resource with its children. A load balancer that has any needs `cascade`."""

    def transaction(caller: Caller) -> None:
        tree = find(caller, kind, id, parent_id)
        if kind is not BALANCER:
            change = Change(caller, tree)
            change.remove(tree.parts[id])
            change.commit()
            return
        if tree.parts and not cascade:
            raise BadRequest(f"Load balancer {id} has listeners or pools. Delete them first, or use cascade.")
        addresses.close_firewalls(tree.row, tree.parts.values())
        for port in balancer_ports.of(id):
            balancer_ports.release(port)
        certificates.delete(id)
        Part.delete().where(Part.balancer_id == id).execute()
        tree.row.delete_instance()
        notify_hosts("balancer", tree.row.host)

    kind.authorize(caller, "DELETE", "/<id>").atomic(transaction)


def purge(caller: Caller, id: str) -> None:
    delete(caller, BALANCER, id, cascade=True)


def replace_members(caller: Caller, pool_id: str, members: Any, *, additive_only: bool = False) -> None:
    """Make these the members of a pool. A member whose address and port are among them keeps its ID."""
    caller = MEMBER.authorize(caller, "PUT")
    given = [own_values(MEMBER, one) for one in objects("members", members)]
    wanted = {endpoint(MEMBER.parse(one)): one for one in given}
    if len(wanted) < len(given):
        raise BadRequest("members: two members have the same address and port.")

    def transaction(caller: Caller) -> None:
        change = Change(caller, tree := find(caller, POOL, pool_id))
        pool = tree.parts[pool_id]
        current = {endpoint(one.settings): one for one in tree.children(pool, MEMBER)}
        for key in () if additive_only else current.keys() - wanted.keys():
            change.remove(current[key])
        for key, values in wanted.items():
            if key in current:  # Kubernetes omits a monitor_port that no longer applies.
                changes = (
                    dict.fromkeys(("admin_state_up", "weight", "backup", "monitor_address", "monitor_port")) | values
                )
                change.update(current[key], {name: one for name, one in changes.items() if name not in MEMBER.fixed})
            else:
                change.add(MEMBER, pool, values)
        change.commit()

    caller.atomic(transaction)


def failover(caller: Caller, id: str) -> None:
    """Move a load balancer to another host. If there is none, its host applies the configuration again."""

    def transaction(caller: Caller) -> None:
        row, hosts = find(caller, BALANCER, id).row, placement.alive(caller)
        begin_revision(row)
        try:
            placement.place(row, hosts - {row.host})
        except placement.NoHost:
            placement.place(row, hosts)

    BALANCER.authorize(caller, "PUT", "/<id>/failover", "admin").atomic(transaction)


def insert(caller: Caller, values: Values) -> Change:
    """Create a load balancer inside `Caller.atomic`, and return the change, which the caller must commit."""
    own, of_port = _split(values, *settings.VipPort.__struct_fields__)
    project_id = access.owner(caller, of_port.get("project_id"), of_port.get("tenant_id"))
    row = BalancerRow.create(project_id=project_id, settings=BALANCER.parse(own_values(BALANCER, own)))
    quotas.check(project_id, [BALANCER])
    profiles.check_selected(row.settings)
    addresses.allocate_vips(caller, row, of_port.get("vip_port_id"))
    addresses.update_vip_port(caller, row, {key: value for key, value in of_port.items() if value})
    change = Change(caller, Tree(row))
    change.add_nested(BALANCER, row, values)
    return change


def _split(values: Values, *names: str) -> tuple[Values, Values]:
    """Return the values without these attributes of the VIP port, and the validated ones among those attributes."""
    given = {name: values[name] for name in names if name in values}
    checked = settings.parse(settings.VipPort, BALANCER.title, given)
    return {key: one for key, one in values.items() if key not in given}, {name: checked[name] for name in given}


def _pop_parents(caller: Caller, kind: Kind, parent: Kind, values: Values, parent_id: str) -> tuple[Tree, str, str]:
    """Return a new part's tree, its parent's ID and, for a pool, its listener's ID. Remove both IDs from `values`."""
    parent_id = parent_id or str(values.pop(f"{parent.name}_id", None) or "")
    listener_id = str(values.pop("listener_id", None) or "") if kind is POOL else ""
    if not (parent_id or listener_id):
        raise BadRequest(f"Invalid {kind.title}: specify {parent.name}_id{' or listener_id' if kind is POOL else ''}.")
    tree = find(caller, LISTENER, listener_id, parent_id) if listener_id else find(caller, parent, parent_id)
    return tree, parent_id or tree.row.id, listener_id


def _insert_part(caller: Caller, kind: Kind, parent: Kind, values: Values, parent_id: str) -> tuple[Change, Part]:
    tree, parent_id, listener_id = _pop_parents(caller, kind, parent, values, parent_id)
    change = Change(caller, tree)
    part = change.add(kind, tree.node(parent_id), values)
    if listener_id:
        if other := tree.parts[listener_id].settings["default_pool_id"]:
            raise Conflict(f"Listener {listener_id} already has the default pool {other}.")
        change.update(tree.parts[listener_id], {"default_pool_id": part.id})
    return change, part


def _balancers_by_id(kind: Kind, owner: str, balancer_id: str, window: Window | None) -> dict[str, str]:
    """Map the ID of each resource, the oldest first, to its load balancer. An empty argument selects all."""
    table: Any = BalancerRow if kind is BALANCER else BalancerPartRow
    column = table.id if kind is BALANCER else table.balancer_id
    wanted = {"project_id": owner, column.name: balancer_id, "kind": "" if kind is BALANCER else kind.name}
    conditions = all_of(getattr(table, name) == value for name, value in wanted.items() if value)
    selected = table.select(table.id, column.alias("balancer")).where(conditions).tuples()
    order = Order([(table.created_at, "asc"), (column, "asc")], table.id)
    if window is None:
        return dict(order.after(selected, None))
    rows, _ = (order.reversed() if window.is_reversed else order).page(selected, window.marker, window.size)
    rows = [*(selected.where(table.id == window.marker) if window.marker else ()), *rows]
    return dict(reversed(rows) if window.is_reversed else rows)


def _format_some(
    wanted: list[tuple[str, list[str]]], format: Format[T], max_parts: float
) -> tuple[dict[str, T], list[tuple[str, list[str]]]]:
    """Format resources, which are grouped by load balancer, until `max_parts` were read. Also return the rest."""
    found: dict[str, T] = {}
    for position, (balancer_id, ids) in enumerate(wanted):
        if max_parts <= 0:
            return found, wanted[position:]
        if row := BalancerRow.one("id", balancer_id):
            tree = Tree(row)
            found |= {id: format(tree, tree.node(id)) for id in ids if id == row.id or id in tree.parts}
            max_parts -= 1 + len(tree.parts)
    return found, []
