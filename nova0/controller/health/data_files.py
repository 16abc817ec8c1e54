"""Reports the resources whose data files are missing.

Checking every file is too slow for a request. A periodic task does that, and a request checks only what it has found.
"""

from __future__ import annotations

from functools import partial
from pathlib import Path

from nova0.controller.data_files import audit, references
from nova0.controller.db.operation_tables import FactRow
from nova0.controller.db.sql.connection import DATABASE
from nova0.controller.db.store import Store
from nova0.controller.health.issues import Issue
from nova0.controller.services import Services
from nova0.controller.specs import registry
from nova0.system.threads import offload

FACT = "missing_files"
MAX_RECORDED = 100


def scan(store: Store, state_dir: Path) -> None:
    """Record the first missing files."""
    absent: list[str] = []
    for shard in registry.shards():
        if names := store.read(partial(references.files, DATABASE, shard)):
            absent = (absent + offload(_absent, state_dir, names))[:MAX_RECORDED]
    if absent != store.read(_recorded):
        store.write(lambda: FactRow.put(name=FACT, value=absent))


def missing(services: Services) -> list[Issue]:
    """Return one issue for each resource that still needs a file which the last scan did not find."""
    absent = _absent(services.state_dir, set(services.store.read(_recorded)))
    lost = services.store.read(lambda: audit.owners(DATABASE, absent)) if absent else []
    return [
        Issue(
            "controller",
            f"the data of {one.title()} is missing",
            "run `nova0 store files`",
            key=" ".join(one.resource[:2]),
        )
        for one in lost
    ]


def _absent(state_dir: Path, names: set[str]) -> list[str]:
    return sorted(name for name in names if not (state_dir / name).exists())


def _recorded() -> list[str]:
    row = FactRow.one("name", FACT)
    return row.value if row else []
