"""Creates, changes and deletes zones. The functions without a decorator run inside a transaction."""

from __future__ import annotations

from typing import Any

from nova0.config import CONF
from nova0.controller.caller import Caller, service_call, transactional
from nova0.controller.dns import automatic, contents, quotas, serving, syntax
from nova0.controller.dns.syntax import is_within
from nova0.controller.dns.tables import TldRow, ZoneRow, ZoneShareRow
from nova0.controller.errors import BadRequest, Conflict, Forbidden, NotFound


def not_found(kind: str) -> NotFound:
    """Return Designate's error for a kind such as "RecordSet" or "Zone Import"."""
    return NotFound(f"Could not find {kind.replace(' ', '')}", f"{kind.lower().replace(' ', '_')}_not_found")


def visibility(caller: Caller) -> tuple[str, list[str]]:
    """Return the SQL condition, with its values, for the zones that the caller owns or that are shared with it."""
    shared = "id IN (SELECT zone_id FROM dns_share WHERE target_project_id = ?)"
    return ("TRUE", []) if caller.context.is_admin else (f"(project_id = ? OR {shared})", [caller.project_id] * 2)


def listable(caller: Caller) -> tuple[str, list[str]]:
    """Return the same zones as `visibility`, with a condition that one index can page if no zone is shared."""
    if caller.context.is_admin or ZoneShareRow.where("target_project_id = ? LIMIT 1", caller.project_id):
        return visibility(caller)
    return "project_id = ?", [caller.project_id]


def visible(caller: Caller, id: str) -> ZoneRow:
    condition, values = visibility(caller)
    if not (rows := ZoneRow.where(f"id = ? AND {condition}", id, *values)):
        raise not_found("Zone")
    return rows[0]


def owned(caller: Caller, id: str) -> ZoneRow:
    zone = visible(caller, id)
    if not caller.context.can_see(zone.project_id):
        raise Forbidden(f"The zone {zone.name} is only shared with your project, so only its owner can do this.")
    return zone


@service_call("dns POST /zones", needs="member", resource="zone")
@transactional
def create(caller: Caller, name: str, email: str, **columns: Any) -> ZoneRow:
    return insert(caller, name, email, **columns)


@service_call("dns PATCH /zones/{id}", needs="member", resource="zone")
@transactional
def update(caller: Caller, id: str, name: str | None = None, **columns: Any) -> ZoneRow:
    zone = owned(caller, id)
    if name is not None and name.lower() != zone.name:
        raise syntax.invalid("The name of a zone cannot be changed")
    for key, value in columns.items():
        setattr(zone, key, value)
    contents.publish(zone)
    return zone


@service_call("dns DELETE /zones/{id}", needs="member", resource="zone")
@transactional
def delete(caller: Caller, id: str, *, with_shares: bool = False) -> ZoneRow:
    zone = owned(caller, id)
    if not with_shares and ZoneShareRow.where("zone_id = ? LIMIT 1", id):
        raise BadRequest(
            f"The zone {zone.name} is shared. Delete its shares first, or use --delete-shares.", "zone_is_shared"
        )
    automatic.before_zone_change(zone.name, zone.project_id)
    contents.remove_zone(zone)
    return zone


def purge(caller: Caller, id: str) -> None:
    delete(caller, id, with_shares=True)


def insert(caller: Caller, name: str, email: str, **columns: Any) -> ZoneRow:
    name, spelling = syntax.name(name), name
    syntax.mailbox(email)
    automatic.before_zone_change(name, caller.project_id)
    _check_name(caller, name)
    quotas.admit(caller.project_id, zones=(ZoneRow.select().where(ZoneRow.project_id == caller.project_id).count(), 1))
    serving.admit_zone()
    zone = ZoneRow.create(project_id=caller.project_id, name=name, spelling=spelling, email=email, **columns)
    contents.publish(zone)
    return zone


def _check_name(caller: Caller, name: str) -> None:
    above, tlds = syntax.suffixes(name)[1:], {f"{row.name}." for row in TldRow.where("TRUE")}
    if not above or name in tlds:
        raise BadRequest(f"{name} is a top-level domain. Use a name below it, such as lab.{name}", "invalid_zone_name")
    if tlds and tlds.isdisjoint(above):
        raise BadRequest(f"A zone must be below one of these: {' '.join(sorted(tlds))[:500]}", "invalid_zone_name")
    for reserved in (f"{CONF.dns_suffix}.", "local.", "localhost."):
        if is_within(name, reserved) or is_within(reserved, name):
            raise BadRequest(f"{name} overlaps the reserved domain {reserved}", "invalid_zone_name")
    is_admin = caller.context.is_admin or "admin" in caller.who.effective_roles
    if (is_within(name, "in-addr.arpa.") or is_within(name, "ip6.arpa.")) and not is_admin:
        raise Forbidden("Only an administrator can create a reverse zone. Set the PTR record of a floating IP instead.")
    if (name == "home.arpa." or "wpad" in name.split(".")) and not is_admin:
        raise Forbidden(
            f"Only an administrator can create the zone {name} Other projects or the LAN depend on home.arpa and on "
            "names with the label wpad. Choose a name such as lab.home.arpa."
        )
    for other in ZoneRow.where("TRUE", names=("name", "project_id")):
        if other.name == name:
            raise Conflict(f"The zone {name} already exists.", "duplicate_zone")
        if other.project_id != caller.project_id and (is_within(name, other.name) or is_within(other.name, name)):
            which = f"the zone {other.name} of project {other.project_id}" if is_admin else "another project's zone"
            raise Forbidden(f"{name} would be a parent or a child of {which}.")
