"""Erases this host's member while no agent runs, for `nova0 leave` and `nova0 destroy --purge`."""

from __future__ import annotations

from contextlib import suppress
from pathlib import Path

import msgspec

from nova0.host.ceph import layout
from nova0.host.ceph.member import LocalMember
from nova0.objects.ceph import CephPlan
from nova0.objects.errors import VolumeError


def erase(state_dir: Path) -> list[str]:
    """Return a line if the host had a copy. Raise VolumeError."""
    with suppress(FileNotFoundError, msgspec.DecodeError):
        member = msgspec.json.decode(layout.plan_file(state_dir).read_bytes(), type=CephPlan).member
        if member and member.id in layout.member_ids(state_dir):
            try:
                LocalMember(state_dir, member, "").erase()
            except OSError as error:
                raise VolumeError(f"cannot erase this host's Ceph disk: {error}") from None
            return [f"this host's copy of the replicated storage{f' in {member.disk}' if member.disk else ''}"]
    return []
