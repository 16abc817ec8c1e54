"""Test with real packets whether another program's firewall blocks the paths that nova0 needs.

A packet must pass every table on the host, so nova0's own rules cannot override a drop elsewhere, and chain policies
do not reveal the outcome. The probe builds a miniature network whose devices are named like real ones:

    namespace "near"          host                            namespace "far"
    lan ------------ n0tprobe0 -- n0bprobe -- n0tprobe1 ------ lan      bridged, IPv4 and IPv6
    wan ------------ n0uprobe   (routing)    nova0probe ------ wan      routed, both directions

The host gets no address and no global setting changes. A temporary table drops any probe packet that is headed for a
real interface or a local service. The probe uses UDP and TCP, because ufw forwards pings while it blocks both.
"""

from __future__ import annotations

import _socket
import contextlib
import errno
import ipaddress
import json
import os
import time
from collections.abc import Callable, Collection, Iterator
from dataclasses import dataclass
from typing import NamedTuple, TypeVar

import gevent

from nova0.host.network import links
from nova0.host.network.bridge import BRIDGE
from nova0.host.network.firewall import nft
from nova0.host.network.namespace import Namespace, settle
from nova0.host.network.requirements import ENVIRONMENT
from nova0.objects.errors import NetworkError
from nova0.system import programs

T = TypeVar("T")
BRIDGED4, BRIDGED6 = "IPv4 on guest networks", "IPv6 on guest networks"
OUTBOUND, INBOUND = "traffic from guests to the outside", "traffic to floating IPs"
TABLE = "nova0_probe"
RETRY_DELAYS_S = (0.0, 0.02, 0.1, 0.2, 0.4)  # The kernel usually delivers a packet before the send call returns.
LOCK_TIMEOUT_S = 20.0

_BRIDGE, _UPLINK, _OUTSIDE = "n0bprobe", "n0uprobe", "nova0probe"
_TAPS = ("n0tprobe0", "n0tprobe1")
_DEVICES = (_BRIDGE, *_TAPS, _UPLINK, _OUTSIDE)
_MACS = ("02:6e:30:00:00:01", "02:6e:30:00:00:02")  # near, far
_HOST_MAC = "02:6e:30:00:00:03"
_LAN4 = ("198.51.100.241", "198.51.100.242")  # Ranges that are reserved for documentation.
_LAN6 = ("2001:db8:6e30::1", "2001:db8:6e30::2")
_WAN = ("169.254.129.1", "203.0.113.241")  # An uplink has a link-local address, and real ones are in 169.254.0.0/17.
_PORT = 7739


class Port(NamedTuple):
    protocol: str  # tcp or udp
    number: int


@dataclass(frozen=True)
class Nic:
    """The host's interface and IPv4 address, with its prefix, at which other hosts reach it."""

    name: str
    address: ipaddress.IPv4Interface


def blocked_paths(host: str) -> list[str]:
    """Return the paths that a firewall blocks, from BRIDGED4, BRIDGED6, OUTBOUND and INBOUND.

    A path that cannot be tested is left out: IPv6 if the kernel lacks it, and the routed paths if a routing rule
    diverts the probe's addresses. Raises NetworkError if the test network cannot be built."""
    with _session(host) as stack:
        ends = [stack.enter_context(contextlib.closing(Namespace.made())) for _ in range(2)]
        ipv6 = all(end.run(_enable_ipv6) for end in ends)
        nft.load(host, _table({"forward": [nft.hook("filter", "forward", "raw"), *_containment()]}))
        _build(host, ends, ipv6=ipv6)
        routes = {BRIDGED4: (0, _LAN4)} | ({BRIDGED6: (0, _LAN6)} if ipv6 else {})
        if _is_routed(_WAN[0], _WAN[1], _UPLINK, _OUTSIDE) and _is_routed(_WAN[1], _WAN[0], _OUTSIDE, _UPLINK):
            routes |= {OUTBOUND: (0, _WAN), INBOUND: (1, _WAN)}
        sockets = {}
        for port, (path, (side, addresses)) in enumerate(routes.items(), _PORT - len(routes)):
            sender = _open(stack, ends[side], addresses[side], 0)
            sockets[path] = (sender, _open(stack, ends[1 - side], addresses[1 - side], port))

        def send(path: str) -> None:
            sender, receiver = sockets[path]
            sender.sendto(b"nova0 firewall test", receiver.getsockname())

        return _lost(list(sockets), send, lambda: [path for path, pair in sockets.items() if _has_data(pair[1])])


