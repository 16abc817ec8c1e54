"""Checks the volume pools."""

from __future__ import annotations

from contextlib import suppress

import msgspec

from nova0.controller.health.issues import Issue
from nova0.controller.hosts import host_records
from nova0.controller.services import Services
from nova0.controller.volume.servers import lun_sessions
from nova0.controller.volume.tables import VolumeRow


class _Pool(msgspec.Struct):
    trouble: str = ""


def failed_pools(services: Services) -> list[Issue]:
    """Return one issue for each pool that its host cannot use."""
    found, remedy = [], "the pool accepts no volumes until this is fixed"
    for host, pools in services.store.read(lambda: host_records.reported("pools")).items():
        with suppress(msgspec.MsgspecError):  # `nova0 doctor` names a host whose report cannot be read.
            found += [Issue(host, one.trouble, remedy) for one in msgspec.convert(pools, list[_Pool]) if one.trouble]
    return found


def blocked_luns(services: Services) -> list[Issue]:
    """Return one issue for each unreachable host that keeps other hosts from using an iSCSI volume."""
    blocked = services.store.read(
        lambda: [
            (row.id, host) for row in VolumeRow.where("lun IS NOT NULL") for host in lun_sessions.blocking_hosts(row)
        ]
    )
    return [
        Issue(
            host, f"may still write to the iSCSI volume {id}", f"start it, or power it off and run `nova0 fence {host}`"
        )
        for id, host in blocked
        if not services.hosts.is_alive(host)
    ]
