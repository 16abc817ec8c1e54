"""Describes a repository's backups for the controller's list of restore points."""

from __future__ import annotations

from collections.abc import Collection, Iterator
from contextlib import suppress
from functools import partial

from nova0.mesh.errors import MeshError
from nova0.objects.backup import ROOT_DEVICE
from nova0.objects.backup_plan import Point, Update
from nova0.processes.backups.client import Client
from nova0.repository.repository import Damaged, Repository
from nova0.system.failure import Failure


def updates(repository: Repository, known: Collection[str]) -> Iterator[Update]:
    """Yield the names of all backups, and then the contents of those that the controller does not know."""
    update, names = partial(Update, repository_id=repository.marker.id), repository.names()
    yield update(backups=names)
    for name in sorted(set(names).difference(known)):
        with suppress(Damaged):
            manifest = repository.manifest(name)
            point = partial(Point, backup=name, made_at=manifest.made_at)
            servers = [
                point(
                    server_id=id,
                    name=one.name,
                    devices=manifest.devices(id),
                    project_id=one.project_id,
                    volume_ids=tuple(manifest.volumes_of(id).values()),
                )
                for id, one in ((id, server.saved.instance) for id, server in manifest.servers.items())
            ]
            others = [
                point(kind="volume", server_id=id, name=one.name, devices=[ROOT_DEVICE], project_id=one.project_id)
                for id, one in ((id, volume.saved.label) for id, volume in manifest.volumes.items())
            ]
            others += [
                point(kind="share", server_id=id, name=one.share.name, devices=[], project_id=one.project_id)
                for id, one in manifest.shares.items()
            ]
            yield update(points=servers, other_points=others)
    yield update(protected=sorted(repository.protected()))


def refresh(client: Client, repository: Repository) -> None:
    """Report a command's changes if a plan uses the repository. After a failure, the plan's next job does that."""
    with suppress(Failure, MeshError, OSError):
        if (known := client.ask("backups.known", list[str] | None, repository_id=repository.marker.id)) is not None:
            for update in updates(repository, known):
                client.ask("backups.index", update=update)
