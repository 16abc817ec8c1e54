"""Adds, changes and removes the cells of this cloud."""

from __future__ import annotations

import base64
import logging
import re
import secrets
import ssl
from contextlib import suppress
from functools import partial
from typing import Any
from urllib.parse import urlsplit

import msgspec

from nova0.config import CONF
from nova0.controller.caller import Caller, service_call, transactional
from nova0.controller.cells import paths, topology
from nova0.controller.cells.parent import client, mirror, monitor
from nova0.controller.cells.parent.client import UPLINK, CellRefusal, CellUnreachable, Link
from nova0.controller.cells.tables import CellCopyRow, CellRow
from nova0.controller.conductor import signals
from nova0.controller.db.compute_tables import InstanceRow
from nova0.controller.db.sql.connection import DATABASE
from nova0.controller.db.store import Topic, notify
from nova0.controller.errors import ApiError, BadRequest, Conflict, NotFound
from nova0.controller.hosts import zones
from nova0.controller.identity.credentials import Vault
from nova0.objects.cell import MAX_SITES, CellState, Invitation, LinkRequest

LOG = logging.getLogger(__name__)
INVITATION_PREFIX = "nova0-cell-"
BATCH = 100
_URL = re.compile(r"https://(\[[0-9A-Fa-f:.]{2,45}\]|[A-Za-z0-9._-]{1,253})(:[0-9]{1,5})?/?")
_SERVERS = "SELECT cell, count(*) FROM instance WHERE cell IS NOT NULL AND deleted_at IS NULL GROUP BY cell"


@service_call("compute GET /cells", needs="reader", resource="cell")
def listed(caller: Caller) -> tuple[list[CellRow], dict[str, int]]:
    """Return the cells, and for an administrator the number of servers in each."""
    is_admin = caller.context.is_admin
    return caller.store.read(lambda: (CellRow.all(), dict(DATABASE.rows(_SERVERS)) if is_admin else {}))


@service_call("compute POST /cells", needs="admin", resource="cell")
def add(caller: Caller, name: str, token: str, url: str | None = None, weight_offset: float | None = None) -> CellRow:
    """Link a cell. For an existing cell, this replaces the address and the credential."""
    invitation, secret = _parse(token), secrets.token_hex(32)
    address: dict[str, Any] = {
        "url": _checked_url("url", url or invitation.url),
        "tls_name": urlsplit(_checked_url("token", invitation.url)).hostname,
        "certificates": invitation.certificates,
        "uses_system_trust": invitation.uses_system_trust,
    }

    def prepare() -> LinkRequest:
        if name in (paths.LOCAL, zones.INTERNAL, caller.services.region) or zones.exists(name):
            raise Conflict(f"The name {name} is reserved, or names an availability zone or a region. Choose another.")
        topology.ensure_id()
        others = [site.id for site in topology.sites_below() if paths.first(site.path) != name]
        if len(others) >= MAX_SITES - 1:
            raise Conflict(f"A cloud can have at most {MAX_SITES - 1} sites below it.")
        known = CellRow.one("name", name)
        return LinkRequest(
            invitation=invitation.secret,
            secret=secret,
            name=name,
            ancestors=topology.lineage(),
            descendants=others,
            expected_id=known.cloud_id if known else None,
        )

    request, link = caller.store.write(prepare), Link(CellRow(name=name, **address), secret)
    try:
        state = link.call("POST", f"{UPLINK}/link", request, CellState, timeout_s=3 * CONF.cells.timeout_s)
    except CellUnreachable as error:
        raise ApiError(502, f"Cannot link {address['url']}: {error.reason}.") from None
    except CellRefusal as error:
        raise Conflict(error.message) from None
    columns = address | {"sealed_secret": Vault(caller.services.state_dir).sealed(secret)}
    columns |= {"reported_sites": msgspec.to_builtins(state.sites)}
    columns |= {} if weight_offset is None else {"weight_offset": weight_offset}

    def save() -> CellRow:
        id, known = state.sites[0].id, CellRow.one("name", name)
        if problem := topology.problem_with(state.sites, topology.lineage()):
            raise Conflict(f"Cell {name} cannot be linked: {problem}.")
        if known != CellRow.one("cloud_id", id):
            raise Conflict(f"The name {name} or that cloud is already used by another link. See `nova0 cell list`.")
        if known:
            CellRow.change({"name": name}, **columns)
            CellCopyRow.change({"cell": name}, version="")
        else:
            CellRow.create(name=name, cloud_id=id, **columns)
        notify(Topic.CELLS)
        return CellRow.known("name", name)

    cell = caller.store.write(save)
    LOG.info("user %s linked the cell %s at %s", caller.context.user_id, name, cell.url)
    return cell


