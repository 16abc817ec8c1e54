"""Changes the plans for the whole cloud, and relays a repository's files. Only root and the node's user reach it."""

from __future__ import annotations

from collections.abc import Callable

from nova0.controller.backups import plans
from nova0.controller.services import Services
from nova0.mesh.surface import SELF, Surface, call
from nova0.objects.backup_plan import Access, Settings
from nova0.objects.fields import HostName, Line, Size, Uuid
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
    def add(self, access: Access, settings: Settings, warning: Line) -> str:
        return plans.add(self._services, access, settings, warning)

    @call(allow=SELF)
    def change(self, id: Uuid, settings: Settings, access: Access | None, warning: Line) -> None:
        plans.change(self._services, id, settings, access, warning)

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
