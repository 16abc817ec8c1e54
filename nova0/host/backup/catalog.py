"""Describes this host's servers and volumes, so that they can be exported without a controller."""

from __future__ import annotations

from nova0.host.guests.guests import Guests
from nova0.host.volumes.volumes import Volumes
from nova0.objects.backup import Item, SavedServer, SavedVolume
from nova0.objects.volume import VolumeLabel


class HostCatalog:
    """Implements agents.capture.Catalog from the host's records."""

    def __init__(self, guests: Guests, volumes: Volumes) -> None:
        self._guests, self._volumes = guests, volumes

    def items(self) -> list[Item]:
        servers = [Item(kind="server", id=one.uuid, name=one.instance.name) for one in self._guests.records.all()]
        return servers + [Item(kind="volume", id=one.label.id, name=one.label.name) for one in self._all_volumes()]

    def server(self, id: str) -> SavedServer | None:
        record = self._guests.records.get(id)
        return SavedServer(instance=record.instance, host=self._guests.host, runs=record.run) if record else None

    def volume(self, id: str) -> SavedVolume | None:
        copies = [one for one in self._all_volumes() if one.label.id == id]
        return max(copies, key=lambda one: one.volume.generation, default=None)

    def _all_volumes(self) -> list[SavedVolume]:
        return [
            SavedVolume(volume=one, label=one.label or VolumeLabel(id=one.id), host=self._guests.host)
            for one in self._volumes.held()
        ]
