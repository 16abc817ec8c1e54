"""Fills a new volume with the files that the image has at its path, as Docker does. The helper program uses this."""

from __future__ import annotations

import os
import shutil
import stat
from contextlib import suppress

from nova0.host.virt.lxc.namespaces import Container, in_child
from nova0.system import mounts

# A volume is formatted with this directory, and keeps it until it is complete. An interrupted copy is thus repeated.
STAGING = ".nova0-new"


def fill(container: Container, mounted: str, path: str, *, copies: bool) -> None:
    """Complete the volume on the host's `mounted` if it is new, before it is mounted on `path`. Raise OSError."""
    if not os.path.lexists(f"{mounted}/{STAGING}"):
        return

    def work() -> None:
        os.fchdir(container.enter(mounted))
        for entry in os.scandir(STAGING):
            shutil.rmtree(entry) if entry.is_dir(follow_symlinks=False) else os.unlink(entry)
        with suppress(OSError):  # Programs such as PostgreSQL need an empty directory.
            os.rmdir("lost+found")
        if copies and os.path.isdir(path):
            _copy_contents(path, STAGING, {})
            mounts.flush(os.open(".", os.O_RDONLY))
            for name in set(os.listdir(STAGING)) - set(os.listdir()):
                os.rename(f"{STAGING}/{name}", name)
            # A directory of root stays with the image's user, who could otherwise not write to the volume.
            if (source := os.stat(path)).st_uid or not os.stat(".").st_uid:
                os.chown(".", source.st_uid, source.st_gid)
            os.chmod(".", source.st_mode)
        shutil.rmtree(STAGING)

    try:
        in_child(work)
    except OSError as error:
        raise OSError(f"the image's files cannot be copied into it ({error}): extend it, or use nocopy") from None


def _copy_contents(source: str, target: str, links: dict[int, str]) -> None:
    """Copy a directory's files with their attributes, except for other mounts. `links` has the copies by inode."""
    device = os.stat(source).st_dev
    for name in os.listdir(source):
        old, new = f"{source}/{name}", f"{target}/{name}"
        status = os.lstat(old)
        if stat.S_ISDIR(status.st_mode):
            os.mkdir(new)
            if status.st_dev == device:
                _copy_contents(old, new, links)
        elif status.st_ino in links:
            os.link(links[status.st_ino], new, follow_symlinks=False)
        elif stat.S_ISREG(status.st_mode) or stat.S_ISLNK(status.st_mode):
            links[status.st_ino] = shutil.copyfile(old, new, follow_symlinks=False)
        else:
            os.mknod(new, status.st_mode)
        os.lchown(new, status.st_uid, status.st_gid)
        shutil.copystat(old, new, follow_symlinks=False)
