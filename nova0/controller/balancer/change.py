"""Edits a load balancer, and checks the result as a whole. Use this module inside a write transaction."""

from __future__ import annotations

from collections import Counter
from typing import Any

from nova0.controller.balancer import addresses, certificates, consistency, placement, quotas
from nova0.controller.balancer.kinds import BALANCER, KINDS, LISTENER, MEMBER, MONITOR, POLICY, POOL, RULE, Kind
from nova0.controller.balancer.settings import KEYED_RULES, REDIRECTS, Values
from nova0.controller.balancer.tree import Node, Part, Tree, begin_revision
from nova0.controller.caller import Caller
from nova0.controller.db.base_table import now
from nova0.controller.errors import BadRequest, Conflict, Forbidden
from nova0.objects.network.balancers import MAX_PARTS

MAX_POLICIES = 100
# A request that creates a resource can contain its children, and the pool that it uses.
NESTED = {
    BALANCER: {"pools": POOL, "listeners": LISTENER},
    LISTENER: {"l7policies": POLICY},
    POOL: {"members": MEMBER, "healthmonitor": MONITOR},
    POLICY: {"rules": RULE},
}
NESTED_POOL = {LISTENER: "default_pool", POLICY: "redirect_pool"}


def objects(name: str, given: Any) -> list[Values]:
    """Return the JSON objects in a list, or raise BadRequest."""
    if not isinstance(given, list) or not all(isinstance(one, dict) for one in given):
        raise BadRequest(f"{name} has the wrong type: a resource must be an object, and several must be in a list.")
    if len(given) > MAX_PARTS:
        raise BadRequest(f"{name} must have at most {MAX_PARTS} entries.")
    return given


def own_values(kind: Kind, values: Values) -> Values:
    """Return the values without the nested resources, and without the project, which parts inherit."""
    others = (*NESTED.get(kind, ()), NESTED_POOL.get(kind), "project_id", "tenant_id")
    return {key: value for key, value in values.items() if key not in others}


class Change:
    """One new revision of a load balancer. `commit` must be the last call."""

    def __init__(self, caller: Caller, tree: Tree) -> None:
        self.caller, self.tree = caller, tree
        self._added: Counter[Kind] = Counter()
        self._removed: list[Part] = []
        begin_revision(tree.row)

    def add(self, kind: Kind, parent: Node, values: Values) -> Part:
        """Create a part, with the resources that are nested in its values."""
        row, own = self.tree.row, own_values(kind, values)
        if (key := NESTED_POOL.get(kind)) and values.get(key):
            if own.get(f"{key}_id"):
                raise BadRequest(f"Specify either {key} or {key}_id.")
            own[f"{key}_id"] = self._nested_pool(objects(key, [values[key]])[0]).id
        if len(self.tree.parts) >= MAX_PARTS:
            raise Forbidden(
                f"The limit for one load balancer is {MAX_PARTS} listeners, pools, members and other parts."
            )
        moment = now()
        part = Part.create(
            kind=kind.name,
            balancer_id=row.id,
            parent_id=parent.id,
            project_id=row.project_id,
            settings=kind.parse(own),
            revision=row.revision,
            created_at=moment,
            updated_at=moment,
        )
        self.tree.link(part)
        self._added[kind] += 1
        self._renumber(part)
        self.add_nested(kind, part, values)
        return part

    def add_nested(self, kind: Kind, parent: Node, values: Values) -> None:
        for key, child in NESTED.get(kind, {}).items():
            if given := values.get(key):
                for one in objects(key, [given] if child is MONITOR else given):
                    self.add(child, parent, one)

    def update(self, part: Part, changes: Values) -> None:
        kind = KINDS[part.kind]
        self._store(part, merged(kind, part.settings, changes))
        self._renumber(part)

    def remove(self, part: Part) -> None:
        """Delete a part with everything below it."""
        for listener in self.tree.all(LISTENER) if part.kind == POOL.name else ():
            if listener.settings["default_pool_id"] == part.id:
                self.update(listener, {"default_pool_id": None})
            if part.id in self.tree.pool_ids(listener):
                raise Conflict(
                    f"Pool {part.id} is in use by an L7 policy of listener {listener.id}. Delete that first."
                )
        self._delete(part)
        self._renumber(part)

    def commit(self, sealed: certificates.Sealed | None = None) -> None:
        """Check the result, adjust the ports and certificates, and notify the host. `sealed` has new certificates."""
        tree, row = self.tree, self.tree.row
        quotas.check(row.project_id, self._added - Counter(KINDS[one.kind] for one in self._removed))
        consistency.check(tree)
        certificates.keep(tree, sealed or {})
        addresses.close_firewalls(row, self._removed)
        has_new_port = addresses.connect_members(self.caller, tree)
        row.updated_at = now()
        if has_new_port or not row.host:
            placement.place(row, placement.alive(self.caller) | {row.host})  # Only `repairs` gives up a host.
        else:
            placement.save_and_notify(row)

    def _nested_pool(self, values: Values) -> Part:
        if values.keys() != {"name"}:
            return self.add(POOL, self.tree.row, values)
        found = [one for one in self.tree.all(POOL) if one.settings["name"] == values["name"]]
        if len(found) != 1:
            raise BadRequest(f"{len(found)} pools have the name {values['name']!r:.60}. Define exactly one in `pools`.")
        return found[0]

    def _store(self, part: Part, settings: Values) -> None:
        if settings != part.settings:
            part.settings, part.revision, part.updated_at = settings, self.tree.row.revision, now()
            Part.change({"id": part.id}, settings=settings, revision=part.revision, updated_at=part.updated_at)

    def _delete(self, part: Part) -> None:
        for child in self.tree.children(part):
            self._delete(child)
        self.tree.unlink(part)
        self._removed.append(part)
        part.delete_instance()

    def _renumber(self, part: Part) -> None:
        """If the part is an L7 policy, number the policies of its listener from 1, with this one at its position."""
        if part.kind != POLICY.name:
            return
        policies = [one for one in self.tree.children(self.tree.node(part.parent_id), POLICY) if one is not part]
        if part.id in self.tree.parts:
            policies.insert(part.settings["position"] - 1, part)
        if len(policies) > MAX_POLICIES:
            raise Forbidden(f"The limit for one listener is {MAX_POLICIES} L7 policies.")
        for position, one in enumerate(policies, 1):
            if one.settings["position"] != position:
                one.settings["position"] = position
                Part.change({"id": one.id}, settings=one.settings)


def merged(kind: Kind, current: Values, changes: Values) -> Values:
    """Return the settings of a part after an update, or raise BadRequest."""
    return kind.merge(current, _with_consequences(kind, current, changes))


def _with_consequences(kind: Kind, current: Values, changes: Values) -> Values:
    """Extend an update so that it clears the attributes that no longer apply."""
    if kind is POLICY:
        implied = next((action for action, target in REDIRECTS.items() if changes.get(target)), current["action"])
        if (action := changes.get("action") or implied) != current["action"]:
            return dict.fromkeys([*REDIRECTS.values(), "redirect_http_code"]) | changes | {"action": action}
    elif kind is RULE and changes.get("type", current["type"]) not in (*KEYED_RULES, current["type"]):
        return {"key": None} | changes
    elif kind is LISTENER and changes.get("hsts_max_age", 0) is None:
        return {"hsts_include_subdomains": None, "hsts_preload": None} | changes
    elif kind is POOL and isinstance(given := changes.get("session_persistence"), dict):
        kept = {"type": (current["session_persistence"] or {}).get("type")}
        return changes | {"session_persistence": kept | given if given else None}
    return changes