@service_call("compute PATCH /cells/{id}", needs="admin", resource="cell")
@transactional
def update(caller: Caller, name: str, *, enabled: bool | None = None, weight_offset: float | None = None) -> CellRow:
    """Change how a cell is scheduled. A disabled cell gets no new servers, but its servers can still be managed."""
    cell = _get(name)
    CellRow.change(
        {"name": name},
        is_enabled=cell.is_enabled if enabled is None else enabled,
        weight_offset=cell.weight_offset if weight_offset is None else weight_offset,
    )
    return _get(name)


@service_call("compute DELETE /cells/{id}", needs="admin", resource="cell")
def remove(caller: Caller, name: str, *, force: bool = False) -> None:
    """Unlink a cell. With `force`, its servers disappear from this cloud and keep running at their site.

    A server that has failed to move to the cell stays shelved, because this cloud has its only disk.
    """

    def unlink() -> tuple[CellRow, list[str]]:
        cell = _get(name)
        ids = [row.uuid for row in InstanceRow.where("cell = ? AND deleted_at IS NULL", name, names=("uuid",))]
        if ids and not force:
            raise Conflict(
                f"Cell {name} has {len(ids)} servers. Delete or move them, or force the removal to leave them running "
                "at their site."
            )
        CellCopyRow.delete().where(CellCopyRow.cell == name).execute()
        cell.delete_instance()
        signals.send(monitor.signal_of(name))
        notify(Topic.CELLS)
        return cell, ids

    cell, ids = caller.store.write(unlink)
    for start in range(0, len(ids), BATCH):
        caller.store.write(partial(_forget, name, ids[start : start + BATCH]))
    LOG.info("user %s removed the cell %s, which had %d servers", caller.context.user_id, name, len(ids))
    with suppress(ApiError):  # The credential is gone here, so the cell's record of it is harmless.
        link = Link.of(cell, caller.services.state_dir)
        link.request("DELETE", f"{UPLINK}/link", timeout_s=CONF.cells.timeout_s)


def _forget(name: str, ids: list[str]) -> None:
    for id in ids:
        row = InstanceRow.known("uuid", id)
        if row.cell == name and row.deleted_at is None:
            mirror.forget(row)


def _get(name: str) -> CellRow:
    if (cell := CellRow.one("name", name)) is None:
        raise NotFound.of("Cell", name)
    return cell


def _parse(token: str) -> Invitation:
    """Decode a token, which a terminal or an email may have wrapped. Raise BadRequest if it is invalid."""
    try:
        data = base64.urlsafe_b64decode("".join(token.split()).removeprefix(INVITATION_PREFIX) + "==")
        invitation = msgspec.json.decode(data, type=Invitation)
        client.tls_context(invitation.certificates, invitation.uses_system_trust)
    except (ValueError, TypeError, ssl.SSLError, RecursionError):
        raise BadRequest("token: this is not a complete token from `nova0 cell token`.") from None
    return invitation


def _checked_url(field: str, url: str) -> str:
    found = _URL.fullmatch(url)
    try:
        if found and urlsplit(url).port != 0:
            return url.rstrip("/")
    except ValueError:
        pass
    raise BadRequest(f"{field}: the address of a cell must have the form https://HOST:PORT.")
