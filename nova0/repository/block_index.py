"""Knows which blocks a repository has, from one listing of each of its folders."""

from __future__ import annotations

from collections.abc import Callable, Iterator, MutableMapping

FOLDERS = tuple(f"blocks/{number:02x}" for number in range(256))


def block_name(id: str) -> str:
    return f"blocks/{id[:2]}/{id}"


class BlockIndex:
    """Lists a folder when it is first needed. It does not see what others change afterwards."""

    def __init__(self, list_folder: Callable[[str], MutableMapping[str, int]]) -> None:
        self._list_folder = list_folder
        self._folders: dict[str, MutableMapping[str, int]] = {}

    def __contains__(self, id: str) -> bool:
        return block_name(id) in self.folder(f"blocks/{id[:2]}")

    def folder(self, name: str) -> MutableMapping[str, int]:
        """Return the files of a folder with their sizes."""
        if name not in self._folders:
            self._folders.setdefault(name, self._list_folder(name))
        return self._folders[name]

    def unlisted_folders(self) -> list[str]:
        return [one for one in FOLDERS if one not in self._folders]

    def files(self) -> Iterator[str]:
        """Yield the names of all files, which include damaged and unfinished blocks."""
        return (name for folder in FOLDERS for name in self.folder(folder))

    def size(self, file: str) -> int:
        """Return the bytes of a file, or 0 if it is missing."""
        return self._folder_of(file).get(file, 0)

    def add(self, file: str, size: int) -> None:
        self._folder_of(file)[file] = size

    def discard(self, file: str) -> None:
        if file in (folder := self._folder_of(file)):
            del folder[file]

    def _folder_of(self, file: str) -> MutableMapping[str, int]:
        return self.folder(file.rpartition("/")[0])
