"""Tests a backup of a server by booting an isolated copy, which the controller removes afterwards."""

from __future__ import annotations

from functools import partial
from pathlib import Path

from nova0.mesh.errors import MeshError
from nova0.objects import fields
from nova0.objects.backup_copy import TEST_PROJECT, Outcome
from nova0.processes.backups import copies
from nova0.processes.backups.client import Client
from nova0.repository.repository import Damaged, Repository
from nova0.system.failure import Failure
from nova0.system.progress import Progress

__all__ = ["TIMEOUT_S", "Outcome", "boot_test"]

TIMEOUT_S = 300.0


def boot_test(
    client: Client,
    repository: Repository,
    state_path: Path,
    progress: Progress,
    backup: str,
    server_id: str,
    timeout_s: float = TIMEOUT_S,
) -> Outcome:
    """Boot a copy of a server from a backup, and wait up to `timeout_s` for a sign of life.

    Damaged or unusable data fails the test. Any other obstacle is returned as "not tested" instead of being raised.
    """
    try:
        manifest = repository.manifest(backup)
        if server_id not in manifest.servers:
            return Outcome("not tested", f"backup {backup} does not contain the server")
        name = manifest.servers[server_id].saved.instance.name
        copy = copies.of_server(manifest, server_id, fields.name(f"{TEST_PROJECT}-{name}"), timeout_s)
        status, _ = copy.restore(client, repository, state_path, partial(progress.stage, f"server {name}"))
    except Damaged as error:
        return Outcome("failed", str(error))
    except (Failure, MeshError, OSError) as error:
        return Outcome("not tested", str(error))
    assert status.outcome is not None
    return status.outcome
