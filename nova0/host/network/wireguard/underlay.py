"""The encrypted underlay: VXLAN runs between addresses that exist only on a WireGuard device of each host.

A host's address there is computed from its name, which its certificate proves: nobody announces one, so nobody can
take another's. A table of its own, loaded before anything else, lets VXLAN use that device and no other.
"""

from __future__ import annotations

import hashlib
import logging
import shutil
from collections.abc import Callable, Collection, Sequence
from ipaddress import IPv6Address, IPv6Network, ip_address
from pathlib import Path

import msgspec
from oslo_config import cfg

from nova0.config import declare
from nova0.host.network import links
from nova0.host.network.firewall import nft
from nova0.host.network.firewall.packets import VXLAN_PORT
from nova0.host.network.kernel_events import KernelEvents
from nova0.host.network.namespace import settle
from nova0.host.network.wireguard.device import Device, Peer
from nova0.objects.errors import NetworkError
from nova0.objects.fields import reachable
from nova0.objects.host import UnderlayEnd, UnderlayPeer
from nova0.system import atomic_file

LOG = logging.getLogger(__name__)
# It takes a frame of any network with its VXLAN header. What is too large for the wire is sent in fragments, after it
# was encrypted: no guest needs to hear of it.
MTU = 9216

declare(
    [
        cfg.BoolOpt(
            "encrypt_underlay",
            default=False,
            help="Send and accept VXLAN only through WireGuard (docs/how-to/encrypt-tunnels.md). Use the "
            "same value on all hosts, because hosts with different values cannot exchange guest traffic. Requires "
            "wireguard-tools. It is off by default because it reduces throughput.",
        ),
        cfg.PortOpt("underlay_port", default=51820, min=1, help="UDP port of this host's encrypted underlay."),
    ]
)


def range_of(cluster_id: str) -> IPv6Network:
    """A unique local prefix (RFC 4193)."""
    return IPv6Network((b"\xfd" + hashlib.sha256(cluster_id.encode()).digest()[:5] + bytes(10), 48))


def tunnel_address(cluster_id: str, host: str) -> str:
    """Where that host takes VXLAN."""
    prefix = range_of(cluster_id).network_address.packed[:6]
    return str(IPv6Address(prefix + hashlib.sha256(host.encode()).digest()[:10]))


