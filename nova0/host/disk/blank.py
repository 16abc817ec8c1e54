"""Swap and ephemeral disks, made with an empty file system by the host's own tools."""

from __future__ import annotations

import os
import subprocess
import tempfile
from pathlib import Path

from nova0.objects.errors import DriverError, NoSpace
from nova0.objects.instance import BlankDisk, Instance
from nova0.system import atomic_file, programs
from nova0.system.packages import local_name
from nova0.system.threads import offload

TIMEOUT_S = 120


def make(path: Path, blank: BlankDisk, label: str) -> None:
    """A qcow2 that is never half there. Raises DriverError, NoSpace, OSError."""
    # Not in the guest's own folder, where the hypervisor's user could leave a link.
    with tempfile.TemporaryDirectory(prefix=".new-", dir=path.parent.parent) as aside:
        raw, fresh = Path(aside) / "raw", Path(aside) / path.name
        make_raw(raw, blank, label)
        _run("qemu-utils", "qemu-img", "convert", "-f", "raw", "-O", "qcow2", raw, fresh)
        offload(atomic_file.move, fresh, path)


def make_raw(path: Path, blank: BlankDisk, label: str) -> None:
    """Create or replace a raw file with the disk's empty file system. Raise DriverError, NoSpace or OSError."""
    path.unlink(missing_ok=True)
    path.touch(0o600)
    os.truncate(path, blank.size_mb * 1024**2)
    if blank.is_swap:
        _run("util-linux", "mkswap", "-L", label, path)
    elif blank.guest_format == "xfs":
        _run("xfsprogs", "mkfs.xfs", "-q", "-L", label, path)
    else:
        _run("e2fsprogs", "mke2fs", "-q", "-F", "-t", blank.guest_format, "-L", label, path)


def label_of(instance: Instance, blank: BlankDisk) -> str:
    """Return the label by which cloud-init finds the disk."""
    return "swap" if blank.is_swap else f"ephemeral{instance.ephemeral_disks.index(blank)}"


def _run(package: str, name: str, *words: str | Path) -> None:
    env = {**os.environ, "PATH": f"{os.environ.get('PATH', '')}:/usr/sbin:/sbin"}
    try:
        done = programs.run([name, *map(str, words)], env=env, timeout_s=TIMEOUT_S)
    except FileNotFoundError:
        raise DriverError(f"cannot create a blank disk: {name} was not found: install {local_name(package)}") from None
    except subprocess.TimeoutExpired:
        raise DriverError(
            f"cannot create a blank disk: {name} took more than {TIMEOUT_S} s: request a smaller disk"
        ) from None
    if "No space left" in done.stderr:
        raise NoSpace("cannot create a blank disk: no space left: free space or set state_path to a larger disk")
    if done.returncode:
        raise DriverError(f"cannot create a blank disk: {name}: {done.stderr.strip()[-300:]}")
