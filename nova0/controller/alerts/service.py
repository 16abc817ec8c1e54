"""Adds, mutes, tests and removes the destinations of alerts."""

from __future__ import annotations

import itertools
from collections.abc import Iterator

import msgspec

from nova0.alerting import transport
from nova0.alerting.message import Message
from nova0.alerting.outbox import Delivery
from nova0.alerting.tracker import Record
from nova0.controller.alerts.tables import DestinationRow
from nova0.controller.caller import Caller, service_call, transactional
from nova0.controller.db.base_table import now
from nova0.controller.db.operation_tables import FactRow
from nova0.controller.db.transfer.comparison import Comparison
from nova0.controller.errors import BadRequest, Conflict, NotFound
from nova0.controller.health.issues import RECORDS_FACT, Issue, records
from nova0.controller.identity.credentials import Vault
from nova0.controller.services import Services

DELIVERIES_FACT = "alert_deliveries"
MAX_DESTINATIONS = 20
FAILING_AFTER_S = 60.0
_PATH = "/alert-destinations"
_NO_REMINDERS = "reminders: a heartbeat gets no messages, and therefore no reminders."


@service_call(f"compute POST {_PATH}", needs="admin", resource="alert_destination")
def add(
    caller: Caller, url: str, name: str = "", heartbeat_s: int = 0, reminders: bool | None = None
) -> DestinationRow:
    """Check the URL and store it. The default name is derived from its scheme."""
    if heartbeat_s and reminders:
        raise BadRequest(_NO_REMINDERS)
    scheme = transport.scheme_of(url := url.strip())
    is_web, reminds = scheme in transport.WEB_SCHEMES, not heartbeat_s and reminders is not False
    try:
        url = transport.checked(url, is_heartbeat=bool(heartbeat_s))
    except ValueError as error:
        raise BadRequest(f"url: this URL cannot be used: {str(error).rstrip('.')}.") from None
    sealed = Vault(caller.services.state_dir).sealed(url)
    stem = "heartbeat" if heartbeat_s else "webhook" if is_web else "email" if scheme.startswith("mailto") else scheme

    def transaction() -> DestinationRow:
        taken = {row.name for row in listed()}
        if len(taken) >= MAX_DESTINATIONS:
            raise Conflict(
                f"A cloud can have {MAX_DESTINATIONS} alert destinations. Remove one with `nova0 alert rm NAME`."
            )
        if name in taken:
            raise Conflict(f"name: an alert destination named {name} already exists.")
        defaults = itertools.chain([stem], (f"{stem}-{number}" for number in itertools.count(2)))
        chosen = name or next(one for one in defaults if one not in taken)
        return DestinationRow.create(
            name=chosen, scheme=scheme, sealed_url=sealed, heartbeat_s=heartbeat_s, reminds=reminds
        )

    return caller.store.write(transaction)


@service_call(f"compute PATCH {_PATH}/{{id}}", needs="admin", resource="alert_destination")
@transactional
def change(caller: Caller, name: str, mute_s: int | None = None, reminders: bool | None = None) -> DestinationRow:
    """Hold back the messages for `mute_s`, where 0 ends the muting, or turn the daily reminder on or off."""
    if (row := find(name)).heartbeat_s and mute_s is not None:
        raise Conflict(
            f"{row.name} is a heartbeat, whose absence is an alarm. Pause it in the service that receives it."
        )
    if row.heartbeat_s and reminders:
        raise Conflict(_NO_REMINDERS)
    if mute_s is not None:
        DestinationRow.change({"id": row.id}, muted_until=now() + mute_s if mute_s else 0.0)
    if reminders is not None:
        DestinationRow.change({"id": row.id}, reminds=reminders)
    return find(row.id)


@service_call(f"compute DELETE {_PATH}/{{id}}", needs="admin", resource="alert_destination")
@transactional
def remove(caller: Caller, name: str) -> None:
    find(name).delete_instance()


@service_call(f"compute POST {_PATH}/{{id}}/test", needs="admin", resource="alert_destination")
def test(caller: Caller, name: str) -> str:
    """Send a test message or one heartbeat now, even if the destination is muted. Return why that failed, or ""."""
    row = caller.store.read(lambda: find(name))
    url = Vault(caller.services.state_dir).opened(row.sealed_url)
    sender = mesh.members()[0]["host"] if (mesh := caller.services.mesh) else "controller"
    error = transport.send(url, sender, None if row.heartbeat_s else Message()).error
    if not error and caller.store.read(deliveries).get(row.id, Delivery()).refused:
        caller.store.write(lambda: DestinationRow.change({"id": row.id}, tested_at=now()))
    return error


def listed() -> list[DestinationRow]:
    """Return all destinations. Call this inside a transaction, like `find` and `deliveries`."""
    return DestinationRow.where("TRUE ORDER BY created_at, name")


def find(name: str) -> DestinationRow:
    """Return the destination with this ID or name. The error does not repeat the name, which may be a URL."""
    if row := DestinationRow.one("id", name) or DestinationRow.one("name", name):
        return row
    raise NotFound("There is no alert destination with this name or ID. `nova0 alert list` shows them.")


def deliveries() -> dict[str, Delivery]:
    row = FactRow.one("name", DELIVERIES_FACT)
    return msgspec.convert(row.value, dict[str, Delivery]) if row else {}


def issues(services: Services) -> list[Issue]:
    """Return an issue for each destination that keeps failing."""

    def transaction() -> list[Issue]:
        states = deliveries() if (rows := listed()) else {}
        return [
            Issue(
                f"alert destination {row.name}",
                f"{'heartbeats' if row.heartbeat_s else 'alerts'} cannot be delivered: {state.problem}",
                f"fix the cause and run `nova0 alert test {row.name}`, or remove the destination",
                key=row.id,
                title=f"{'Heartbeats' if row.heartbeat_s else 'Alerts'} do not reach the destination {row.name}",
            )
            for row in rows
            if (state := states.get(row.id)) and state.failing_since and now() - state.failing_since > FAILING_AFTER_S
        ]

    return services.store.read(transaction)


def inherit(announced: dict[str, Record]) -> None:
    """Take over the issues that a promoted standby has announced, so that the monitor reports their end."""
    if announced:
        FactRow.put(name=RECORDS_FACT, value=msgspec.to_builtins(records() | announced))


def carry_over(comparison: Comparison) -> Iterator[str]:
    """Keep the destinations and their open alerts as they were before the restore.

    No alert then goes to a former destination, and each that was sent gets its closing message."""
    for fact in comparison.later(FactRow, "name IN (?, ?)", RECORDS_FACT, DELIVERIES_FACT):
        FactRow.put(name=fact.name, value=fact.value)
    for old, new in comparison.pairs(DestinationRow, "id"):
        if new is None:
            old.delete_instance()
            yield f"alert destination {old.name} is removed"
    for row in comparison.later(DestinationRow):
        if not DestinationRow.one("id", row.id):
            DestinationRow.create(**row.__data__)
            yield f"alert destination {row.name} is added"
