"""Chooses how a container gets each shared directory, and describes what it then lacks. See decision 59."""

from __future__ import annotations

import shlex
import shutil
from collections.abc import Iterable
from pathlib import PurePath

import msgspec
from oslo_config import cfg

from nova0.config import CONF, declare
from nova0.host.shares import guard
from nova0.host.virt.lxc import directory_mounts
from nova0.host.virt.lxc.directory_mounts import OVERLAY, PRIVILEGED, UNCHECKED, UNGUARDED, UNMAPPABLE
from nova0.host.virt.lxc.setup import FileSystem, Setup
from nova0.host.virt.supervised import machine
from nova0.objects.errors import DriverError
from nova0.objects.fields import one_line
from nova0.objects.share import DIRECTORY, Share
from nova0.system import programs
from nova0.system.packages import install_hint

declare(
    [
        cfg.BoolOpt(
            "scan_shared_directories",
            default=True,
            help="Search a writable shared directory for setuid files, setgid files, capabilities and device nodes "
            "before a container gets it. A directory that has any, or takes more than 20 seconds to search, is served "
            "by bindfs, which shares no locks with the host. Disable this only if no share has such files.",
        )
    ]
)
SCAN_TIMEOUT_S = 20.0
OVERLAPS = "overlaps"
_EXPLANATIONS = {
    UNMAPPABLE: "the file system of {path} has no ID-mapped mounts. Keep databases on a volume or another file system",
    PRIVILEGED: "{path} is a device node, or has a setuid bit, a setgid bit or capabilities. Remove all such files or "
    "bits on the host, stop the share's containers, and start them again",
    UNCHECKED: "the host could not search all of {path} for setuid files in time. An administrator can disable "
    "scan_shared_directories",
    UNGUARDED: "the host is itself a container whose manager intercepts system calls",
    OVERLAPS: "another container has the same files through bindfs. Stop all of them, and start them again",
}


def shared_by(setup: Setup) -> list[Share]:
    return [one for one in setup.shares if one.kind == DIRECTORY]


def choose(shares: list[Share], running: Iterable[Setup], *, scans: bool = True) -> dict[str, list[FileSystem]]:
    """Return the file systems that need bindfs, by share ID. Raise DriverError.

    Containers that have the same files must get them in the same way, so the choice for the running ones holds.
    """
    others = [
        (share, one.bindfs.get(share.id)) for one in running if one.bindfs is not None for share in shared_by(one)
    ]
    served = [one for _, theirs in others for one in theirs or ()]
    scanned = [share.source for share, theirs in others if not share.read_only and not theirs]
    unscanned = [one for one in shares if not one.read_only and not any(_is_in(one.source, top) for top in scanned)]
    chosen = {}
    for share in shares:
        scan_s = SCAN_TIMEOUT_S / len(unscanned) if scans and CONF.scan_shared_directories and share in unscanned else 0
        try:
            output = machine.run(*programs.python_module(directory_mounts.__name__), "check", str(scan_s), share.source)
            found = msgspec.json.decode(output, type=list[FileSystem])
        except (DriverError, msgspec.DecodeError) as error:
            raise DriverError(f"share {share.name} cannot be opened: {error}") from None
        for one in found:
            if not one.reason and any(_overlap(one, other) for other in served):
                one.reason = OVERLAPS
        if needed := [one for one in found if one.reason]:
            if shutil.which("bindfs") is None:
                raise DriverError(
                    f"share {share.name} needs bindfs ({install_hint('bindfs')}): {_why(share, needed[0])}"
                )
            chosen[share.id] = needed
    return chosen


def warnings(setup: Setup) -> list[str]:
    """Return a sentence for each directory of a container that does not behave like the host's own."""
    if setup.bindfs is None:
        return [
            f"share {one.name} has no locks in common with the host or other containers, which can damage a database, "
            "until this container is stopped and started"
            for one in shared_by(setup)
        ]
    return [
        f"share {one.name} has no locks, shared mappings, file events or ACLs in common with the host, because "
        + _why(one, setup.bindfs[one.id][0])
        for one in shared_by(setup)
        if one.id in setup.bindfs
    ]


def launcher(setup: Setup, *, has_overlay: bool) -> str:
    """Return the script that mounts a container's directories and then runs its arguments."""
    command = [*programs.python_module(directory_mounts.__name__), "start", OVERLAY if has_overlay else "own"]
    return f'exec {shlex.join(command)} "$@"\n' if shared_by(setup) else ""


def guard_command(setup: Setup) -> list[str]:
    """Return the words before a command that enters a running container."""
    is_guarded = setup.bindfs is not None and directory_mounts.needs_guard(msgspec.to_builtins(setup))
    return programs.python_module(guard.__name__) if is_guarded else []


def _why(share: Share, served: FileSystem) -> str:
    """Name the path in the container, because only an administrator may see that on the host."""
    path = PurePath(share.path + served.path.removeprefix(share.source), served.file)
    return _EXPLANATIONS[served.reason].format(path=one_line(str(path))[:200])


def _overlap(one: FileSystem, other: FileSystem) -> bool:
    return one.mount_point == other.mount_point and (_is_in(one.path, other.path) or _is_in(other.path, one.path))


def _is_in(path: str, directory: str) -> bool:
    return PurePath(path).is_relative_to(directory)
