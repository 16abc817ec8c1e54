"""Finds the host on which a new server's volume is fastest. Everything here runs inside a transaction."""

from __future__ import annotations

from oslo_config import cfg

from nova0.config import CONF, declare
from nova0.controller.db.compute_tables import HostRow, InstanceRow
from nova0.controller.volume import attachments
from nova0.controller.volume.tables import VolumeRow
from nova0.objects.instance import opts_in
from nova0.objects.states import TaskState

declare(
    [
        cfg.BoolOpt(
            "prefer_server_host",
            default=True,
            help="Place a volume that is created with a server on that server's host, if the host has a suitable pool. "
            "This does not apply to servers that are evacuated automatically, whose volumes must outlive their host.",
        )
    ],
    group="volume",
)


def is_undecided(volume: VolumeRow) -> bool:
    """Return whether the volume's server is still waiting for the scheduler to choose its host."""
    server = _server_of(volume)
    return server is not None and server.host is None and server.task_state == TaskState.SCHEDULING


def preferred(volume: VolumeRow) -> str | None:
    """Return the host of the volume's server, or None if the volume should be placed without regard to it."""
    server = _server_of(volume)
    host = HostRow.one("host", server.host) if server and server.host else None
    if server is None or host is None or opts_in(server.metadata or {}, bool(host.state.get("auto_evacuate"))):
        return None
    return server.host


def _server_of(volume: VolumeRow) -> InstanceRow | None:
    if not CONF.volume.prefer_server_host or volume.snapshot_id or volume.source_volume_id:
        return None
    ids = [one.server_id for one in attachments.of_volume(volume.id) if attachments.is_a_guests(one) and one.server_id]
    server = InstanceRow.one("uuid", ids[0]) if ids else None
    return server if server and server.deleted_at is None else None
