"""Changes the plans for the whole cloud, and relays a repository's files. Only root and the node's user reach it."""

from __future__ import annotations

from collections.abc import Callable

from nova0.controller.backups import plans, points
from nova0.controller.services import Services
from nova0.mesh.surface import SELF, Surface, call
from nova0.objects.backup_plan import Access, Settings, Update
from nova0.objects.fields import HostName, Line, Size, Uuid, Word
from nova0.rpcapi.backup_files import BackupFilesAPI, FileName, Folder, Piece, Root


class BackupsAgent(Surface):
    """nova0.controller.backups.plans and BackupFilesAPI document the calls."""

    topic = "backups"

    def __init__(self, services: Services, files: Callable[[str], BackupFilesAPI]) -> None:
        self._services, self._files = services, files

    @call(allow=SELF)
    def check(self, id: Uuid | None, destination: Line, access_key: Line) -> None:
        self._services.store.read(lambda: plans.check(id, destination, access_key))

    @call(allow=SELF)
    def add(self, access: Access, settings: Settings, warning: Line, more_warnings: tuple[Line, ...] = ()) -> str:
        return plans.add(self._services, access, settings, warning, more_warnings)

    @call(allow=SELF)
    def change(
        self, id: Uuid, settings: Settings, access: Access | None, warning: Line, more_warnings: tuple[Line, ...] = ()
    ) -> None:
        plans.change(self._services, id, settings, access, warning, more_warnings)

    @call(allow=SELF)
    def forget_disk(self, id: Uuid, repository_id: Word) -> None:
        self._services.store.write(lambda: plans.forget_disk(id, repository_id))

    @call(allow=SELF)
    def known(self, repository_id: Word) -> list[str] | None:
        """Return the backups that have restore points, or None if no plan uses the repository."""
        store = self._services.store
        return store.read(lambda: points.known_backups(plan) if (plan := plans.of_repository(repository_id)) else None)

    @call(allow=SELF)
    def index(self, update: Update) -> None:
        """Record what a command has changed in a plan's repository."""

        def transaction() -> None:
            if plan := plans.of_repository(update.repository_id):
                points.record(plan.id, update)

        self._services.store.write(transaction)

    @call(allow=SELF)
    def remove(self, id: Uuid) -> None:
        self._services.store.write(lambda: plans.remove(id))

    @call(allow=SELF)
    def resume(self) -> int:
        return self._services.store.write(plans.resume)

    @call(allow=SELF)
    def prepare(self, host: HostName, root: Root) -> None:
        self._files(host).prepare_repository(root)

    @call(allow=SELF)
    def sizes(self, host: HostName, root: Root, folder: Folder) -> dict[str, int]:
        return self._files(host).list_backup_files(root, folder)

    @call(allow=SELF)
    def read(self, host: HostName, root: Root, name: FileName, offset: Size) -> bytes | None:
        return self._files(host).read_backup_file(root, name, offset)

    @call(allow=SELF)
    def write(self, host: HostName, root: Root, name: FileName, offset: Size, data: Piece, is_last: bool) -> None:
        self._files(host).write_backup_file(root, name, offset, data, is_last)

    @call(allow=SELF)
    def delete(self, host: HostName, root: Root, name: FileName) -> None:
        self._files(host).delete_backup_file(root, name)

    @call(allow=SELF)
    def set_aside(self, host: HostName, root: Root, name: FileName) -> None:
        self._files(host).set_backup_file_aside(root, name)

    @call(allow=SELF)
    def is_private(self, host: HostName, root: Root) -> bool:
        return self._files(host).are_backup_files_private(root)
