"""Enables, disables and checks the Heat add-on."""

from __future__ import annotations

import secrets
from typing import NamedTuple

from nova0.controller import hooks
from nova0.controller.caller import Caller, service_call
from nova0.controller.db.identity_tables import CatalogServiceRow
from nova0.controller.db.store import Topic, notify
from nova0.controller.errors import Conflict
from nova0.controller.health.issues import Issue
from nova0.controller.heat import accounts, installation
from nova0.controller.heat.runner.database import MAX_BLOCKS
from nova0.controller.heat.tables import BlockRow, HeatRow, StackRow
from nova0.controller.identity.credentials import Vault
from nova0.controller.identity.rows import commit
from nova0.controller.services import Services

NEARLY_FULL = 0.8


class Status(NamedTuple):
    status: str
    error: str
    stacks: int
    name: str = "heat"
    version: str = installation.VERSION


def current() -> Status:
    """Return the status of the add-on, inside a transaction."""
    if row := HeatRow.get_or_none():
        return Status(row.status, row.error, StackRow.select().where(~StackRow.is_purged).count())
    return Status("disabled", "", 0)


@service_call("compute GET /addons", needs="admin", resource="addon")
def get(caller: Caller) -> Status:
    return caller.store.read(current)


@service_call("compute PUT /addons/heat", needs="admin", resource="addon")
def enable(caller: Caller) -> None:
    """Let the controller start Heat, which must be installed on it.

    Heat starts again at once if it has failed, or if a new installation is waiting.
    """
    services = caller.services
    if services.testing:
        raise Conflict("An ephemeral cloud cannot run Heat. Use `nova0 up --fake`.")
    if "orchestration" in services.disabled_apis:
        raise Conflict("The option enabled_apis omits orchestration. Add it, and restart the controller.")
    if obstacle := installation.obstacle(services.state_dir):
        raise Conflict(f"{obstacle}.")
    secret = Vault(services.state_dir).sealed(secrets.token_urlsafe(24))
    has_replacement = installation.has_replacement(services.state_dir)

    def write() -> None:
        if CatalogServiceRow.where("type = 'orchestration'"):
            raise Conflict("The catalog has another orchestration service. Delete that entry first.")
        if not HeatRow.get_or_none():
            accounts.ensure(None)
            HeatRow.create(secret=secret)
        HeatRow.change({"status": "failed"}, status="starting")
        if has_replacement:
            HeatRow.change({"status": "running"}, status="starting")
        notify(Topic.ADDONS)

    caller.store.write(write)


@service_call("compute DELETE /addons/heat", needs="admin", resource="addon")
def disable(caller: Caller, *, abandon_stacks: bool = False) -> int:
    """Stop Heat, delete its data and accounts, and return the number of abandoned stacks."""

    def write() -> int:
        if (stacks := current().stacks) and not abandon_stacks:
            raise Conflict(
                f"Heat still has stacks ({stacks}). Delete them first, or keep only their resources with "
                "`nova0 addon disable heat --abandon-stacks`."
            )
        for table in (HeatRow, StackRow, BlockRow):
            table.delete().execute()
        accounts.remove()
        notify(Topic.ADDONS)
        return stacks

    hooks.load(caller.store)
    return commit(caller, write)


def purge(caller: Caller, stack_id: str) -> None:
    """Mark a stack of a purged project for erasure. The other services then delete the project's resources."""

    def write() -> None:
        if stack := StackRow.one("id", stack_id):
            StackRow.change({"id": stack_id}, is_purged=True)
            accounts.release_project(stack.project_id)

    commit(caller, write)


def issues(services: Services) -> list[Issue]:
    heat, used = services.store.read(lambda: (current(), BlockRow.select().count() / MAX_BLOCKS))
    found = []
    if heat.error:
        found.append(
            Issue("controller", f"Heat is not running: {heat.error}", "see docs/how-to/heat.md", key="not running")
        )
    if heat.status != "disabled" and installation.is_outdated(services.state_dir):
        remedy = "run `nova0 addon enable heat` while no stack is changing, because it restarts Heat"
        found.append(
            Issue("controller", "Heat's packages were installed by another release of nova0", remedy, key="outdated")
        )
    if used >= NEARLY_FULL:
        remedy = "delete stacks or software configs, or purge a project; a deleted stack frees its space after a day"
        found.append(Issue("controller", f"Heat's database is {used:.0%} full", remedy, key="database"))
    return found
