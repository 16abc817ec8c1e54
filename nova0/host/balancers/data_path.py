"""Builds, adopts and repairs the parts of one load balancer, in an order that interrupts no traffic."""

from __future__ import annotations

import logging
import time
from collections.abc import Sequence
from contextlib import suppress

import msgspec

from nova0.host.balancers import firewall, interfaces, udp
from nova0.host.balancers.config import Config
from nova0.host.balancers.counters import Counters
from nova0.host.balancers.haproxy import Haproxy
from nova0.host.balancers.interfaces import HostNetworks, Interface
from nova0.host.balancers.probes import Probes
from nova0.host.balancers.relayed import Relay
from nova0.host.features import slots
from nova0.host.network.firewall import nft
from nova0.host.network.gateway import Namespaces
from nova0.objects.errors import NetworkError
from nova0.objects.network.balancers import BalancerState, BalancerView
from nova0.system import atomic_file

LOG = logging.getLogger(__name__)
SLOW_POLL_S = 5.0


class _Applied(msgspec.Struct):
    view: BalancerView | None = None
    digest: str = ""  # This identifies the configuration that HAProxy runs. It is empty if none was ever needed.
    rules: nft.Ruleset = {}


class _Observed(msgspec.Struct):
    healthy: dict[str, bool] = {}
    counters: Counters = msgspec.field(default_factory=Counters)


