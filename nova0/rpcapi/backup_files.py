"""The calls with which a controller keeps a backup repository in a directory of a host."""

from __future__ import annotations

from typing import Annotated

from msgspec import Meta

from nova0.mesh.surface import LONG, Surface, call
from nova0.objects.backup import REPOSITORY_FILE, REPOSITORY_FOLDER
from nova0.objects.fields import Size

PIECE_BYTES = 6 << 20
MAX_FILE_BYTES = 256 << 20
Root = Annotated[str, Meta(pattern=r"\A/[^\x00-\x1f\x7f]*\Z", max_length=4096)]
FileName = Annotated[str, Meta(pattern=rf"\A(?:{REPOSITORY_FILE})\Z", max_length=128)]
Folder = Annotated[str, Meta(pattern=rf"\A(?:{REPOSITORY_FOLDER})\Z", max_length=16)]
Piece = Annotated[bytes, Meta(max_length=PIECE_BYTES)]


class BackupFilesAPI(Surface):
    """Reaches only the files of a repository below `root`. All calls raise NoSpace, DriverError or NotAllowed.

    These calls are part of ReplicaAPI, because nodes of earlier releases warn about a topic that they do not know.
    """

    @call(timeout=LONG, repeatable=True)
    def prepare_repository(self, root: Root) -> None:
        """Create the directory if it is missing. It must be empty or a repository."""

    @call(timeout=LONG, repeatable=True)
    def list_backup_files(self, root: Root, folder: Folder) -> dict[FileName, Size]:  # type: ignore[empty-body]
        """Return the files in a folder with their sizes."""

    @call(timeout=LONG, repeatable=True)
    def read_backup_file(self, root: Root, name: FileName, offset: Size) -> Piece | None:
        """Return up to 6 MiB of a file, or None if it is missing."""

    @call(timeout=LONG, repeatable=True)
    def write_backup_file(self, root: Root, name: FileName, offset: Size, data: Piece, is_last: bool) -> None:
        """Receive the next piece of a file. The file appears, complete and durable, with the last piece."""

    @call(timeout=LONG, repeatable=True)
    def delete_backup_file(self, root: Root, name: FileName) -> None:
        """Delete a file unless it is missing."""

    @call(timeout=LONG, repeatable=True)
    def set_backup_file_aside(self, root: Root, name: FileName) -> None:
        """Add `.damaged` to the name of a file."""

    @call(timeout=LONG, repeatable=True)
    def are_backup_files_private(self, root: Root) -> bool:  # type: ignore[empty-body]
        """Return False if the file system ignores modes, so that other users can read the repository."""
