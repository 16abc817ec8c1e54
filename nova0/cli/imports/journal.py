"""The local record of an unfinished import. It contains no credentials."""

from __future__ import annotations

import hashlib
import os
import shutil
import stat
import tempfile
import uuid
from collections.abc import Iterator
from contextlib import ExitStack, contextmanager
from pathlib import Path

import msgspec

from nova0.cli import terminal
from nova0.cli.failure import Failure
from nova0.cli.servers import adding_images
from nova0.system import atomic_file


class Origin(msgspec.Struct, frozen=True):
    cloud: str
    region: str | None
    project_id: str


class Record(msgspec.Struct, kw_only=True):
    """Each resource is listed here before it is requested."""

    run: uuid.UUID = msgspec.field(default_factory=uuid.uuid4)
    fingerprint: str = ""  # It changes with the data of the source. It is empty until the import has begun.
    origin: Origin | None = None
    downloads: str = ""  # The directory of partial downloads.
    exports: set[str] = set()  # The temporary names in the source cloud.
    images: dict[str, str] = {}  # The ID of each image, by its role in the import.
    volumes: dict[str, str] = {}  # The final name of each volume, by its temporary name.
    volume_ids: list[str] = []  # The volumes of the requested server, in order.
    groups: set[str] = set()  # The source IDs of the security groups that this import creates.
    key_pair: tuple[str, str] | None = None  # The name and the public key, if this import creates the key pair.
    omitted: set[str] = set()  # What the copied images lack.
    omitted_rules: list[str] = []


class Journal:
    def __init__(self, path: Path) -> None:
        self._path = path
        try:
            self.record = msgspec.json.decode(path.read_bytes(), type=Record) if path.exists() else Record()
        except msgspec.DecodeError:
            raise Failure(
                f"{path} is damaged: delete it, and its resources named nova0-import-* in both clouds"
            ) from None

    def save(self) -> None:
        atomic_file.write(self._path, msgspec.json.encode(self.record))

    def temporary_name(self, role: str) -> str:
        """Return a name that only this import uses."""
        return f"nova0-import-{self.record.run.hex}-{role}"

    def download_path(self, image_id: str) -> Path:
        """Return the file for a source image's data, in a private directory that survives this process."""
        if not self.record.downloads:
            scratch = adding_images.scratch_directory() or tempfile.gettempdir()
            self.record.downloads = os.path.join(scratch, self.temporary_name("data"))
            self.save()
        directory = Path(self.record.downloads)
        directory.mkdir(mode=0o700, exist_ok=True)
        if (found := directory.lstat()).st_uid != os.geteuid() or not stat.S_ISDIR(found.st_mode):
            raise Failure(f"{directory} is not your own directory: remove it")
        return directory / hashlib.sha256(image_id.encode()).hexdigest()

    def remove_downloads(self) -> None:
        if os.path.isdir(self.record.downloads):
            shutil.rmtree(self.record.downloads)

    def clear(self) -> None:
        """Forget the import, so that no later run changes or deletes its resources."""
        self.remove_downloads()
        self._path.unlink(missing_ok=True)
        atomic_file.sync_folder(self._path.parent)
        self.record = Record()


@contextmanager
def opened(project_id: str, kind: str, name: str) -> Iterator[Journal]:
    """Lock and yield the journal for the server, volume or image of this name. Raise Failure if it is in use."""
    directory = Path(os.environ.get("XDG_STATE_HOME") or Path.home() / ".local/state", "nova0-imports")
    key = hashlib.sha256(repr((project_id, kind, name)).encode()).hexdigest()[:32]
    with ExitStack() as stack:
        try:
            directory.mkdir(mode=0o700, parents=True, exist_ok=True)
            if not stack.enter_context(atomic_file.locked(directory / f"{key}.lock")):
                raise Failure(f"another process is importing the {kind} {name}: wait for it, or stop it")
        except OSError as error:
            terminal.complain(f"this import cannot be resumed ({directory}: {error.strerror}): set XDG_STATE_HOME")
            directory = Path(stack.enter_context(tempfile.TemporaryDirectory()))
        yield Journal(directory / f"{key}.json")
