"""Implements the methods of ComputeAPI that save and restore the files of shared directories."""

from __future__ import annotations

from collections.abc import Callable
from typing import Any, TypeVar

from nova0.host.guests.guests import Guests
from nova0.host.shares import restoring, saving, sources
from nova0.mesh.errors import BadArguments
from nova0.objects.errors import DriverError, NoSpace
from nova0.objects.share import DIRECTORY, Share
from nova0.objects.share_files import Entry, Page, Part
from nova0.system import atomic_file
from nova0.system.threads import offload

T = TypeVar("T")


def list_files(guests: Guests, share: Share, after: bytes | None) -> Page:
    return _run(guests, share, saving.list_files, after)


def read(guests: Guests, share: Share, paths: list[bytes], start: int) -> list[Part]:
    return _run(guests, share, saving.read_files, paths, start)


def has_files(guests: Guests, share: Share) -> bool:
    return _run(guests, share, restoring.has_files, may_be_missing=True)


def begin_restore(guests: Guests, share: Share, size: int) -> None:
    _run(guests, share, restoring.begin, size, may_be_missing=True)


def write(guests: Guests, share: Share, parts: list[Part]) -> int:
    return _run(guests, share, restoring.write, parts)


def end_restore(guests: Guests, share: Share, top: Entry | None, replace: bool) -> str:
    if top is None:
        _run(guests, share, restoring.discard)
        return ""
    return _run(guests, share, restoring.finish, top, replace)


def _run(guests: Guests, share: Share, work: Callable[..., T], *arguments: Any, may_be_missing: bool = False) -> T:
    """Call `work` with the directory in a native thread, if this host shares that directory."""

    def checked() -> T:
        if sources.resolve(share, guests.driver.state_dir, may_be_missing=may_be_missing) != share.source:
            raise DriverError(f"the path of share {share.name} now contains a symbolic link: share it again")
        return work(share.source, *arguments)

    if share.kind != DIRECTORY or share.host != guests.host:
        raise BadArguments(f"share {share.name} is not a directory of {guests.host}")
    try:
        return offload(checked)
    except ValueError as error:
        raise BadArguments(str(error)) from None
    except OSError as error:
        kind = NoSpace if atomic_file.is_full(error) else DriverError
        raise kind(f"{guests.host}: {share.source}: {error.strerror or error}") from None
