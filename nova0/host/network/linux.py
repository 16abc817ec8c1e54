"""Networks on a Linux host: bridges, taps, VXLAN, namespaces, dnsmasq and nft, all this cluster's own.

Puts the parts in order and remembers what was applied; how each part is done is in a module of its own.
"""

from __future__ import annotations

import _socket
import contextlib
import logging
import os
import shutil
import signal
from collections.abc import Callable
from functools import partial
from pathlib import Path

import msgspec
from gevent.lock import RLock

from nova0 import atomic_file
from nova0.host.network import links, nft, requirements
from nova0.host.network.bridge import Bridges, same_network
from nova0.host.network.dnsmasq import Dhcp, Place
from nova0.host.network.gateway import UPLINKS, Gateways
from nova0.host.network.kernel_events import KernelEvents
from nova0.host.network.namespace import Namespace
from nova0.host.network.network_driver import NetworkDriver, refuse_ipv6
from nova0.objects.errors import NetworkError
from nova0.objects.fields import one_line
from nova0.objects.host import Trouble
from nova0.objects.network import NetworkView, Port, kept_view

LOG = logging.getLogger(__name__)
MEMBERS = "members"  # a file: addresses of the cluster's machines as last received, good until they come again
HOST = ""  # in place of a network's id


class LinuxNetworkDriver(NetworkDriver):
    """`state_dir`/networks/<id>/ holds each network's view, number, dnsmasq files and leases. `tunnel_address` is
    this host's own end of every VXLAN tunnel ("" = no tunnels). `guest_nat`: what guests reach beyond their network
    (see the option)."""

    def __init__(
        self, host: str, cluster_id: str, state_dir: Path, tunnel_address: str = "", *, guest_nat: str = nft.INTERNET
    ) -> None:
        super().__init__()
        self.host, self.cluster_id = host, cluster_id
        self.tunnel_address, self.guest_nat = tunnel_address, guest_nat
        self.directory = state_dir / "networks"
        self._forwarding = requirements.Forwarding(self.directory)
        self._bridges = Bridges(host, cluster_id, tunnel_address)
        self._gateways = Gateways(host, cluster_id, self.directory, nat=guest_nat != nft.NONE)
        self._views: dict[str, NetworkView] = {}
        self._built: dict[str, NetworkView] = {}  # those this process built whole, as it last did
        self._namespaces: dict[str, Namespace] = {}
        self._members: frozenset[str] = frozenset()
        self._kernel_events: KernelEvents | None = None  # of the host
        self._inside: dict[str, KernelEvents] = {}  # of networks' namespaces
        self._there: dict[str, links.Seen] = {}  # what was in them when the kernel last reported a change
        self._seen = links.Seen()  # what was on the host then
        self._loaded = True  # the host's rules are as this process loaded them, if it did
        self._doubted: set[str] = set()  # networks whose gateway's rules may not be as they were loaded
        self._new: set[str] = set()  # networks with a new namespace, until their gateway is built in it
        self._broken: dict[str, str] = {}  # networks, or HOST, that could not be mended, and why
        self._lock = RLock()

    def open(self) -> None:
        requirements.check(self.host)
        self.directory.mkdir(parents=True, exist_ok=True)
        self._kernel_events = KernelEvents(nft.table_name(self.cluster_id))
        there = {d.id for d in links.devices(self.host, self.cluster_id).values() if d.kind == "network"}
        with self._lock:
            for path in self.directory.glob("*/view.json"):
                try:
                    view = kept_view(path.read_bytes())
                except (OSError, msgspec.DecodeError) as error:
                    LOG.warning("%s: %s cannot be read (%s); its network is asked for again", self.host, path, error)
                    continue
                if view.id != path.parent.name:
                    LOG.warning("%s: %s is of another network; it is asked for again", self.host, path)
                elif view.id in there:  # else the machine was restarted: asked for again
                    self._views[view.id] = view
            with contextlib.suppress(OSError):
                self._members = nft.ipv4_of((self.directory / MEMBERS).read_text().split())
            if self._views:
                try:
                    self._load_rules()
                except NetworkError as error:  # what is loaded stays, and each network is taken up by itself
                    LOG.error("%s; all networks are asked for again", error)
                    self._views.clear()
                self.tend()

    def apply(self, view: NetworkView) -> bool:
        refuse_ipv6(view.name, (ip for one in view.neighbours for ip in one.addresses))
        refuse_ipv6(view.name, (one.ip for port in view.ports for one in port.addresses))
        with self._lock:
            known = self._views.get(view.id)
            if known is not None and view.revision < known.revision:
                return False
            if known == view == self._built.get(view.id) and view.id not in self._broken:
                return True  # `tend` sees to it that it stays so
            built = self._built.pop(view.id, None)
            small = built is not None and built.revision < view.revision and same_network(built, view)
            if built is not None and small and self._place(view) is not None:
                self._bridges.update(built, view)
                gone = {port.id for port in built.ports} - {port.id for port in view.ports}
                if gone:
                    self._bridges.unplug(gone)
            else:  # first time, another shape, or asked again for the same: look at everything
                self._build(view)
                self._unplug_others(view)
            self._bridges.applied(view)
            # the view is recorded before what follows: a crash in between is mended by tend() or asked again
            self._views[view.id] = view
            self._keep(view)
            try:
                self._load_rules()
            except NetworkError:  # rules are loaded for all networks at once: this one must not keep others from theirs
                self._put_back(view.id, known)
                raise
            self._serve(view)
            self._built[view.id] = view
            self._broken.pop(view.id, None)
            return True

    def plug(self, port: Port) -> None:
        refuse_ipv6(port.network_name, (one.ip for one in port.addresses))
        with self._lock:
            view = self._views.get(port.network_id)
            if view is None:
                raise NetworkError(
                    f"{self.host}: plug {port.tap}: network {port.network_name} is not carried here: apply it first"
                )
            if all(other.id != port.id for other in view.ports):  # else the view knows its rules better
                self._change_ports(view, (*view.ports, port))
            self._bridges.plug(port, view.bridge)

    def redirect(self, port: Port, tunnel_address: str | None) -> None:
        if tunnel_address is not None or self._bridges.is_redirected(port):
            with self._lock:
                if view := self._views.get(port.network_id):
                    self._bridges.redirect(view, port, tunnel_address)

    def unplug(self, port_id: str) -> None:
        with self._lock:
            self._bridges.unplug({port_id})
            for view in list(self._views.values()):
                if gone := next((port for port in view.ports if port.id == port_id), None):
                    self.redirect(gone, None)
                    self._change_ports(view, tuple(port for port in view.ports if port.id != port_id))

    def forget(self, network_id: str) -> None:
        with self._lock:
            self._dhcp(network_id).stop()
            self._built.pop(network_id, None)
            self._bridges.remove(network_id)
            self._gateways.forget(network_id)
            self._let_go(network_id)
            self._broken.pop(network_id, None)
            if self._views.pop(network_id, None) is not None or not self._views:
                self._load_rules()
            if "/" not in network_id and network_id not in ("", ".", ".."):
                shutil.rmtree(self.directory / network_id, ignore_errors=True)

    def namespace(self, network_id: str) -> Namespace:
        held = self._namespaces.get(network_id)
        if held is None:
            raise NetworkError(f"{self.host}: network {network_id} is not carried here: ask a host that has it")
        return held

    def shield(self, addresses: frozenset[str]) -> None:
        with self._lock:
            members = nft.ipv4_of(addresses)
            if members == self._members:
                return
            before, self._members = self._members, members
            try:
                if self._views:
                    self._load_rules()
            except NetworkError:
                self._members = before
                raise
            text = "".join(f"{address}\n" for address in sorted(members))
            atomic_file.write(self.directory / MEMBERS, text, 0o644, sync=False)

    def troubles(self) -> list[Trouble]:
        remedy = "mend what it names: it is tried again every few seconds"
        return [Trouble(what=one_line(f"can't be mended: {why}"), remedy=remedy) for why in self._broken.values()]

    def loose(self) -> set[str]:
        taps = self._seen.devices
        ports = [port for view in self._views.values() for port in view.ports]
        return {port.id for port in ports if port.tap not in taps or not taps[port.tap].carrier}

    def carried(self) -> dict[str, int]:
        return {view.id: view.revision for view in self._views.values()}

    def inventory(self) -> dict[str, list[str]]:
        known = links.devices(self.host, self.cluster_id).values()
        macs = {mac for path in self.directory.glob("*") for mac in Dhcp(self.host, path).macs()}
        rules = (
            {port.id for view in self._views.values() for port in view.ports} if nft.loaded(self.cluster_id) else set()
        )
        return {
            "taps": sorted(device.name for device in known if device.kind == "port"),
            "bridges": sorted(device.name for device in known if device.kind == "network"),
            "leases": sorted(macs),
            "rules": sorted(rules),
        }

    def sweep(self) -> list[str]:
        """Take everything of this cluster off the machine, also what there is no record of; needs no `open`.
        Returns a line for each thing removed. Forwarding is turned off again if it was nova0 that turned it on."""
        with self._lock:
            here = links.devices(self.host, self.cluster_id).values()
            kept = [path.name for path in self.directory.glob("*") if path.is_dir()]
            networks = sorted({device.id for device in here if device.kind != "port"} | set(kept))
            strays = Dhcp.strays(self.directory)
            removed = [f"{device.kind} {device.name}" for device in here]
            rules = nft.loaded(self.cluster_id)
            for network_id in networks:
                if self._dhcp(network_id).pid() is not None:
                    removed.append(f"DHCP server of network {network_id}")
                self.forget(network_id)
            for pid in strays:  # also those whose files are lost
                with contextlib.suppress(ProcessLookupError):
                    os.kill(pid, signal.SIGKILL)
            self._bridges.unplug({device.id for device in here if device.kind == "port"})
            if rules:
                nft.load(self.host, nft.ruleset(self.cluster_id, [], nft.Ways()))
                removed.append(f"firewall tables {nft.table_name(self.cluster_id)}")
            if self._forwarding.turn_off():
                removed.append("forwarding (net.ipv4.ip_forward, which nova0 had turned on)")
            return removed

    def tend(self) -> bool:
        with self._lock:
            doubted, self._doubted = self._doubted, set()
            if self._kernel_events is not None and self._kernel_events.rules() and self._views:
                LOG.warning("%s: others changed the firewall rules of networks here; loaded again", self.host)
                self._loaded = False
            self._alone(HOST, "its firewall", self._mend_host)
            ruled = doubted | {network_id for network_id, events in self._inside.items() if events.rules()}
            moved = {network_id for network_id, events in self._inside.items() if events.devices()}
            for network_id in moved:
                self._there.pop(network_id, None)
            unsure = ruled | moved | self._broken.keys() | (self._views.keys() - self._built.keys())
            look = self._kernel_events is None or self._kernel_events.devices() or bool(unsure & self._views.keys())
            if look:
                self._seen = self._renamed_back(self._look())
            for view in list(self._views.values()):
                mend = partial(self._mend, view, look=look, rules=view.id in ruled)
                self._alone(view.id, f"network {view.name}", mend)
            return look

    def close(self) -> None:
        for network_id in list(self._namespaces):
            self._let_go(network_id)
        if self._kernel_events is not None:
            self._kernel_events.close()
            self._kernel_events = None

    def _alone(self, subject: str, name: str, mend: Callable[[], None]) -> None:
        """What can't be mended is logged once, and tried again; it keeps nothing else waiting."""
        try:
            mend()
            self._broken.pop(subject, None)
        except (NetworkError, OSError) as error:
            if self._broken.get(subject) != f"{name}: {error}":
                LOG.error("%s: %s: %s", self.host, name, error)
            self._broken[subject] = f"{name}: {error}"

    def _mend_host(self) -> None:
        if any(self._gateways.has_uplink(view) for view in self._views.values()):
            self._forwarding.turn_on()
        if self._views and not self._loaded:
            self._load_rules()

    def _mend(self, view: NetworkView, *, look: bool, rules: bool) -> None:
        """`look`: compare what there is with the view, else only whether DHCP runs; `rules`: others changed those of
        its gateway."""
        missing = self._missing(view) if look else []
        if missing or rules:
            why = "; ".join(missing[:3]) or "the firewall rules of its gateway"
            LOG.warning("%s: others changed network %s; it is mended: %s", self.host, view.name, why)
        if missing or rules or view.id not in self._built:
            self._built.pop(view.id, None)  # until it is whole
            self._build(view)
            self._serve(view)
            self._built[view.id] = view
        elif (not self._dhcp(view.id).runs() or look) and self._serve(view):
            LOG.warning("%s: the DHCP server of network %s was gone; started again", self.host, view.name)

    def _missing(self, view: NetworkView) -> list[str]:
        """What iproute2 would have to do for the network to be as its view says."""
        held = self._held(view.id)
        if held is None:
            return ["its namespace"]
        there = self._there.get(view.id)
        if there is None:
            there = self._there[view.id] = links.look_inside(self.host, held.path)
        outer, inner = self._gateways.lacks(view, self._seen, there, held.path)
        if self._gateways.settle(view, held):
            inner.append("settings of its namespace")
        return [line for _, lines in self._bridges.lacks(view, self._seen) for line in lines] + outer + inner

    def _look(self) -> links.Seen:
        tunnels = bool(self.tunnel_address)
        return links.look(self.host, self.cluster_id, uplinks=str(UPLINKS), tunnels=tunnels)

    def _renamed_back(self, seen: links.Seen) -> links.Seen:
        """Devices that somebody gave another name have theirs again; what there is then."""
        names = {("port", port.id): port.tap for view in self._views.values() for port in view.ports}
        for view in self._views.values():
            names |= {("network", view.id): view.bridge, ("tunnel", view.id): view.vxlan}
            names |= {("door", view.id): view.door, ("uplink", view.id): view.uplink}
        lines = []
        for device in seen.devices.values():
            name = names.get((device.kind, device.id), device.name)
            if name not in (device.name, *seen.names):
                lines += [f"link set dev {device.name} down", f"link set dev {device.name} name {name}"]
                LOG.warning("%s: %s was renamed to %s; it has its name again", self.host, name, device.name)
        links.change_where_possible(self.host, "ip", lines)
        return self._look() if lines else seen

    def _build(self, view: NetworkView) -> None:
        """Everything of a network but DHCP and the host's rules."""
        if self._gateways.has_uplink(view):
            self._forwarding.turn_on()
        if (found := self._held(view.id)) is None:
            self._new.add(view.id)
        try:
            namespace = found or self._hold(view.id, Namespace.made())
        except OSError as error:
            raise NetworkError(f"{self.host}: building network {view.name}: {error}") from error
        seen = self._look()
        self._bridges.build(view, seen)
        self._gateways.build(view, seen, namespace)
        if self._inside[view.id].rules() > 1:
            self._doubted.add(view.id)  # others changed them at the same time
        if view.id in self._new:
            self._new.remove(view.id)
            self.on_rebuilt(view.id)

    def _held(self, network_id: str) -> Namespace | None:
        """The network's namespace, as held by this process or kept by an earlier one's dnsmasq."""
        held = self._namespaces.get(network_id)
        if held is None:
            pid = self._dhcp(network_id).pid()
            held = Namespace.of_process(pid) if pid is not None else None
            if held is not None:
                self._hold(network_id, held)
        return held

    def _hold(self, network_id: str, namespace: Namespace) -> Namespace:
        self._inside[network_id] = KernelEvents(nft.GATEWAY_TABLE, namespace)
        self._namespaces[network_id] = namespace
        return namespace

    def _let_go(self, network_id: str) -> None:
        self._there.pop(network_id, None)
        self._new.discard(network_id)
        for held in (self._inside.pop(network_id, None), self._namespaces.pop(network_id, None)):
            if held is not None:
                held.close()

    def _place(self, view: NetworkView) -> Place | None:
        """Where DHCP is served; None while there is no namespace or no leg in it."""
        held = self._held(view.id)
        if held is None:
            return None
        try:
            return Place.of(held.path, held.identity, held.run(lambda: _socket.if_nametoindex(view.leg)))
        except OSError:
            return None

    def _serve(self, view: NetworkView) -> bool:
        """DHCP as the view says; returns whether there was none on that device."""
        place, dhcp = self._place(view), self._dhcp(view.id)
        if place is None:  # deleted a moment ago
            self._build(view)
            place = self._place(view)
        if place is None:
            raise NetworkError(f"{self.host}: network {view.name}: its gateway is deleted again and again: by whom?")
        missing = not dhcp.serves(place)
        dhcp.serve(view, place)
        return missing

    def _dhcp(self, network_id: str) -> Dhcp:
        return Dhcp(self.host, self.directory / network_id)

    def _change_ports(self, view: NetworkView, ports: tuple[Port, ...]) -> None:
        changed = msgspec.structs.replace(view, ports=ports)
        self._views[view.id] = changed
        if view.id in self._built:
            self._built[view.id] = msgspec.structs.replace(self._built[view.id], ports=ports)
        self._keep(changed)
        try:
            self._load_rules()
        except NetworkError:
            self._put_back(view.id, view)
            raise
        self._serve(changed)

    def _unplug_others(self, view: NetworkView) -> None:
        """Taps on this bridge whose port the view does not know."""
        wanted = {port.id for port in view.ports}
        known = links.devices(self.host, self.cluster_id).values()
        gone = {d.id for d in known if d.kind == "port" and d.master == view.bridge and d.id not in wanted}
        if gone:
            self._bridges.unplug(gone)

    def _load_rules(self) -> None:
        views = sorted(self._views.values(), key=lambda view: view.id)
        carried = [nft.Carried(view, self._gateways.number(view.id), self._gateways.pair(view)) for view in views]
        ends = nft.ipv4_of(neighbour.tunnel_address for view in views for neighbour in view.neighbours)
        ways = nft.Ways(self.guest_nat, self._members | ends, self._forwarding.ours_alone())
        if self._kernel_events is not None:
            self._kernel_events.rules()  # what was changed before is replaced
        self._loaded = False
        nft.load(self.host, nft.ruleset(self.cluster_id, carried, ways))
        # else others changed them at the same time
        self._loaded = self._kernel_events is None or self._kernel_events.rules() <= 1

    def _keep(self, view: NetworkView) -> None:
        if "/" in view.id or view.id in ("", ".", ".."):
            raise NetworkError(f"{self.host}: {view.id!r} cannot name a network's folder")
        place = self.directory / view.id
        place.mkdir(parents=True, exist_ok=True)
        atomic_file.write(place / "view.json", msgspec.json.encode(view))

    def _put_back(self, network_id: str, before: NetworkView | None) -> None:
        """What was carried before a view whose rules the kernel refused."""
        self._built.pop(network_id, None)
        if before is not None:
            self._views[network_id] = before
            self._keep(before)
        else:
            del self._views[network_id]
            (self.directory / network_id / "view.json").unlink(missing_ok=True)
