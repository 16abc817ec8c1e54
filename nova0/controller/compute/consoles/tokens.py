"""Tokens of consoles in the store, which keeps only their hashes. Inside a store closure."""

from __future__ import annotations

import hashlib
import uuid

from oslo_config import cfg
from peewee import CharField, FloatField, TextField

from nova0.config import CONF, declare
from nova0.controller.db.base_table import Table, now
from nova0.controller.db.compute_tables import InstanceRow
from nova0.controller.errors import ApiError, Forbidden
from nova0.objects.states import ConsoleKind

PER_SERVER_MOST = 128  # beyond it the oldest ends

declare(
    [
        cfg.IntOpt(
            "token_ttl",
            default=600,
            min=1,
            deprecated_opts=[cfg.DeprecatedOpt("console_token_ttl", group="DEFAULT")],
            help="Lifetime of a console token, in seconds.",
        ),
        cfg.BoolOpt("enforce_session_timeout", default=False, help="Close a console when its token expires."),
        cfg.BoolOpt(
            "one_use",
            default=False,
            help="Limit each console token to one connection. If false, a token can be reused from the address that "
            "first used it.",
        ),
    ],
    group="consoleauth",
)


class ConsoleTokenRow(Table):
    """`client`: the address that used it first; "" before."""

    digest = CharField(primary_key=True)
    server_id = CharField(index=True)
    kind = CharField()
    client = CharField(default="")
    expires_at = FloatField(index=True)
    access = TextField(null=True)  # It says who requested the token: see `Access` in api/sessions.py.

    class Meta:
        table_name = "console_token"


def add(server_id: str, kind: ConsoleKind, access: str) -> str:
    """A new token. Those that have expired are removed on the way."""
    ConsoleTokenRow.delete().where(ConsoleTokenRow.expires_at <= now()).execute()
    for row in ConsoleTokenRow.where("server_id = ? ORDER BY expires_at DESC", server_id)[PER_SERVER_MOST - 1 :]:
        row.delete_instance()
    token, expires_at = str(uuid.uuid4()), now() + CONF.consoleauth.token_ttl
    ConsoleTokenRow.create(
        digest=_digest(token), server_id=server_id, kind=str(kind), expires_at=expires_at, access=access
    )
    return token


def find(token: str) -> tuple[ConsoleTokenRow, InstanceRow] | None:
    """With its server, while both live."""
    row = ConsoleTokenRow.one("digest", _digest(token))
    server = InstanceRow.one("uuid", row.server_id) if row is not None and row.expires_at > now() else None
    return (row, server) if row is not None and server is not None and server.deleted_at is None else None


def check(token: str, client: str) -> tuple[ConsoleTokenRow, InstanceRow]:
    """As `find`, for a connection from that address. Changes nothing. ApiError 401, 403."""
    found = find(token)
    if found is None:
        raise ApiError(401, "The console token is invalid, expired or already used. Request a new console URL.")
    if found[0].client not in ("", client):
        raise Forbidden("The console token is in use by another client. Request a new console URL.")
    return found


def use(token: str, client: str) -> tuple[ConsoleTokenRow, InstanceRow]:
    """As `check`; from now on it is that client's, or used up."""
    row, server = check(token, client)
    if CONF.consoleauth.one_use:
        row.delete_instance()
    else:
        ConsoleTokenRow.change({"digest": row.digest}, client=client)
    return row, server


def remove_all(server_id: str) -> None:
    ConsoleTokenRow.delete().where(ConsoleTokenRow.server_id == server_id).execute()


def _digest(token: str) -> str:
    return hashlib.sha256(token.encode(errors="replace")).hexdigest()
