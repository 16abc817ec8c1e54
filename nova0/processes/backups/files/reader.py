"""Parses a tenant's disks or archive without privileges. It is a program, whose standard input is a socket.

It has neither the repository's key nor access to any other disk.
"""

from __future__ import annotations

import ctypes
import encodings.ascii  # noqa: F401 - The process may be unable to import anything after it has changed its user.
import os
import socket
from contextlib import suppress

from msgspec import Struct

from nova0.objects.backup_files import Channel, FileError, FileRequest, path_of, refusal
from nova0.processes.backups.files.archive import Archive
from nova0.processes.backups.files.guestfs import FileSystems
from nova0.processes.backups.files.tree import Tree

USER_ID = 65530  # No distribution assigns this ID, and it exists in a container with 65,536 IDs.
_PR_SET_NO_NEW_PRIVS = 38


class Disks(Struct):
    """`sockets` has an NBD socket for each device. An archive has a size, and is the only one."""

    sockets: dict[str, str]
    scratch: str
    archive_bytes: int | None


def main() -> None:
    channel = Channel(socket.socket(fileno=os.dup(0)))
    with suppress(OSError):  # The parent has closed the socket.
        _serve(channel, channel.receive(Disks))


def _serve(channel: Channel, disks: Disks) -> None:
    _drop_privileges()
    try:
        if disks.archive_bytes is None:
            tree: Tree = FileSystems(disks.sockets, disks.scratch)
        else:
            tree = Archive(min(disks.sockets.values()), disks.archive_bytes)
    except FileError as error:
        channel.receive(FileRequest)
        channel.send(refusal(error))
        return
    while True:
        request = channel.receive(FileRequest)
        try:
            path = path_of(request.path)
            channel.answer(request, *(tree.fetch(path) if request.action == "fetch" else (tree.list(path), ())))
        except FileError as error:
            channel.send(refusal(error))


def _drop_privileges() -> None:
    if os.geteuid() == 0:
        groups = []
        with suppress(OSError):
            groups = [group] if (group := os.stat("/dev/kvm").st_gid) else []
        os.setgroups(groups)
        os.setgid(USER_ID)
        os.setuid(USER_ID)
    ctypes.CDLL(None).prctl(_PR_SET_NO_NEW_PRIVS, 1, 0, 0, 0)


if __name__ == "__main__":
    main()