def closed_ports(host: str, nic: Nic, ports: Collection[Port]) -> list[Port]:
    """Return the ports that the firewall closes to other machines in the subnet of `nic`.

    The packets are injected into the receive path of that interface, so rules for the interface, its firewalld zone and
    its subnet apply. Their source is the subnet's network address, which no machine has. They are dropped after all
    other input rules, so they reach no service. Raises NetworkError if the test cannot be made."""
    source, target = str(nic.address.network.network_address), str(nic.address.ip)
    if nic.address.network.prefixlen > 30 or not _is_routed(source, target, nic.name, "lo"):
        raise NetworkError(f"{host}: the subnet of {nic.address} has no unused source address for a test packet")
    arrived = nft.Set("type inet_proto . inet_service; size 1024; flags dynamic")
    record = f"ip saddr {source} meta l4proto {{ tcp, udp }} add @arrived {{ meta l4proto . th dport }} drop"
    chains = {
        "input": [nft.hook("filter", "input", 1 << 30), record],
        "output": [nft.hook("filter", "output", "raw"), f"ip daddr {source} drop"],  # the answer of a reject rule
        "forward": [nft.hook("filter", "forward", "raw"), f"ip saddr {source} drop"],  # a port with DNAT
    }
    with _session(host) as stack:
        peer = stack.enter_context(contextlib.closing(Namespace.made()))
        peer.run(lambda: settle({"ipv6/conf/default/disable_ipv6": 1}))
        nft.load(host, _table(chains, {"arrived": arrived}))
        links.change(host, "testing the firewall", "ip", _veth(_OUTSIDE, "wan", _MACS[1], peer))
        redirect = f"protocol ip u32 match u32 0 0 action mirred ingress redirect dev {nic.name}"
        lines = [f"qdisc add dev {_OUTSIDE} ingress", f"filter add dev {_OUTSIDE} ingress {redirect}"]
        links.change(host, "testing the firewall", "tc", lines)
        lines = _addressed("wan", source, target, _HOST_MAC)
        links.change(host, "testing the firewall", "ip", ["link set dev wan up", *lines], inside=peer.path)

        def send(port: Port) -> None:
            kind = _socket.SOCK_STREAM if port.protocol == "tcp" else _socket.SOCK_DGRAM
            with contextlib.closing(peer.run(lambda: _socket.socket(_socket.AF_INET, kind))) as sender:
                sender.setblocking(False)
                sender.connect_ex((target, port.number))
                if port.protocol == "udp":
                    sender.send(b"nova0 firewall test")

        return _lost(list(ports), send, _recorded_ports)


def remove_leftovers(host: str) -> None:
    """Remove the bridge and the table of a probe whose process was killed. Raises NetworkError."""
    if _has_bridge() or TABLE in programs.run(["nft", "list", "tables"], env=ENVIRONMENT).stdout.split():
        with _session(host):
            pass


@contextlib.contextmanager
def _session(host: str) -> Iterator[contextlib.ExitStack]:
    """Run one probe at a time on this machine, and remove its devices and table afterwards."""
    try:
        with _lock(), contextlib.ExitStack() as stack:
            if _has_bridge():
                _clean_up(host)
            try:
                yield stack
            finally:
                _clean_up(host)
    except OSError as error:
        raise NetworkError(f"{host}: testing the firewall: {error}") from error


def _lock() -> contextlib.closing[_socket.socket]:
    """Take a lock that covers exactly this network namespace and ends with the process: an abstract socket name."""
    holder, deadline = _socket.socket(_socket.AF_UNIX), time.monotonic() + LOCK_TIMEOUT_S
    try:
        while True:
            with contextlib.suppress(OSError):
                holder.bind("\0nova0-firewall-probe")
                return contextlib.closing(holder)
            if time.monotonic() > deadline:
                raise OSError(errno.EBUSY, "another test is still running")
            gevent.sleep(0.05)
    except BaseException:
        holder.close()
        raise


def _has_bridge() -> bool:
    return any(name == _BRIDGE for _, name in _socket.if_nameindex())


def _clean_up(host: str) -> None:
    present = {name for _, name in _socket.if_nameindex()}
    # Deleting a device waits for the kernel, and deleting a group of devices waits only once.
    lines = [f"link set dev {name} group {0x6E30FFFF}" for name in _DEVICES if name in present]
    links.change_where_possible(host, "ip", [*lines, f"link del group {0x6E30FFFF}"] if lines else [])
    nft.load(host, f"add table inet {TABLE}\ndelete table inet {TABLE}\n")


def _table(chains: dict[str, list[str]], sets: dict[str, nft.Set] | None = None) -> str:
    return nft.whole(TABLE, {"inet": nft.Table(sets or {}, chains)})


def _containment() -> list[str]:
    """Return rules that keep packets inside the test network, even if another program's NAT redirects them."""
    devices = nft.any_of(f'"{name}"' for name in _DEVICES)
    return [f"iifname {devices} oifname != {devices} drop", f"oifname {devices} iifname != {devices} drop"]


def _enable_ipv6() -> bool:
    settle({"ipv6/conf/default/disable_ipv6": 0, "ipv6/conf/default/addr_gen_mode": 1})
    try:
        _socket.socket(_socket.AF_INET6, _socket.SOCK_DGRAM).close()
    except OSError:
        return False
    return True


