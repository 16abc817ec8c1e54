"""Copies single files through a container's host or a guest's shell, because small images lack scp and SFTP."""

from __future__ import annotations

import os
import stat
from collections.abc import Callable
from pathlib import Path, PurePosixPath
from typing import IO, NamedTuple

from nova0.cli.failure import Failure
from nova0.system import atomic_file


class Step(NamedTuple):
    """Has two forms of the same work."""

    program: list[str]  # A guest runs this.
    operation: list[str]  # The host of a container performs this, in lxc/file_operations.py.


# This function does a step with a standard input and a standard output, and returns its exit status. The streams have
# file descriptors, and None stands for /dev/null.
Run = Callable[[Step, IO[bytes] | None, IO[bytes] | None], int]

# The arguments are the destination, and the file's name, size and mode. A lost connection looks like the end of the
# input, so the size is checked before the destination is replaced.
_RECEIVE = """set -e
target=$1
if [ -d "$target" ]; then target=$target/$2; fi
if [ -e "$target" ] && [ ! -f "$target" ]; then echo "$target is not a regular file" >&2; exit 1; fi
if [ -L "$target" ]; then target=$(readlink -f "$target"); fi
partial=$(mktemp "$(dirname "$target")/.nova0-XXXXXX")
trap 'rm -f "$partial"' EXIT
if [ -e "$target" ]; then cp -p "$target" "$partial"; else chmod "$4" "$partial"; fi
cat > "$partial"
if [ "$(wc -c < "$partial")" -ne "$3" ]; then echo "the file arrived with another size" >&2; exit 1; fi
mv -f "$partial" "$target"
"""


class Remote(NamedTuple):
    server: str
    path: str


def remote(text: str, *, with_project: bool = False) -> Remote | None:
    """Parse SERVER:PATH. Return None for a local path, which has no colon before its first slash.

    `with_project` also accepts PROJECT/SERVER:PATH, unless the text starts with a dot or a slash, or names a file.
    """
    server, colon, path = text.partition(":")
    is_qualified = with_project and not text.startswith((".", "/")) and not os.path.lexists(text)
    if not colon or not server or ("/" in server and not is_qualified):
        return None
    path = "" if path == "~" else path.removeprefix("~/")
    return Remote(server, path if path.startswith("/") else f"./{path}")


def is_directory(run: Run, path: str) -> bool:
    """Return whether a guest's path is a directory. Raise Failure if the guest does not answer."""
    status = run(Step(["test", "-d", path], ["is-directory", path]), None, None)
    if status not in (0, 1):
        raise Failure(f"{path} could not be examined on the server")
    return status == 0


def upload(run: Run, source: Path, destination: str) -> int:
    """Copy a local file to the guest, and return its size. Raise Failure if the copy fails."""
    with source.open("rb") as file:
        facts = os.fstat(file.fileno())
        words = [destination, source.name, str(facts.st_size), f"{facts.st_mode & 0o777:o}"]
        if run(Step(["sh", "-c", _RECEIVE, "sh", *words], ["write", *words]), file, None):
            raise Failure(f"{source} was not copied to {destination} on the server")
    return facts.st_size


def download(run: Run, source: str, destination: Path) -> int:
    """Copy a guest's file and return its size. The guest chooses neither the local name nor the permissions."""
    target = Path(os.path.realpath(destination / PurePosixPath(source).name if destination.is_dir() else destination))
    if not target.parent.is_dir() or (target.exists() and not target.is_file()):
        raise Failure(f"cannot copy to {target}: name a file on the server, and a local file or an existing directory")
    mode = stat.S_IMODE(target.stat().st_mode) if target.exists() else 0o600
    with atomic_file.writing(target, mode) as file:
        if run(Step(["cat", source], ["read", source]), None, file):
            raise Failure(f"{source} was not copied from the server")
    return target.stat().st_size
