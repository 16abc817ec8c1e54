"""Values that compare a restored store with the servers and volumes that hosts have."""

from __future__ import annotations

from typing import Annotated, Literal

import msgspec

from nova0.objects.fields import Uuid, Word
from nova0.objects.host import GuestInfo
from nova0.objects.instance import Instance
from nova0.objects.volume import Export, Volume

PAGE_SIZE = 200
Kind = Literal["server", "volume"]


class ServerCopy(msgspec.Struct, frozen=True, kw_only=True):
    """A guest that is defined on a host. `instance` is None if the host has lost its record of the guest."""

    guest: GuestInfo
    instance: Instance | None


class VolumeCopy(msgspec.Struct, frozen=True, kw_only=True):
    """A complete volume in a host's pool. `shared` identifies a pool that several hosts use."""

    volume: Volume
    exports: Annotated[tuple[Export, ...], msgspec.Meta(max_length=4096)] = ()
    shared: Word = ""


ServerCopies = Annotated[list[ServerCopy], msgspec.Meta(max_length=PAGE_SIZE)]
VolumeCopies = Annotated[list[VolumeCopy], msgspec.Meta(max_length=PAGE_SIZE)]
SnapshotIds = Annotated[list[Uuid], msgspec.Meta(max_length=65536)]  # This is the limit of qcow2.


class Difference(msgspec.Struct, kw_only=True):
    """One way in which the store and the hosts disagree. `applied` means that the store was updated."""

    kind: Literal["server", "volume", "snapshot", "host"]
    id: str
    name: str
    state: Literal["moved", "changed", "new", "missing", "conflict", "busy", "unreachable"]
    detail: str
    copies: list[str] = []  # Each is ID@HOST.
    lost: list[str] = []  # An adoption cannot bring these attributes back.
    applied: bool = False
    error: str = ""