class DataPath:
    """The namespace, rules and processes. Its methods raise BalancerError, NetworkError and OSError."""

    def __init__(self, balancer_id: str, networks: HostNetworks, slot: slots.Slot) -> None:
        """Adopt what runs in the slot, or create an empty namespace."""
        self._id, self._networks, self._slot = balancer_id, networks, slot
        self._namespaces = Namespaces(networks.host, slot.path)
        self._applied, self._observed = _Applied(), _Observed()
        self._saved: dict[str, bytes] = {}
        if found := self._namespaces.find(balancer_id):
            with suppress(FileNotFoundError, msgspec.DecodeError):
                self._observed = msgspec.json.decode((slot.path / "observed.json").read_bytes(), type=_Observed)
                self._applied = msgspec.json.decode((slot.path / "applied.json").read_bytes(), type=_Applied)
            try:
                nft.load(networks.host, f"list chain inet {nft.NAMESPACE_TABLE} clients\n", found.path)
            except NetworkError:  # The rules were removed while no agent ran.
                self._applied.rules = {}
        else:
            slot.daemon.stop()
            (slot.path / "applied.json").unlink(missing_ok=True)
        self._namespace = found or self._namespaces.make(balancer_id)
        self._haproxy, self._probes = Haproxy(slot, self._observed.counters), Probes(self._namespace)
        self._relay = Relay(slot, self._namespace.path)
        self._config: Config | None = None
        self._connected: list[Interface] | None = None
        self._rule_inputs: object = None
        self._slow_poll_at = 0.0

    @property
    def view(self) -> BalancerView | None:
        """Return the last view that was applied successfully."""
        return self._applied.view

    def apply(self, view: BalancerView) -> None:
        """Switch to a view, unless HAProxy must wait. After a failure, `maintain` restores the last view."""
        config, previous = Config(view), self.view or view
        if self.view and config.digest != self._applied.digest and not self._haproxy.may_reload():
            return
        self._namespaces.keep(self._id)
        port_ids = list(dict.fromkeys((*view.port_ids, *previous.port_ids)))
        self._load_rules(previous, port_ids)  # No port is ever connected without rules.
        self._connect(port_ids)
        self._run_haproxy(config)
        self._load_rules(view, view.port_ids)
        self._applied.view = view
        self._use(config)
        self._save("applied.json", self._applied)

    def maintain(self) -> None:
        """Collect health and counters, act on the health, and repair what has died or was changed."""
        assert self.view is not None
        view, healthy = self.view, self._observed.healthy
        config = self._config or self._use(Config(view))
        rules_changed, devices_changed = self._namespaces.changed()
        if rules_changed:
            self._applied.rules, self._rule_inputs = {}, None
        if devices_changed:
            self._connected = None
        self._probes.step(healthy)
        self._haproxy.poll(config, healthy)
        self._load_rules(view, view.port_ids)
        self._connect(view.port_ids)
        self._run_haproxy(config)
        if time.monotonic() >= self._slow_poll_at:
            self._slow_poll_at = time.monotonic() + SLOW_POLL_S
            self._namespaces.keep(self._id)
            self._count_udp()
            for port, _, is_physical in self._networks.interfaces(view.port_ids):
                if is_physical:  # A former host that returns can attract the MAC address until it gives up.
                    self._networks.announce(self._networks.views[port.network_id], port.mac)
        self._save("observed.json", self._observed)

    def state(self) -> BalancerState:
        """Return the state of the applied view."""
        assert self.view is not None
        counters = self._observed.counters
        return BalancerState(
            id=self._id,
            revision=self.view.revision,
            healthy=dict(self._observed.healthy),
            counted_since=counters.since,
            statistics=counters.totals([one.id for one in self.view.listeners]),
        )

    def disconnect(self) -> None:
        """Delete the devices now, because closing sockets can keep a namespace alive for minutes."""
        self._slot.daemon.stop()  # Clients are notified while the devices still exist.
        interfaces.connect(self._networks, self._namespace, ())

    def close(self) -> None:
        """Close this process's descriptors and leave everything running."""
        self._haproxy.close()
        self._probes.close()
        self._namespaces.close()

    def _use(self, config: Config) -> Config:
        self._config = config
        self._probes.configure(config.view)
        monitored = {member.id for pool in config.view.pools if pool.monitor for member in pool.members}
        for member_id in self._observed.healthy.keys() - monitored:
            del self._observed.healthy[member_id]
        return config

    def _connect(self, port_ids: Sequence[str]) -> None:
        if self._connected != (wanted := self._networks.interfaces(port_ids)):
            self._connected = None
            interfaces.connect(self._networks, self._namespace, port_ids)
            self._namespaces.events[self._id].devices()  # This discards the events of our own changes.
            self._connected = wanted

    def _run_haproxy(self, config: Config) -> None:
        digest = self._applied.digest
        if (config.is_needed or digest) and (digest != config.digest or not self._haproxy.runs()):
            if digest == config.digest:
                LOG.warning("%s: the HAProxy of load balancer %s has exited", self._networks.host, self._id)
            self._haproxy.start(config, self._namespace.path)
            self._applied.digest = config.digest
            self._save("applied.json", self._applied)

    def _load_rules(self, view: BalancerView, port_ids: Sequence[str]) -> None:
        healthy, inside = dict(self._observed.healthy), self._namespace.path
        inputs = view, self._networks.interfaces(port_ids), self._networks.host_addresses(), healthy
        if inputs == self._rule_inputs and not self._relay.has_exited():
            return
        self._relay.configure(*inputs[:2])
        old, new = self._applied.rules, firewall.rules(*inputs)
        if old != new:
            if old:
                self._count_udp()
            self._applied.rules, self._rule_inputs = {}, None  # After a failure, the whole table is replaced.
            self._save("applied.json", self._applied)
            text = nft.changes(nft.NAMESPACE_TABLE, old, new) if old else nft.whole(nft.NAMESPACE_TABLE, new)
            nft.load(self._networks.host, text, inside)
            self._namespaces.events[self._id].rules()
            self._applied.rules = new
            kept = {one.id for one in udp.listeners(view) if old}
            for listener in udp.listeners(self.view or view):
                if listener.id not in kept:
                    self._observed.counters.finish(listener.id)
            self._save("applied.json", self._applied)
        if udp.listeners(self.view or view):
            udp.remove_stale_flows(view, healthy, inside)
        self._rule_inputs = inputs

    def _count_udp(self) -> None:
        if self.view and udp.listeners(self.view):
            for listener_id, statistics in udp.statistics(self.view, self._namespace.path).items():
                self._observed.counters.update(listener_id, {listener_id: statistics})

    def _save(self, name: str, value: msgspec.Struct) -> None:
        """Store a value for the next agent, readable only by root."""
        if self._saved.get(name) != (encoded := msgspec.json.encode(value)):
            atomic_file.write(self._slot.path / name, encoded, sync=False)
            self._saved[name] = encoded
