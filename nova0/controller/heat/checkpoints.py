"""Keeps Heat's database in nova0's store, as blocks that the controller never interprets."""

from __future__ import annotations

from collections.abc import Iterator
from functools import partial
from typing import Annotated

import msgspec

from nova0.controller.db.identity_tables import ProjectRow
from nova0.controller.heat import accounts
from nova0.controller.heat.runner.database import BLOCK_BYTES, MAX_BLOCKS
from nova0.controller.heat.tables import BlockRow, HeatRow, StackRow
from nova0.controller.identity.credentials import KEY_FILE, Vault
from nova0.controller.services import Services
from nova0.system.threads import offload

MAX_REPORT_BYTES = 2 * BLOCK_BYTES * MAX_BLOCKS
_Id = Annotated[str, msgspec.Meta(pattern=r"\A[0-9A-Za-z_-]{1,64}\Z")]
_Count = Annotated[int, msgspec.Meta(ge=0, le=MAX_BLOCKS)]


class Stopped(Exception):
    """Heat cannot run, or cannot continue. The message says why."""


class Checkpoint(msgspec.Struct):
    """A consistent state of Heat's database."""

    count: _Count
    blocks: dict[_Count, Annotated[str, msgspec.Meta(max_length=2 * BLOCK_BYTES)]]  # Only these have changed.
    stacks: dict[_Id, _Id]  # Each top-level stack has the ID of its project.


class Report(msgspec.Struct):
    """A line that the runner sends at least once a second."""

    is_ready: bool
    projects: set[str]  # Heat has some data of these projects.
    checkpoint: Checkpoint | None


def decrypted(services: Services, text: str) -> str:
    if (plain := Vault(services.state_dir).opened(text)) is None:
        raise Stopped(f"its data cannot be decrypted: restore {KEY_FILE} from a backup")
    return plain


def blocks(services: Services) -> Iterator[str]:
    """Yield the stored blocks in their order."""
    for number in range(services.store.read(BlockRow.select().count)):
        yield decrypted(services, services.store.read(partial(BlockRow.known, "number", number)).data)


def save(services: Services, addon_id: str, checkpoint: Checkpoint) -> None:
    """Store a checkpoint atomically, unless the add-on has been disabled since this Heat started."""
    vault = Vault(services.state_dir)
    encrypted = offload(lambda: {number: vault.sealed(text) for number, text in checkpoint.blocks.items()})

    def write() -> None:
        if HeatRow.one("id", addon_id) is None:
            raise Stopped("it was disabled")
        for number, data in encrypted.items():
            if not BlockRow.change({"number": number}, data=data):
                BlockRow.create(number=number, data=data)
        BlockRow.delete().where(BlockRow.number >= checkpoint.count).execute()
        known = {row.id: row for row in StackRow.where("TRUE")}
        for id in checkpoint.stacks.keys() - known.keys():
            StackRow.create(id=id, project_id=checkpoint.stacks[id])
        for id in known.keys() - checkpoint.stacks.keys():
            (row := known[id]).delete_instance()
            if row.is_purged and row.project_id not in checkpoint.stacks.values():
                accounts.release_project(row.project_id)  # Heat may have created accounts after the purge began.

    services.store.write(write)


def to_erase(projects: set[str]) -> dict[str, list[str]]:
    """Return the purged stacks, and those of these projects that were deleted. Call this inside a transaction."""
    return {
        "stacks": [row.id for row in StackRow.where("is_purged")],
        "projects": sorted(projects - {row.id for row in ProjectRow.where("TRUE", names=("id",))}),
    }