class Underlay:
    """`address` and `port`: where other hosts reach this one's WireGuard. `evicted` tells the hosts that the mesh has
    evicted, also while no controller answers. Its key and its peers are kept in `state_dir`/underlay."""

    def __init__(
        self,
        host: str,
        cluster_id: str,
        state_dir: Path,
        address: str = "",
        port: int = 0,
        evicted: Callable[[], Collection[str]] = tuple,
    ) -> None:
        self.host, self.cluster_id, self.address, self.port, self._evicted = host, cluster_id, address, port, evicted
        self._directory, self._table = state_dir / "underlay", f"{nft.table_name(cluster_id)}_underlay"
        name = "n0w" + hashlib.sha256(bytes(state_dir.resolve())).hexdigest()[:11]  # see device.SOCKETS
        self._device = Device(host, name, self._directory)
        self._peers: tuple[UnderlayPeer, ...] = ()
        self._wanted: list[Peer] = []
        self._left_out: set[str] | None = None  # the evicted hosts, when `_wanted` was made
        self._events: KernelEvents | None = None
        self._ruled = self._built = False
        self.end: UnderlayEnd | None = None  # what other hosts must know of this one, once it is open

    def open(self) -> None:
        """Raises NetworkError; no VXLAN passes in clear even then."""
        try:
            self._open()
        except OSError as error:
            raise NetworkError(
                f"{self.host}: cannot set up the encrypted underlay: {error}: fix the cause, or unset encrypt_underlay"
            ) from error

    def _open(self) -> None:
        self._directory.mkdir(parents=True, exist_ok=True)
        self._events = KernelEvents(self._table)
        try:
            self._peers = msgspec.json.decode(self._file.read_bytes(), type=tuple[UnderlayPeer, ...])
        except (FileNotFoundError, msgspec.DecodeError) as error:
            LOG.debug("%s: no peers of the underlay are known (%s); they are asked for", self.host, error)
        self.tend()
        self.end = UnderlayEnd(public_key=self._device.public_key(), address=self.address, port=self.port)

    def apply(self, peers: Sequence[UnderlayPeer]) -> None:
        """Have exactly these. Raises NetworkError, OSError."""
        if tuple(peers) != self._peers:
            self._peers, self._left_out = tuple(peers), None
            self.tend()
            atomic_file.write(self._file, msgspec.json.encode(self._peers))

    def tend(self) -> None:
        """Mend what others broke. Raises NetworkError, OSError."""
        assert self._events is not None
        if self._events.rules() or not self._ruled:
            self._ruled = False
            nft.load(self.host, nft.whole(self._table, self._rules()))
            self._ruled = self._events.rules() <= 1  # else others changed them at the same time
        if self._events.devices() or not self._built:
            self._built = False
            self._build()
        if (evicted := set(self._evicted())) != self._left_out:
            self._wanted, self._left_out = self._usable(evicted), evicted
        self._built = False
        self._device.configure(self.port, self._wanted)
        self._built = True

    def sweep(self) -> list[str]:
        """Take it off the machine with its key, if it was ever opened here; a line for what was removed."""
        if not self._directory.exists():
            return []
        self._device.stop()
        ours = [d.name for d in links.devices(self.host, self.cluster_id).values() if d.kind == "underlay"]
        links.change_where_possible(self.host, "ip", [f"link del dev {name}" for name in ours])
        nft.load(self.host, nft.whole(self._table, {}))
        shutil.rmtree(self._directory, ignore_errors=True)
        return [f"encrypted underlay {self._device.name}"]

    def close(self) -> None:
        if self._events is not None:
            self._events.close()
            self._events = None

    @property
    def _file(self) -> Path:
        return self._directory / "peers.json"

    def _build(self) -> None:
        name, step = self._device.name, "building the encrypted underlay"
        known = links.devices(self.host, self.cluster_id).get(name)
        if known is None:
            self._device.make()
            alias = links.alias(self.cluster_id, "underlay", self.cluster_id)
            links.change(self.host, step, "ip", [f'link set dev {name} alias "{alias}" addrgenmode none'])
        settle({f"ipv6/conf/{name}/disable_ipv6": 0, f"ipv6/conf/{name}/accept_ra": 0})
        own = {f"{tunnel_address(self.cluster_id, self.host)}/{range_of(self.cluster_id).prefixlen}": ""}
        links.change(self.host, step, "ip", links.brought(known, name, mtu=MTU) + links.addressed(known, name, own))

    def _usable(self, evicted: set[str]) -> list[Peer]:
        """Each key once; no peer that would be called through the underlay itself."""
        found = {self._device.public_key(): Peer("", "")}
        for peer in self._peers:
            end = peer.end
            if peer.host in evicted or peer.host == self.host or not reachable(end.address, self.address):
                continue
            if ip_address(end.address) not in range_of(self.cluster_id):
                endpoint = f"[{end.address}]:{end.port}" if ":" in end.address else f"{end.address}:{end.port}"
                address = tunnel_address(self.cluster_id, peer.host)
                found.setdefault(end.public_key, Peer(end.public_key, address, endpoint))
        return list(found.values())[1:]

    def _rules(self) -> nft.Ruleset:
        """VXLAN takes the device, and the device carries nothing else."""
        vxlan, name = f"udp dport {VXLAN_PORT}", f'"{self._device.name}"'
        chains = {
            hook: [
                nft.hook("filter", hook, "raw"),
                f"{way} {name} {vxlan} accept",
                f"{way} {name} drop",
                f"{vxlan} drop",
            ]
            for hook, way in (("input", "iifname"), ("output", "oifname"))
        }
        chains["forward"] = [nft.hook("filter", "forward", "raw"), f"iifname {name} drop", f"oifname {name} drop"]
        return {"inet": nft.Table(chains=chains)}
