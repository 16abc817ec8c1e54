"""Defines the messages with which the files in a restore point are listed and fetched.

Each message is a frame: four bytes of length, and that many bytes. A request is answered with a `FileAnswer`. The
contents of a fetch follow in frames. They end with an empty frame and a second `FileAnswer`, which can report an error.
"""

from __future__ import annotations

import re
import socket
from collections.abc import Iterable, Iterator
from typing import Annotated, Literal, TypeVar

import msgspec
from msgspec import Meta, Struct

from nova0.objects.backup_plan import Access
from nova0.system.failure import Failure

MAX_LISTED_FILES, MAX_FRAME_BYTES = 10_000, 64 << 20
TIMEOUT_S = 900.0  # This covers the start of libguestfs without KVM, and an outage of the destination.
Kind = Literal["file", "directory", "symlink", "special"]
Cause = Literal["missing", "unsupported", "failed"]
T = TypeVar("T")
_ESCAPE = re.compile(rb"\\x([89a-f][0-9a-f]|5c)")


class FileOrder(Struct, frozen=True, kw_only=True):
    """The input of the process that serves one server, volume or share of a backup. It contains secrets."""

    state_dir: str
    access: Access
    repository_id: str
    backup: str
    id: str
    device: str


class FileRequest(Struct, frozen=True, kw_only=True):
    action: Literal["list", "fetch", "close"]
    path: str = "/"
    device: str = ""


class File(Struct, frozen=True, kw_only=True):
    name: str
    kind: Kind
    size: int
    mode: int
    uid: int
    gid: int
    modified_at: Annotated[int, Meta(ge=0, le=1 << 37)]
    target: str = ""


class FileAnswer(Struct, kw_only=True):
    error: str = ""
    cause: Cause = "failed"
    kind: Kind = "directory"
    size: int = 0
    files: Annotated[list[File], Meta(max_length=MAX_LISTED_FILES)] = []
    notes: list[str] = []


class FileError(Failure):
    """Files cannot be listed or fetched. Only the message of a failure can name the destination."""

    def __init__(self, message: str, cause: Cause = "failed") -> None:
        super().__init__(message)
        self.cause = cause


def text_of(name: bytes) -> str:
    """Return a file's name with each byte that is not UTF-8 as `\\xNN`, and an ambiguous backslash as `\\x5c`."""
    return _ESCAPE.sub(rb"\\x5cx\1", name).decode(errors="backslashreplace")


def path_of(text: str) -> bytes:
    """Return a path in the form of `text_of` as bytes, normalized and without a slash at either end."""
    raw = _ESCAPE.sub(lambda found: bytes([int(found[1], 16)]), text.encode(errors="surrogateescape"))
    parts: list[bytes] = []
    for part in raw.split(b"/"):
        parts = parts[:-1] if part == b".." else parts if part in (b"", b".") else [*parts, part]
    if b"\0" in raw:
        raise FileError("a path cannot contain a null character", "missing")
    return b"/".join(parts)


def clamped_time(seconds: float) -> int:
    return int(max(0, min(seconds, 1 << 37)))


class Channel:
    """Sends and receives frames on a socket. Its methods raise OSError."""

    def __init__(self, connection: socket.socket) -> None:
        self.socket, self._reader = connection, connection.makefile("rb")

    def close(self) -> None:
        self._reader.close()
        self.socket.close()

    def send(self, message: Struct | bytes | memoryview) -> None:
        data = msgspec.json.encode(message) if isinstance(message, Struct) else message
        self.socket.sendall(len(data).to_bytes(4) + data)

    def receive(self, kind: type[T]) -> T:
        try:
            return msgspec.json.decode(self._frame(), type=kind)
        except msgspec.DecodeError as error:
            raise ConnectionError(f"the reader has sent an invalid message: {error}") from None

    def ask(self, request: FileRequest) -> tuple[FileAnswer, Iterator[bytes]]:
        """Return the answer, and the contents of a fetch. Raise FileError."""
        self.send(request)
        return self._answer(), self._contents() if request.action == "fetch" else iter(())

    def answer(self, request: FileRequest, answer: FileAnswer, contents: Iterable[bytes | memoryview]) -> None:
        self.send(answer)
        if request.action == "fetch" and not answer.error:
            end = FileAnswer()
            try:
                for data in filter(None, contents):
                    self.send(data)
            except Failure as error:
                end = refusal(error)
            self.send(b"")
            self.send(end)

    def _answer(self) -> FileAnswer:
        if (answer := self.receive(FileAnswer)).error:
            raise FileError(answer.error, answer.cause)
        return answer

    def _contents(self) -> Iterator[bytes]:
        yield from iter(self._frame, b"")
        self._answer()

    def _frame(self) -> bytes:
        length = int.from_bytes(head := self._reader.read(4))
        if len(head) < 4 or length > MAX_FRAME_BYTES or len(data := self._reader.read(length)) < length:
            raise ConnectionError("the reader has ended")
        return data


def refusal(error: Exception) -> FileAnswer:
    return FileAnswer(error=str(error) or "it failed", cause=error.cause if isinstance(error, FileError) else "failed")