def _build(host: str, ends: list[Namespace], *, ipv6: bool) -> None:
    settings = " ".join(f"{name} {value}" for name, value in BRIDGE.items())
    lines = [f"link add name {_BRIDGE} type bridge {settings}", *_quiet(_BRIDGE)]
    for side, router in enumerate((_UPLINK, _OUTSIDE)):
        lines += _veth(_TAPS[side], "lan", _MACS[side], ends[side])
        lines.append(f"link set dev {_TAPS[side]} master {_BRIDGE}")
        lines += _veth(router, "wan", _MACS[side], ends[side])
        lines += _routed(router, _WAN[side], _MACS[side])
    links.change(host, "testing the firewall", "ip", lines)
    settle({f"ipv4/conf/{router}/forwarding": 1 for router in (_UPLINK, _OUTSIDE)})
    for side, end in enumerate(ends):
        lines = ["link set dev lan up", "link set dev wan up"]
        lines += _addressed("wan", _WAN[side], _WAN[1 - side], _HOST_MAC)
        for addresses in (_LAN4, _LAN6) if ipv6 else (_LAN4,):
            lines += _addressed("lan", addresses[side], addresses[1 - side], _MACS[1 - side])
        links.change(host, "testing the firewall", "ip", lines, inside=end.path)
    _wait_for_bridge_ports(host)


def _wait_for_bridge_ports(host: str) -> None:
    """Wait until both ports forward. The kernel can take a second to notice a carrier unless the device is queried."""
    deadline = time.monotonic() + LOCK_TIMEOUT_S
    while True:
        batch = "".join(f"link show dev {name}\n" for name in (*_TAPS, _BRIDGE, _UPLINK, _OUTSIDE, *_TAPS))
        shown = programs.run(["ip", "-d", "-o", "-batch", "-"], batch, env=ENVIRONMENT).stdout.splitlines()
        if len(shown) == 7 and all("state forwarding" in line for line in shown[-2:]):
            return
        if time.monotonic() > deadline:
            raise NetworkError(f"{host}: testing the firewall: the ports of the test bridge did not come up")
        gevent.sleep(0.02)


def _veth(name: str, peer: str, peer_mac: str, namespace: Namespace) -> list[str]:
    other_end = f"peer name {peer} address {peer_mac} netns {namespace.path}"
    return [f"link add name {name} address {_HOST_MAC} type veth {other_end}", *_quiet(name)]


def _quiet(name: str) -> list[str]:
    """Return the commands that bring a device up without a link-local address."""
    has_ipv6 = os.path.exists("/proc/sys/net/ipv6")
    return [*([f"link set dev {name} addrgenmode none"] if has_ipv6 else []), f"link set dev {name} up"]


def _routed(device: str, address: str, mac: str) -> list[str]:
    return [f"route add {address} dev {device}", f"neigh replace {address} lladdr {mac} dev {device} nud permanent"]


def _addressed(device: str, own: str, other: str, other_mac: str) -> list[str]:
    return [f"addr add {own} dev {device}{' nodad' if ':' in own else ''}", *_routed(device, other, other_mac)]


def _is_routed(source: str, target: str, incoming: str, outgoing: str) -> bool:
    """Return whether the kernel routes such a packet to the device `outgoing`, which is "lo" for local delivery."""
    done = programs.run(["ip", "-j", "route", "get", target, "from", source, "iif", incoming], env=ENVIRONMENT)
    return not done.returncode and any(route.get("dev") == outgoing for route in json.loads(done.stdout or "[]"))


def _open(stack: contextlib.ExitStack, namespace: Namespace, address: str, port: int) -> _socket.socket:
    family = _socket.AF_INET6 if ":" in address else _socket.AF_INET
    made = namespace.run(lambda: _socket.socket(family, _socket.SOCK_DGRAM))
    stack.callback(made.close)
    made.setblocking(False)
    made.setsockopt(_socket.SOL_IP, 15, 1)  # IP_FREEBIND: an IPv6 address is tentative for a moment even without DAD.
    made.bind((address, port))
    return made


def _has_data(receiver: _socket.socket) -> bool:
    try:
        return bool(receiver.recv(64, _socket.MSG_PEEK))
    except BlockingIOError:
        return False


def _recorded_ports() -> list[Port]:
    done = programs.run(["nft", "-j", "-p", "list", "set", "inet", TABLE, "arrived"], env=ENVIRONMENT)
    if done.returncode:
        raise OSError(errno.ENOENT, "another program removed the test's table")
    sets = [item["set"] for item in json.loads(done.stdout)["nftables"] if "set" in item]
    pairs = [element["concat"] for element in sets[0].get("elem", [])]
    return [Port({6: "tcp", 17: "udp"}.get(protocol, protocol), number) for protocol, number in pairs]


def _lost(pending: list[T], send: Callable[[T], None], arrived: Callable[[], Collection[T]]) -> list[T]:
    """Send a packet for each item until it arrives, and return the items whose packets never did."""
    for delay_s in RETRY_DELAYS_S:
        for item in pending:
            with contextlib.suppress(OSError):  # A reject rule's answer to an earlier packet.
                send(item)
        gevent.sleep(delay_s)
        received = arrived()
        pending = [item for item in pending if item not in received]
        if not pending:
            break
    return pending
