"""The firewall of one host: its tables, named with the cluster, kept as its networks and routers need them."""

from __future__ import annotations

import logging
from collections.abc import Sequence
from typing import NamedTuple

from nova0.host.network.firewall import frames, nft, packets, untracked
from nova0.host.network.firewall.packets import Carried, Ways
from nova0.host.network.kernel_events import KernelEvents
from nova0.objects.errors import NetworkError
from nova0.objects.network.routers import RouterView
from nova0.objects.network.topology import NetworkView

LOG = logging.getLogger(__name__)


class _Part(NamedTuple):
    """The bridge rules of one network, and the values that they were built from."""

    view: NetworkView
    untracked: frozenset[str]
    table: nft.Table


class Firewall:
    def __init__(self, host: str, cluster_id: str) -> None:
        self.host, self._name = host, nft.table_name(cluster_id)
        self.events: KernelEvents | None = None  # of the host, once it is open
        self._loaded: nft.Ruleset | None = None  # None: what the kernel has is not known
        self._parts: dict[str, _Part] = {}
        self._may_skip_conntrack = False
        self._foreign_rules = (-1, True)  # This is `events.foreign_changes` at the last listing, and the result.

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

    def is_outdated(self) -> bool:
        """Return whether the rules must be loaded again, because they were changed or a firewall started or stopped."""
        views = [part.view for part in self._parts.values()]
        return not self.is_intact() or self._can_skip_conntrack(views) != self._may_skip_conntrack

    def _can_skip_conntrack(self, views: Sequence[NetworkView]) -> bool:
        """Return whether this host has a port without port security, and no firewall that may depend on conntrack."""
        if self.events is None or all(port.port_security for view in views for port in view.ports):
            return False
        if self._foreign_rules[0] != self.events.foreign_changes:
            self._foreign_rules = (self.events.foreign_changes, untracked.has_foreign_nft_rules())
        return not self._foreign_rules[1] and not untracked.has_legacy_iptables()

    def ruleset(self, carried: Sequence[Carried], routers: Sequence[RouterView], ways: Ways) -> nft.Ruleset:
        """Nothing where nothing is carried. Raises NetworkError."""
        parts = {}
        for view in (one.view for one in carried):
            known = self._parts.get(view.id)
            macs = untracked.macs(view) if self._may_skip_conntrack else frozenset()
            if not known or known.view is not view or known.untracked != macs:
                known = _Part(view, macs, frames.of_network(view, macs))
            parts[view.id] = known
        self._parts = parts
        if not carried and not routers:
            return {}
        bridged = frames.table(part.table for part in parts.values())
        return {"bridge": bridged, "inet": packets.table(carried, routers, ways)}

    def load(
        self, carried: Sequence[Carried], routers: Sequence[RouterView], ways: Ways, nics: nft.Table | None = None
    ) -> None:
        """Load the rules, incrementally if the loaded state is known. `nics` is the table that separates the physical
        NICs, if one is needed. Raises NetworkError, in which case nothing has changed."""
        known, self._loaded = self._loaded if self.is_intact() else None, None
        before, self._may_skip_conntrack = self._parts, self._can_skip_conntrack([one.view for one in carried])
        wanted = self.ruleset(carried, routers, ways) | ({"ip": nics} if nics else {})
        for one in carried:
            if old := before.get(one.view.id):
                zone, new = packets.ZONES_FROM + one.number, self._parts[one.view.id]
                untracked.delete_stale_entries(one.view, zone, old.untracked, new.untracked)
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
