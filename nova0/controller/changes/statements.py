"""Changes as the statements that write show them, so that no code that writes has to tell.

A statement that writes a table named here gets a RETURNING clause, which says of each row whose it is.
"""

from __future__ import annotations

import re
from collections.abc import Callable
from dataclasses import dataclass
from functools import lru_cache
from typing import Any

from nova0.controller.changes.batch import ADMINS, EVERYONE, change
from nova0.controller.db.sql.connection import Result
from nova0.controller.db.store import Topic, notify

_WRITE = re.compile(r'\s*(INSERT|UPDATE|DELETE)(?: OR [A-Za-z0-9_]+)?(?: INTO| FROM)?\s+"?([A-Za-z0-9_]+)')
_ASSIGNED = re.compile(r'(?:SET|,)\s+"?([A-Za-z0-9_]+)"? = ')


@dataclass(frozen=True)
class Shown:
    """Where a table's rows show. `audience` and `id` are SQL about one row; a row whose audience is NULL shows
    nowhere."""

    kind: str
    audience: str
    id: str = "NULL"
    unseen: tuple[str, ...] = ()  # an update of only these columns is no change
    hiding: tuple[str, ...] = ()  # an update of one of these may hide the row from who saw it: everyone is told
    aged: bool = False  # its rows are deleted only when they are old, which is no change


_ALL, _ADMINS = f"'{EVERYONE}'", f"'{ADMINS}'"


def _of_server(uuid: str, *, aged: bool = False) -> Shown:
    found = f"FROM instance AS server WHERE server.uuid = {uuid}"
    return Shown("servers", f"(SELECT server.project_id {found})", f"(SELECT server.uuid {found})", aged=aged)


def _unless(is_public: str, owner: str = "project_id") -> str:
    return f"CASE WHEN {is_public} THEN {_ALL} ELSE {owner} END"


def _is_lent(network_id: str) -> str:
    return f"EXISTS (SELECT 1 FROM rbac_policy WHERE rbac_policy.object_id = {network_id})"  # noqa: S608 - our own


_OWN = Shown("networks", "project_id")
_HAS_MEMBERS = "EXISTS (SELECT 1 FROM image_member WHERE image_member.image_id = image.id)"
_OF_EVENT = "(SELECT instance_uuid FROM instance_action WHERE instance_action.id = instance_action_event.action_id)"
TABLES: dict[str, tuple[Shown, ...]] = {
    "instance": (Shown("servers", "project_id", "uuid", unseen=("bandwidth",), aged=True),),
    "instance_action": (_of_server("instance_action.instance_uuid", aged=True),),
    "instance_action_event": (_of_server(_OF_EVENT, aged=True),),
    "instance_fault": (_of_server("instance_fault.instance_uuid", aged=True),),
    "image": (
        Shown(
            "images",
            _unless(f"visibility IN ('public', 'community') OR {_HAS_MEMBERS}", f"coalesce(owner, {_ADMINS})"),
            hiding=("visibility",),
            aged=True,
        ),
    ),
    "image_member": (
        Shown("images", "member_id"),
        Shown("images", "(SELECT owner FROM image WHERE image.id = image_member.image_id)"),
    ),
    "network": (Shown("networks", _unless(_is_lent("network.id")), unseen=("revision", "updated_at")),),
    "subnet": (Shown("networks", _unless(_is_lent("subnet.network_id"))),),
    "rbac_policy": (_OWN, Shown("networks", "target_tenant")),  # whose "*" is EVERYONE
    "port": (_OWN, _of_server("port.device_id")),
    "floating_ip": (
        _OWN,
        # The server that has just lost one is not known any more: then it is all of the project.
        Shown(
            "servers",
            "project_id",
            "(SELECT uuid FROM instance JOIN port ON port.device_id = uuid WHERE port.id = floating_ip.port_id)",
        ),
    ),
    **dict.fromkeys(("router", "port_forwarding", "security_group", "security_group_rule"), (_OWN,)),
    "volume": (Shown("volumes", "project_id", "id", unseen=("generation",)),),
    "volume_snapshot": (Shown("volumes", "project_id", "volume_id"),),
    "volume_backup": (Shown("volumes", "project_id", "volume_id"),),
    "keypair": (Shown("keypairs", "user_id"),),
    "flavor": (Shown("flavors", _ALL),),
    "quota": (Shown("quotas", _unless("project_id = 'default'")),),
    "user_quota": (Shown("quotas", "project_id"),),
    "unified_limit": (Shown("quotas", _unless("owner_type != 'project'", "owner_id")),),
    "user": (Shown("identity", _ADMINS, unseen=("failed_log_ins", "failed_at")),),
    **dict.fromkeys(
        ("project", "domain", "user_group", "group_membership", "role", "role_assignment"),
        (Shown("identity", _ADMINS),),
    ),
    # What is news in its `state` is told by who takes its report.
    "host": (Shown("hosts", _ADMINS, unseen=("state", "updated_at", "self_fence", "lease_renewed_at")),),
    "migration": (Shown("hosts", _ADMINS, aged=True),),
    "aggregate": (Shown("hosts", _ADMINS),),
}


def watch(send: Callable[[str, Any], Result], sql: str, values: Any) -> Result:
    """For `Store.watch`: send a statement, and have what it changes published on `Topic.CHANGES` after the commit."""
    kinds, clause = _asked(sql)
    if not kinds:
        return send(sql, values)
    result, ours = send(sql + clause, values), 2 * len(kinds)
    rows = result.fetchall()
    for found in {tuple(row[-ours:]) for row in rows}:
        for kind, audience, id in zip(kinds, found[::2], found[1::2], strict=True):
            if audience is not None:
                notify(Topic.CHANGES, change(kind, audience, id or ""))
    described = result.description[:-ours]
    return Result([row[:-ours] for row in rows] if described else [], described or None, len(rows), result.lastrowid)


@lru_cache(1024)
def _asked(sql: str) -> tuple[list[str], str]:
    """The kinds that a statement changes, and what to append so that it gives audience and id for each."""
    write = _WRITE.match(sql)
    if write is None:
        return [], ""
    assigned = set(_ASSIGNED.findall(sql)) if write[1] == "UPDATE" else set()
    kinds, columns = [], []
    for shown in TABLES.get(write[2], ()):
        if not (shown.aged and write[1] == "DELETE") and not (assigned and assigned.issubset(shown.unseen)):
            kinds.append(shown.kind)
            columns += [_ALL if assigned.intersection(shown.hiding) else shown.audience, shown.id]
    return kinds, (", " if " RETURNING " in sql else " RETURNING ") + ", ".join(columns)
