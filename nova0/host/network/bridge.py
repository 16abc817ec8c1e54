"""One network's devices on this host: bridge, tunnel and taps, brought from what is to what a view says.

They only carry frames: the host has no address on them. What has one is in gateway.py.
"""

from __future__ import annotations

import logging
from collections.abc import Iterable

from msgspec.structs import replace

from nova0.host.network import links
from nova0.host.network.firewall.packets import VXLAN_PORT
from nova0.host.network.namespace import settle
from nova0.objects.fields import reachable
from nova0.objects.network.topology import Neighbour, NetworkView, Port, link_local

LOG = logging.getLogger(__name__)
# nf_call_iptables: what is bridged here, and only here, passes the stateful rules
BRIDGE = {"stp_state": 0, "forward_delay": 0, "mcast_snooping": 0, "nf_call_iptables": 1, "nf_call_ip6tables": 1}


class Bridges:
    """`tunnel_address` "" makes no tunnels: the network ends at this host."""

    def __init__(self, host: str, cluster_id: str, tunnel_address: str) -> None:
        self.host, self.cluster_id, self.tunnel_address = host, cluster_id, tunnel_address
        self._moved: dict[str, dict[Neighbour, str]] = {}  # network -> a port as its view has it -> where it is
        self._passing_on: dict[str, str] = {}  # port id -> the tunnel that sends back out what comes for it

    def build(self, view: NetworkView, seen: links.Seen) -> None:
        """Bridge, tunnel, entries for what is elsewhere; taps that are there are put on it."""
        for program, lines in [("ip", []), *self.lacks(view, seen)]:
            links.change(self.host, f"building network {view.name}", program, lines)
            if view.subnets6:  # else the tunnel takes no entries for IPv6; it has no address by that
                settle({f"ipv6/conf/{view.vxlan}/disable_ipv6": 0})

    def lacks(self, view: NetworkView, seen: links.Seen) -> list[tuple[str, list[str]]]:
        """What a program of iproute2 is to do so that the network's devices are as the view says; nothing where they
        are. Raises NetworkError for a name that is another's."""
        lines = self._bridge(view, seen)
        for port in view.ports:
            if (tap := seen.devices.get(port.tap)) is not None:  # else its guest does not run
                lines += links.brought(tap, port.tap, mtu=port.mtu, master=view.bridge)
        if not self.tunnel_address or view.segment:
            return [("ip", lines)] if lines else []
        known = seen.devices.get(view.vxlan)
        ends = {"id": view.vni, "local": self.tunnel_address, "port": VXLAN_PORT}
        if known is None:
            seen.check_free(self.host, view.vxlan)
        elif links.differing(ends, known.settings):  # this host had another address
            lines.append(f"link del dev {view.vxlan}")
            known = None
        lines += self._tunnel(view, known)
        name, seen = view.vxlan, seen if known is not None else links.Seen()
        before = (seen.sent.get(name, {}), seen.answered.get(name, {}))
        batches = [("ip", lines), *self._entries(view, before, seen.bridged.get(name, set()), self._far(view))]
        batches.append(("bridge", links.flooding(name, seen.flooded.get(name, set()), self._peers(view))))
        return [(program, lines) for program, lines in batches if lines]

    def plug(self, port: Port, bridge: str, *, veth: bool = False) -> bool:
        """Put the port's device on its bridge, and return whether the device is new.

        It is a tap, or a veth pair whose other end is `port.peer`."""
        seen = links.look(self.host, self.cluster_id)
        known = seen.devices.get(port.tap)
        lines = []
        if known is None:
            seen.check_free(self.host, port.tap)
            if veth:
                seen.check_free(self.host, port.peer)
                lines.append(f"link add name {port.tap} type veth peer name {port.peer} mtu {port.mtu}")
            else:
                lines.append(f"tuntap add dev {port.tap} mode tap")
            lines.append(f'link set dev {port.tap} alias "{links.alias(self.cluster_id, "port", port.id)}"')
            lines.append(f"link set dev {port.tap} addrgenmode none")  # the host says nothing there
        lines += links.brought(known, port.tap, mtu=port.mtu, master=bridge)
        links.change(self.host, f"plug {port.tap}", "ip", lines)
        return known is None

    def unplug(self, port_ids: set[str]) -> None:
        known = links.devices(self.host, self.cluster_id).values()
        gone = [d.name for d in known if d.kind in ("port", "limit") and d.id in port_ids]
        links.change_where_possible(
            self.host, "ip", [*(f"link del dev {name}" for name in gone), *self._hairpins_off(port_ids)]
        )

    def unplug_others(self, view: NetworkView) -> None:
        """Taps on its bridge whose port the view does not know."""
        wanted = {port.id for port in view.ports}
        known = links.devices(self.host, self.cluster_id).values()
        gone = {d.id for d in known if d.kind == "port" and d.master == view.bridge and d.id not in wanted}
        if gone:
            self.unplug(gone)

    def rename_back(self, views: Iterable[NetworkView], seen: links.Seen) -> bool:
        """Devices that somebody gave another name have theirs again; whether there were any."""
        names: dict[tuple[str, str], str] = {}
        for view in views:
            names |= {("port", port.id): port.tap for port in view.ports}
            names |= {("network", view.id): view.bridge, ("tunnel", view.id): view.vxlan}
            names |= {("door", view.id): view.door, ("uplink", view.id): view.uplink}
        lines = []
        for device in seen.devices.values():
            name = names.get((device.kind, device.id), device.name)
            if name not in (device.name, *seen.names):
                lines += [f"link set dev {device.name} down", f"link set dev {device.name} name {name}"]
                LOG.warning("%s: %s was renamed to %s; restoring its name", self.host, name, device.name)
        links.change_where_possible(self.host, "ip", lines)
        return bool(lines)

    def is_redirected(self, port: Port) -> bool:
        return bool(self._moved.get(port.network_id)) or port.id in self._passing_on

    def redirect(self, view: NetworkView, port: Port, tunnel_address: str | None) -> None:
        """See NetworkDriver.redirect. A bridge sends nothing back out where it came in, unless that is a hairpin."""
        known = next((one for one in view.neighbours if one.mac == port.mac), None)
        if not self.tunnel_address or view.segment or known is None or tunnel_address == "":
            return
        before, lines = self._far(view), self._hairpins_off({port.id})
        self._moved.setdefault(view.id, {}).pop(known, None)
        if tunnel_address is not None:
            self._moved[view.id][known] = tunnel_address
        if tunnel_address not in (None, self.tunnel_address):
            self._passing_on[port.id] = view.vxlan
            lines.append(f"link set dev {view.vxlan} type bridge_slave hairpin on")
        for program, batch in [*self._entries(view, before, set(before[0]), self._far(view)), ("ip", lines)]:
            links.change(self.host, f"redirecting the traffic of {port.tap}", program, batch)

    def _hairpins_off(self, port_ids: set[str]) -> list[str]:
        tunnels = {self._passing_on.pop(port_id) for port_id in port_ids & self._passing_on.keys()}
        return [f"link set dev {name} type bridge_slave hairpin off" for name in tunnels - {*self._passing_on.values()}]

    def remove(self, network_id: str) -> None:
        """Bridge, tunnel, the pairs into its namespace and whatever of ours hangs on the bridge."""
        self._moved.pop(network_id, None)
        known = links.devices(self.host, self.cluster_id)
        bridges = {d.name for d in known.values() if d.kind == "network" and d.id == network_id}
        own = [
            d
            for d in known.values()
            if d.kind in ("tunnel", "door", "uplink", "router", "limit", "segment") and d.id == network_id
        ]
        gone = sorted({d.name for d in known.values() if d.master in bridges} | {d.name for d in own})
        links.change_where_possible(self.host, "ip", [f"link del dev {name}" for name in [*gone, *sorted(bridges)]])

    def _bridge(self, view: NetworkView, seen: links.Seen) -> list[str]:
        name, known = view.bridge, seen.devices.get(view.bridge)
        lines = []
        if known is None:
            seen.check_free(self.host, name)
            settings = " ".join(f"{name} {value}" for name, value in BRIDGE.items())
            lines.append(f"link add name {name} address {_own_mac(view)} type bridge {settings}")
            lines.append(f'link set dev {name} alias "{links.alias(self.cluster_id, "network", view.id)}"')
            lines.append(f"link set dev {name} addrgenmode none")
        else:
            if known.addresses:  # an earlier nova0 had the gateway's, and so the host's routes, on the bridge
                lines.append(f"addr flush dev {name}")
            if wrong := links.differing(BRIDGE, known.settings):
                settings = " ".join(f"{name} {value}" for name, value in wrong.items())
                lines.append(f"link set dev {name} type bridge {settings}")
        return lines + links.brought(known, name, mtu=view.mtu, mac=_own_mac(view))

    def _tunnel(self, view: NetworkView, known: links.Device | None) -> list[str]:
        name, lines = view.vxlan, []
        if known is None:
            # no learning: where frames go is what the store knows; proxy answers ARP and solicitations from it
            ends = f"local {self.tunnel_address} dstport {VXLAN_PORT}"
            lines.append(f"link add name {name} type vxlan id {view.vni} {ends} nolearning proxy ttl 64")
            lines.append(f'link set dev {name} alias "{links.alias(self.cluster_id, "tunnel", view.id)}"')
            lines.append(f"link set dev {name} addrgenmode none")
        lines += links.brought(known, name, mtu=view.mtu, master=view.bridge)
        learns = _has_other_macs(view)
        how = {"learning": learns, "flood": False, "mcast_flood": True}
        if known is None or known.master != view.bridge or links.differing(how, known.as_port):
            lines.append(f"link set dev {name} type bridge_slave learning {'on' if learns else 'off'}")
            lines.append(f"link set dev {name} type bridge_slave flood off mcast_flood on")
        return lines

    def update(self, old: NetworkView, new: NetworkView) -> None:
        """From one view to the next where only ports and neighbours differ: no look at the kernel, and no
        process where nothing is to do, since this is on the way of every boot."""
        if self.tunnel_address and not new.segment:
            before, after = self._far(old), self._far(new)
            flooding = ("bridge", links.flooding(new.vxlan, self._peers(old), self._peers(new)))
            for program, lines in [*self._entries(new, before, set(before[0]), after), flooding]:
                links.change(self.host, f"updating network {new.name}", program, lines)

    def applied(self, view: NetworkView) -> None:
        """What was redirected ends with the first view that has the port elsewhere than it was, or not bound here."""
        if self._moved.get(view.id):
            self._moved[view.id] = self._moved_in(view)

    def _moved_in(self, view: NetworkView) -> dict[Neighbour, str]:
        moved, bound = self._moved[view.id], {port.mac for port in view.ports}
        return {known: moved[known] for known in view.neighbours if known in moved and known.mac in bound}

    def _far(self, view: NetworkView) -> tuple[dict[str, str], dict[str, str]]:
        """What the tunnel must know: MAC -> host's tunnel address, and address -> MAC."""
        neighbours = view.neighbours
        if self._moved.get(view.id):
            moved = self._moved_in(view)
            neighbours = tuple(replace(n, host="", tunnel_address=moved[n]) if n in moved else n for n in neighbours)
        far = [
            n
            for n in neighbours
            if n.host != self.host
            and n.tunnel_address not in ("", self.tunnel_address)
            and reachable(n.tunnel_address, self.tunnel_address)  # else the whole batch would be refused
        ]
        macs = {ip: n.mac.lower() for n in far for ip in (n.addresses if view.subnets6 else n.ipv4)}
        if view.subnets6:
            macs |= {link_local(n.mac): n.mac.lower() for n in far}
        return {n.mac.lower(): n.tunnel_address for n in far}, macs

    def _peers(self, view: NetworkView) -> set[str]:
        """The hosts that get a copy of each broadcast and multicast."""
        ends = {n.tunnel_address for n in view.neighbours if n.host != self.host} | set(view.routing_hosts)
        return {end for end in ends if end != self.tunnel_address and reachable(end, self.tunnel_address)}

    def _entries(
        self,
        view: NetworkView,
        before: tuple[dict[str, str], dict[str, str]],
        bridged: set[str],
        after: tuple[dict[str, str], dict[str, str]],
    ) -> list[tuple[str, list[str]]]:
        """Forwarding (MAC -> host) and ARP (address -> MAC) entries for exactly the ports elsewhere."""
        (sent, answered), (to_host, to_mac) = before, after
        forwarding = [f"fdb del {mac} dev {view.vxlan} self" for mac, dst in sent.items() if to_host.get(mac) != dst]
        for mac in sorted(bridged - set(to_host)):
            # a guest that came here and spoke took the entry to its tap, and only what is the tunnel's can be deleted
            entry = f"{mac} dev {view.vxlan} master"
            forwarding += [f"fdb replace {entry} static", f"fdb del {entry}"]
        for mac, tunnel_address in to_host.items():
            if sent.get(mac) != tunnel_address:
                forwarding.append(f"fdb replace {mac} dev {view.vxlan} dst {tunnel_address} self permanent")
            if mac not in bridged:
                forwarding.append(f"fdb replace {mac} dev {view.vxlan} master static")
        answers = [f"neigh del {ip} dev {view.vxlan}" for ip in answered if ip not in to_mac]
        for ip, mac in to_mac.items():
            if answered.get(ip) != mac:
                answers.append(f"neigh replace {ip} lladdr {mac} dev {view.vxlan} nud permanent")
        return [("bridge", forwarding), ("ip", answers)]


def same_network(one: NetworkView, other: NetworkView) -> bool:
    """Whether only revision, ports and neighbours differ."""
    blank = {"revision": 0, "ports": (), "neighbours": (), "routing_hosts": ()}
    return replace(one, **blank) == replace(other, **blank) and _has_other_macs(one) == _has_other_macs(other)


def _has_other_macs(view: NetworkView) -> bool:
    """Whether a guest may use a MAC that is not its port's. The bridge then learns which are beyond the tunnel, and
    their frames go to all its peers."""
    return any(not n.port_security or any(pair.mac != n.mac for pair in n.pairs) for n in view.neighbours)


def _own_mac(view: NetworkView) -> str:
    """Of the bridge itself, to which nobody talks: any but the gateway's, and not that of the first guest."""
    return f"0a{view.gateway_mac.lower()[2:]}"
