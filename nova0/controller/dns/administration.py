"""Manages the TLDs that restrict the names of new zones, and the TSIG keys that permit zone transfers."""

from __future__ import annotations

import base64
from typing import Any, TypeVar

from nova0.controller.caller import Caller, service_call, transactional
from nova0.controller.db.base_table import now
from nova0.controller.dns import serving, syntax, zones
from nova0.controller.dns.tables import POOL_ID, TldRow, TsigKeyRow, ZoneRow
from nova0.controller.errors import ApiError, Conflict
from nova0.controller.identity.credentials import Vault

Row = TypeVar("Row", TldRow, TsigKeyRow)
ALGORITHMS = tuple(f"hmac-{one}" for one in ("md5", "sha1", "sha224", "sha256", "sha384", "sha512"))
MAX_ROWS = 1000  # The limit applies separately to TLDs and to keys.


@service_call("dns POST /tlds", needs="admin", resource="tld")
@transactional
def save_tld(caller: Caller, id: str | None, columns: dict[str, Any]) -> TldRow:
    return _save(TldRow, id, columns | ({"spelling": columns["name"]} if "name" in columns else {}))


@service_call("dns DELETE /tlds/{id}", needs="admin", resource="tld")
@transactional
def delete_tld(caller: Caller, id: str) -> None:
    find(TldRow, id).delete_instance()


@service_call("dns POST /tsigkeys", needs="admin", resource="tsigkey")
def save_key(caller: Caller, id: str | None, columns: dict[str, Any]) -> TsigKeyRow:
    columns = dict(columns)
    if "name" in columns:
        columns["name"], columns["spelling"] = columns["name"].removesuffix("."), columns["name"]
    if "secret" in columns:
        try:
            secret = base64.b64encode(base64.b64decode(columns["secret"], validate=True)).decode()
        except ValueError:
            raise syntax.invalid("The secret must be in base64") from None
        columns["secret"] = Vault(caller.services.state_dir).sealed(secret)

    def closure() -> TsigKeyRow:
        row = _save(TsigKeyRow, id, columns)
        if not (row.resource_id == POOL_ID if row.scope == "POOL" else ZoneRow.one("id", row.resource_id)):
            raise syntax.invalid(f"resource_id must be a zone's ID for the scope ZONE, and {POOL_ID} for POOL")
        serving.changed()
        return row

    return caller.store.write(closure)


@service_call("dns DELETE /tsigkeys/{id}", needs="admin", resource="tsigkey")
@transactional
def delete_key(caller: Caller, id: str) -> None:
    find(TsigKeyRow, id).delete_instance()
    serving.changed()


def find(table: type[Row], id: str) -> Row:
    if (row := table.one("id", id)) is None:
        raise zones.not_found(table.__name__.removesuffix("Row"))
    return row


def _save(table: type[Row], id: str | None, columns: dict[str, Any]) -> Row:
    old = find(table, id) if id else None
    name = syntax.name(f"{columns.get('name', old and old.name)}.")[:-1]
    if table.where("name = ? AND id != ?", name, id or ""):
        raise Conflict(f"{name} already exists.", f"duplicate_{table.__name__.removesuffix('Row').lower()}")
    if old:
        table.change({"id": id}, **columns | {"name": name, "updated_at": now()})
        return table.known("id", id)
    if table.select().count() >= MAX_ROWS:
        raise ApiError(413, f"A cloud can have at most {MAX_ROWS} TLDs and {MAX_ROWS} TSIG keys.", kind="over_quota")
    return table.create(**columns | {"name": name})
