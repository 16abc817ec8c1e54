"""The VPN servers of this host. Each is the guest of a port: a namespace whose veth takes the tap's place.

So the port's rules hold for all that its clients send, which leaves under the port's address. The namespace has no way
to the host, and routes to the network's own subnets only. Like a router's it is kept by a dnsmasq that serves nothing.
"""

from __future__ import annotations

import logging
import shutil
from collections.abc import Callable, Mapping, Sequence
from ipaddress import IPv4Address
from pathlib import Path

import msgspec

from nova0.host.network import gateway, links
from nova0.host.network.dnsmasq import Dhcp
from nova0.host.network.firewall import nft
from nova0.host.network.namespace import settle
from nova0.host.network.wireguard.device import Device, Peer
from nova0.objects.errors import NetworkError
from nova0.objects.fields import one_line
from nova0.objects.host import VPN_MTU, VpnState, VpnView
from nova0.objects.network.topology import NetworkView, Port
from nova0.system import atomic_file

LOG = logging.getLogger(__name__)
FILE, LEG = "vpn.json", "eth0"


class Vpns:
    """Files are in `directory`/<id>/. `networks`: those that are carried; `plug` puts a port's device on its bridge.
    `broken`: id -> why it does not run."""

    def __init__(
        self,
        host: str,
        cluster_id: str,
        directory: Path,
        networks: Mapping[str, NetworkView],
        plug: Callable[[Port], None],
    ) -> None:
        self.host, self.cluster_id, self.directory = host, cluster_id, directory
        self._networks, self._plug = networks, plug
        self.views: dict[str, VpnView] = {}
        self.broken: dict[str, str] = {}
        self._namespaces = gateway.Namespaces(host, directory)
        self._devices: dict[str, Device] = {}
        self._built: dict[str, object] = {}  # from what each was last built

    def open(self) -> None:
        """Take up those of an earlier run. They run once their networks are carried."""
        for path in self.directory.glob(f"*/{FILE}"):
            try:
                view = msgspec.json.decode(path.read_bytes(), type=VpnView)
            except (OSError, msgspec.DecodeError) as error:
                LOG.warning("%s: %s cannot be read (%s); requesting the VPN again", self.host, path, error)
                continue
            if view.id == path.parent.name and view.network_id in self._networks:  # else clients may be revoked since
                self.views[view.id] = view

    def apply(self, views: Sequence[VpnView]) -> list[VpnState]:
        """Run exactly these; what became of each, but of one whose port is not here yet. Raises OSError."""
        kept = {path.parent.name for path in self.directory.glob(f"*/{FILE}")} | self.views.keys()
        for vpn_id in kept - {view.id for view in views}:
            self._forget(vpn_id)
        changed = []
        for view in views:
            if self.views.get(view.id) != view:  # also a lower revision: its store was put back
                self.views[view.id] = view
                changed.append(view)
        self.tend()  # first: a full disk keeps no client in
        for view in changed:
            (self.directory / view.id).mkdir(parents=True, exist_ok=True)
            atomic_file.write(self.directory / view.id / FILE, msgspec.json.encode(view))
        return [self._state(view) for view in self.views.values() if view.id in self._built.keys() | self.broken]

    def tend(self) -> None:
        """Build what is new, and mend what others broke; one that fails keeps no other waiting."""
        ruled, moved = self._namespaces.changed()
        for view in self.views.values():
            network = self._networks.get(view.network_id)
            port = next((one for one in network.ports if one.id == view.port_id), None) if network else None
            if network is None or port is None or not port.ip:
                self._stop(view.id)
                continue
            wanted = (view, port.ip, port.mac, port.mtu, network.subnets)
            if self._built.get(view.id) == wanted and view.id not in ruled | moved and self._keeper(view.id).runs():
                continue
            try:
                self._build(view, network, port)
                self._built[view.id] = wanted
                self.broken.pop(view.id, None)
            except (NetworkError, OSError) as error:
                if self.broken.get(view.id) != str(error):
                    LOG.error("%s: VPN %s: %s", self.host, view.id, error)
                self._stop(view.id)  # it may still let in whom it should not
                self.broken[view.id] = str(error)

    def close(self) -> None:
        self._namespaces.close()

    def _state(self, view: VpnView) -> VpnState:
        if view.id in self.broken:
            return VpnState(id=view.id, revision=view.revision, error=one_line(self.broken[view.id]))
        return VpnState(id=view.id, revision=view.revision, public_key=self._device(view.id).public_key())

    def _build(self, view: VpnView, network: NetworkView, port: Port) -> None:
        namespace = self._namespaces.find(view.id) or self._namespaces.make(view.id)
        step, inside, device = f"building VPN {view.id}", namespace.path, self._device(view.id)
        namespace.run(lambda: settle(gateway.settings(ipv6=False)))
        nft.load(self.host, nft.whole(nft.NAMESPACE_TABLE, _rules(device.name, port)), inside=inside)
        there = links.look_inside(self.host, inside)
        if device.name not in there.devices:
            device.make(inside)
        seen, alias = links.look(self.host, self.cluster_id), links.alias(self.cluster_id, "port", port.id)
        outer, leg = links.paired(self.host, port.tap, alias, LEG, seen, there, inside)
        links.change(self.host, step, "ip", outer)
        inner = links.brought(there.devices.get("lo"), "lo")
        inner += links.brought(leg, LEG, mtu=port.mtu, mac=port.mac.lower())
        inner += links.addressed(leg, LEG, {f"{port.ip}/32": ""})
        inner += links.brought(there.devices.get(device.name), device.name, mtu=min(port.mtu, VPN_MTU))
        links.change(self.host, step, "ip", inner, inside=inside)
        self._route(view, network, inside)
        device.configure(view.listen_port, (Peer(one.public_key, one.address) for one in view.clients), inside)
        if leg is None:
            self._plug(port)
        self._namespaces.keep(view.id)
        self._namespaces.events[view.id].rules()  # its own change

    def _route(self, view: VpnView, network: NetworkView, inside: str) -> None:
        ranges = (subnet.range for subnet in network.subnets)
        wanted = {links.Route(str(one).removesuffix("/32"), "", LEG) for one in ranges}
        name = self._device(view.id).name
        wanted |= {links.Route(str(IPv4Address(client.address)), "", name) for client in view.clients}
        known = links.routes(self.host, inside=inside)
        lines = [f"route del {route.to} dev {route.device}" for route in sorted(known - wanted)]
        lines += [f"route replace {route.to} dev {route.device}" for route in sorted(wanted - known)]
        links.change(self.host, f"building VPN {view.id}", "ip", lines, inside=inside)

    def _stop(self, vpn_id: str) -> None:
        """Its namespace and all in it; its key stays."""
        self._built.pop(vpn_id, None)
        self.broken.pop(vpn_id, None)
        if (namespace := self._namespaces.find(vpn_id)) is not None:
            device = self._device(vpn_id)
            device.stop()
            gone = [f"link del dev {name}" for name in (device.name, LEG)]
            links.change_where_possible(self.host, "ip", gone, namespace.path)
            self._keeper(vpn_id).stop()
            self._namespaces.let_go(vpn_id)

    def _forget(self, vpn_id: str) -> None:
        self._stop(vpn_id)
        self._device(vpn_id).stop()  # also one whose namespace was lost
        del self._devices[vpn_id]
        self.views.pop(vpn_id, None)
        shutil.rmtree(self.directory / vpn_id, ignore_errors=True)

    def _device(self, vpn_id: str) -> Device:
        name = "n0v" + vpn_id.replace("-", "")[:11]
        return self._devices.setdefault(vpn_id, Device(self.host, name, self.directory / vpn_id))

    def _keeper(self, vpn_id: str) -> Dhcp:
        return Dhcp(self.host, self.directory / vpn_id)


def _rules(device: str, port: Port) -> nft.Ruleset:
    """Clients begin, guests answer; nobody reaches a client, and the server itself answers a ping."""
    chains = {
        "input": [nft.hook("filter", "input", "filter", "drop"), "icmp type echo-request accept"],
        "forward": [
            nft.hook("filter", "forward", "filter", "drop"),
            "ct state established,related accept",
            f'iifname "{device}" oifname "{LEG}" ct state new accept',
        ],
        "postrouting": [nft.hook("nat", "postrouting", "srcnat"), f'oifname "{LEG}" snat ip to {port.ip}'],
    }
    return {"inet": nft.Table(chains=chains)}
