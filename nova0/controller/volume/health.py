"""Checks the volume pools."""

from __future__ import annotations

import time
from contextlib import suppress
from functools import lru_cache
from pathlib import Path

import msgspec

from nova0.config import CONF
from nova0.controller.health.issues import Issue
from nova0.controller.hosts import host_records
from nova0.controller.services import Services
from nova0.controller.volume.encryption import keys, wrapping
from nova0.controller.volume.servers import lun_sessions
from nova0.controller.volume.tables import VolumeRow


class _Pool(msgspec.Struct):
    backend: str = ""
    trouble: str = ""


KEY_COMMAND_INTERVAL_S = 300
FAILED_POOL_REMEDY = "the pool accepts no volumes until this is fixed"


def failed_pools(services: Services) -> list[Issue]:
    """Return one issue for each pool that its host cannot use."""
    found = []
    for host, pools in services.store.read(lambda: host_records.reported("pools")).items():
        with suppress(msgspec.MsgspecError):  # `nova0 doctor` names a host whose report cannot be read.
            failed = [one for one in msgspec.convert(pools, list[_Pool]) if one.trouble]
            for one in failed:
                title = f"Pool {one.backend} on {host} accepts no volumes"
                found.append(Issue(host, one.trouble, FAILED_POOL_REMEDY, key=one.backend, title=title))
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
            host,
            f"may still write to the iSCSI volume {id}",
            f"start it, or power it off and run `nova0 fence {host}`",
            key=id,
            title=f"Volume {id} is blocked: the unreachable host {host} may still write to it",
        )
        for id, host in blocked
        if not services.hosts.is_alive(host)
    ]


def locked_keys(services: Services) -> list[Issue]:
    """Report a master key that is missing or does not open the encrypted volumes and the secrets."""
    samples = tuple(services.store.read(keys.some_wrapped))
    if not samples:
        return []
    # Each scrape of the metrics runs this check, which must not flood an external key store.
    period = time.monotonic() // KEY_COMMAND_INTERVAL_S if CONF.volume.key_encryption_key_command else object()
    return _key_issues(services.state_dir, samples, period)


@lru_cache(1)
def _key_issues(state_dir: Path, samples: tuple[str, ...], period: object) -> list[Issue]:
    try:
        wrapping.verified(state_dir, list(samples))
    except wrapping.Locked as error:
        title = "Encrypted volumes and secrets are locked: the master key is unavailable"
        return [
            Issue("controller", "encrypted volumes and secrets are locked", error.reason, key="locked", title=title)
        ]
    return []
