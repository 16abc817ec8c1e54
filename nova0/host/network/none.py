"""A network driver that only records what it is given and touches no device: for the fake driver and for tests of the
rest."""

from __future__ import annotations

import logging
from collections.abc import Collection, Sequence
from pathlib import Path

import gevent
import msgspec

from nova0.host.network.namespace import Namespace
from nova0.host.network.network_driver import NetworkDriver
from nova0.objects.errors import NetworkError, NotSupported
from nova0.objects.host import Carries
from nova0.objects.network.routers import RouterView
from nova0.objects.network.topology import NetworkView, Port
from nova0.system import atomic_file

LOG = logging.getLogger(__name__)


class _Plugged(msgspec.Struct):
    network_id: str
    tap: str
    mac: str


class _Recorded(msgspec.Struct):
    revisions: dict[str, int] = {}
    bridges: dict[str, str] = {}
    plugged: dict[str, _Plugged] = {}


class NoopNetworkDriver(NetworkDriver):
    """`state_dir`/fake-networks.json outlives the process unless `persist` is off, as devices would."""

    is_simulated = True

    def __init__(
        self, host: str, state_dir: Path, persist: bool = True, physical_networks: Collection[str] = ()
    ) -> None:
        super().__init__()
        self._carries = Carries(physical_networks=dict.fromkeys(physical_networks, 1500))
        self.host, self._file, self._persist = host, state_dir / "fake-networks.json", persist
        self._recorded = _Recorded()
        self._routers: dict[str, RouterView] = {}
        self._saving: gevent.Greenlet | None = None

    def open(self) -> None:
        if self._persist and self._file.exists():
            try:
                self._recorded = msgspec.json.decode(self._file.read_bytes(), type=_Recorded)
            except (OSError, msgspec.DecodeError) as error:
                LOG.warning("%s: %s cannot be read (%s); requesting the networks again", self.host, self._file, error)

    def apply(self, view: NetworkView, *, even_older: bool = False) -> bool:
        if view.revision < self._recorded.revisions.get(view.id, -1) and not even_older:
            return False
        wanted = {port.id for port in view.ports}
        gone = [id_ for id_, port in self._recorded.plugged.items() if port.network_id == view.id and id_ not in wanted]
        if gone or self._recorded.revisions.get(view.id) != view.revision:
            for port_id in gone:
                del self._recorded.plugged[port_id]
            self._recorded.revisions[view.id] = view.revision
            self._recorded.bridges[view.id] = view.bridge
            self._save()
        return True

    def route(self, routers: Sequence[RouterView]) -> None:
        self._routers = {view.id: view for view in routers}

    def routers(self) -> dict[str, RouterView]:
        return self._routers

    def carries(self) -> Carries:
        return self._carries

    def plug(self, port: Port, *, veth: bool = False) -> None:
        if port.network_id not in self._recorded.revisions:
            raise NetworkError(
                f"{self.host}: plug {port.tap}: network {port.network_name} is not set up on this host: apply it first"
            )
        if port.id not in self._recorded.plugged:
            self._recorded.plugged[port.id] = _Plugged(port.network_id, port.tap, port.mac)
            self._save_soon()

    def unplug(self, port_id: str) -> None:
        if self._recorded.plugged.pop(port_id, None) is not None:
            self._save()

    def forget(self, network_id: str) -> None:
        if self._recorded.revisions.pop(network_id, None) is not None:
            self._recorded.bridges.pop(network_id, None)
            self._recorded.plugged = {i: p for i, p in self._recorded.plugged.items() if p.network_id != network_id}
            self._save()

    def namespace(self, network_id: str) -> Namespace:
        raise NotSupported(
            f"{self.host}: this host's networks are simulated (network_driver=none), so guests are unreachable"
        )

    def shield(self, addresses: frozenset[str]) -> None:
        pass

    def carried(self) -> dict[str, int]:
        return dict(self._recorded.revisions)

    def inventory(self) -> dict[str, list[str]]:
        plugged = self._recorded.plugged
        return {
            "taps": sorted(port.tap for port in plugged.values()),
            "bridges": sorted(self._recorded.bridges.values()),
            "leases": sorted(port.mac for port in plugged.values()),
            "rules": sorted(plugged),
        }

    def close(self) -> None:
        self._save()

    def _save_soon(self) -> None:
        """Once for all that are plugged in one turn of the loop, since a host may take up ten thousand. What a kill
        loses is plugged again."""
        if self._saving is None:
            self._saving = gevent.spawn(self._save)

    def _save(self) -> None:
        self._saving = None
        if not self._persist:
            return
        atomic_file.write(self._file, msgspec.json.encode(self._recorded), sync=False)
