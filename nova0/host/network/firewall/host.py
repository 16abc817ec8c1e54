"""The firewall of one host: its tables, named with the cluster, kept as its networks and routers need them."""

from __future__ import annotations

import logging
from collections.abc import Sequence

from nova0.host.network.firewall import frames, nft, packets
from nova0.host.network.firewall.packets import Carried, Ways
from nova0.host.network.kernel_events import KernelEvents
from nova0.objects.errors import NetworkError
from nova0.objects.network.routers import RouterView
from nova0.objects.network.topology import NetworkView

LOG = logging.getLogger(__name__)


class Firewall:
    def __init__(self, host: str, cluster_id: str) -> None:
        self.host, self._name = host, nft.table_name(cluster_id)
        self.events: KernelEvents | None = None  # of the host, once it is open
        self._loaded: nft.Ruleset | None = None  # None: what the kernel has is not known
        self._parts: dict[str, tuple[NetworkView, nft.Table]] = {}

    @property
    def has_rules(self) -> bool:
        return bool(self._loaded)

    def is_intact(self) -> bool:
        """Whether the tables are as this process loaded them."""
        if self.events is not None and self.events.rules() and self._loaded:
            LOG.warning(
                "%s: the firewall rules of guest networks were changed outside nova0; reloading them", self.host
            )
            self._loaded = None
        return self._loaded is not None

    def ruleset(self, carried: Sequence[Carried], routers: Sequence[RouterView], ways: Ways) -> nft.Ruleset:
        """Nothing where nothing is carried. Raises NetworkError."""
        parts = {}
        for view in (one.view for one in carried):
            known = self._parts.get(view.id)
            parts[view.id] = known if known and known[0] is view else (view, frames.of_network(view))
        self._parts = parts
        if not carried and not routers:
            return {}
        bridged = frames.table(part for _, part in parts.values())
        return {"bridge": bridged, "inet": packets.table(carried, routers, ways)}

    def load(
        self, carried: Sequence[Carried], routers: Sequence[RouterView], ways: Ways, nics: nft.Table | None = None
    ) -> None:
        """Load the rules, incrementally if the loaded state is known. `nics` is the table that separates the physical
        NICs, if one is needed. Raises NetworkError, in which case nothing has changed."""
        wanted = self.ruleset(carried, routers, ways) | ({"ip": nics} if nics else {})
        known, self._loaded = self._loaded if self.is_intact() else None, None
        if known and known.keys() - wanted.keys():  # An incremental change cannot delete a table.
            known = None
        if known and wanted:
            try:
                nft.load(self.host, nft.changes(self._name, known, wanted))
            except NetworkError as error:
                LOG.warning("%s; reloading all rules instead", error)
                known = None
        if not (known and wanted):
            nft.load(self.host, nft.whole(self._name, wanted))
        if self.events is None or self.events.rules() <= 1:  # else others changed them at the same time
            self._loaded = wanted
