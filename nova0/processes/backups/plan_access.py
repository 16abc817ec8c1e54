"""Opens the repository of a plan, and the connection to this machine's controller."""

from __future__ import annotations

from pathlib import Path

from nova0.mesh import local_client
from nova0.mesh.errors import Unreachable
from nova0.objects.backup_plan import Access, S3Login
from nova0.processes.backups.client import Client
from nova0.repository import marker
from nova0.repository.destination import Destination, parse
from nova0.repository.directory import Directory
from nova0.repository.repository import Repository
from nova0.repository.s3_storage import S3Storage
from nova0.repository.storage import HostStorage, Storage
from nova0.system.failure import Failure


def controller_client(state_path: Path) -> Client:
    """Open a new connection to this machine's controller. Raise Unreachable."""
    return Client(local_client.connect(str(state_path / "run/mesh-controller.sock")), state_path)


def reopen(access: Access, state_path: Path) -> Repository:
    """Open the one of a plan's repositories that is present, without creating anything. Raise Failure or OSError."""
    storage, known = storage_of(parse(access.destination), access.s3_login, state_path), access.repository_ids()
    found = "no repository"
    for _, one in marker.candidates(storage):
        found = "another repository"
        if one.id in known:
            repository = Repository(storage, access.recovery_key, state_path / "run")
            if repository.marker.id in known:
                return repository
    raise Failure(
        f"{storage} has {found}, so nothing was written: is the plan's disk mounted? To rotate disks, add each with "
        "`nova0 backup-plan set PLAN --add-disk`"
    )


def require_backup(repository: Repository, backup: str, repository_id: str) -> None:
    """Raise Failure if a restore point is on another of a plan's rotated disks than the one that is present."""
    if repository_id not in ("", repository.marker.id):
        raise Failure(
            f"backup {backup} is on disk {repository_id}, but disk {repository.marker.id} is mounted: swap them"
        )


def storage_of(destination: Destination, login: S3Login | None, state_path: Path) -> Storage:
    if login:
        bucket, _, prefix = destination.path.partition("/")
        return S3Storage(destination.machine, bucket, prefix, login)
    if destination.kind == "directory":
        return Directory(Path(destination.path))
    try:
        return HostStorage(controller_client(state_path), destination.machine, destination.path)
    except Unreachable:
        raise Failure(
            f"only root on the running controller reaches {destination}. Without one, copy or mount that directory, "
            "and give its path"
        ) from None
