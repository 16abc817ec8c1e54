"""What `nova0 leave` and `nova0 destroy` do about volumes, with no agent running. All raise VolumeError."""

from __future__ import annotations

import contextlib
from collections.abc import Iterator
from pathlib import Path

from nova0.host.volumes import connectors, serving, storage_daemon
from nova0.host.volumes.backends import backends
from nova0.host.volumes.records import Records
from nova0.host.volumes.relay import process as relay
from nova0.host.volumes.storage_daemon import StorageDaemon
from nova0.objects.errors import DriverError, VolumeError


def volumes_here(state_dir: Path) -> list[str]:
    """The ids of those that this machine keeps, also where a record can't be read. Not those of shared pools."""
    with _errors():
        records = Records(state_dir)
        records.open()
        shared = shared_pools(state_dir)
        here = [one.volume.id for one in records.all() if one.state == "whole" and one.volume.backend not in shared]
        return sorted([*here, *records.damaged])


def shared_pools(state_dir: Path) -> list[str]:
    """The names of those in which it has had volumes. Nothing is removed of them."""
    with _errors():
        entries = Records(state_dir).pools().values()
        return [pool.name for pool in backends("this machine", list(entries), simulated=False) if pool.kind.shared]


def stop_daemons(state_dir: Path) -> list[str]:
    """Connectors and storage daemons; volumes stay. A line for what was ended."""
    with _errors():
        monitors = [path for name in (connectors.FOLDER, serving.FOLDER) for path in (state_dir / name).glob("*.qmp")]
        running, ended = storage_daemon.running() if monitors else {}, 0
        for monitor in monitors:
            daemon = StorageDaemon(monitor, running)
            ended += daemon.pid is not None
            daemon.stop(serving.GRACEFUL_S)
        for socket in (state_dir / connectors.SOCKETS).glob("*"):
            relay.remove_files(socket)
        return [f"{ended} storage daemon{'s' * (ended > 1)}"] if ended else []


def remove_volumes(state_dir: Path) -> list[str]:
    """All of them, wherever their pools are. A line for each pool that had some. Can be repeated."""
    with _errors():
        records, removed = Records(state_dir), []
        records.open()
        for pool in backends("this machine", list(records.pools().values()), simulated=False):
            if pool.kind.shared:
                continue
            ids = [one.volume.id for one in records.all() if one.volume.backend == pool.name and one.state != "deleted"]
            pool.kind.remove(pool.name, pool.argument, state_dir, [*ids, *records.damaged])
            for volume_id in ids:
                records.forget(volume_id)
            removed += [f"{len(ids)} volume{'s' * (len(ids) > 1)} of the pool {pool.name}"] if ids else []
        return removed


@contextlib.contextmanager
def _errors() -> Iterator[None]:
    try:
        yield
    except (OSError, DriverError) as error:
        raise VolumeError(f"cannot clean up this host's volumes: {getattr(error, 'message', error)}") from error
