"""Network devices by iproute2: bridges, taps, VXLAN, forwarding and neighbour entries, always as batches.

Every device of ours says so in its alias: "nova0 CLUSTER KIND ID". Nothing without it is touched. `inside` is
the path of a network namespace that a command is run in; "" runs it on the host.
"""

from __future__ import annotations

from dataclasses import dataclass, field
from ipaddress import IPv6Address
from pathlib import Path
from typing import Any, NamedTuple

import msgspec

from nova0.host.network.requirements import ENVIRONMENT
from nova0.objects.errors import NetworkError
from nova0.objects.fields import holds_control
from nova0.system import programs
from nova0.system.packages import local_name

EVERY_OTHER = "00:00:00:00:00:00"  # in the entries of a tunnel: for each MAC that has none


@dataclass(frozen=True, kw_only=True)
class Device:
    """A device as found. kind: network (a bridge), tunnel, port (a tap), limit (shapes what a port sends);
    door, router and uplink (ends of pairs into a namespace, whose other end has the index `peer` there); "" for what
    bears no name of this cluster."""

    name: str
    kind: str = ""
    id: str = ""
    index: int = 0
    master: str = ""
    mac: str = ""
    mtu: int = 0
    up: bool = False
    carrier: bool = False  # something holds its other end: of a tap, a running guest
    peer: int = 0
    parent: str = ""  # of a VLAN device
    is_bridge: bool = False
    link_kind: str = ""  # as in `ip link add type KIND`; "" for hardware and loopback
    addresses: frozenset[str] = frozenset()  # with their length
    global_ipv6: frozenset[str] = frozenset()  # Unlike `addresses`, this includes autoconfigured addresses.
    settings: dict[str, Any] = field(default_factory=dict)  # of its kind, as iproute2 names them
    as_port: dict[str, Any] = field(default_factory=dict)  # the same, of a bridge's port


@dataclass(frozen=True)
class Seen:
    """What there is, in the kernel's words. `devices`: on the host this cluster's, by name; `sent`, `bridged` and
    `answered` are what each tunnel knows: MAC -> address of its host, MACs, address -> MAC. `flooded`: the
    hosts to which each sends broadcast and multicast."""

    devices: dict[str, Device] = field(default_factory=dict)
    names: frozenset[str] = frozenset()  # also of others' devices
    routes: frozenset[Route] = frozenset()
    sent: dict[str, dict[str, str]] = field(default_factory=dict)
    bridged: dict[str, set[str]] = field(default_factory=dict)
    answered: dict[str, dict[str, str]] = field(default_factory=dict)
    flooded: dict[str, set[str]] = field(default_factory=dict)
    others: tuple[Device, ...] = ()  # on the host: the machine's own that have addresses
    every: dict[str, Device] = field(default_factory=dict)  # on the host: all but those of guests' networks

    def check_free(self, host: str, name: str) -> None:
        """Raises NetworkError where a device that is to be made is there already: then it is another's."""
        if name in self.names:
            raise NetworkError(
                f"{host}: a device {name} exists and does not belong to this cluster: rename or remove it"
            )


class Route(NamedTuple):
    to: str
    via: str
    device: str


def alias(cluster_id: str, kind: str, id_: str) -> str:
    return f"nova0 {cluster_id} {kind} {id_}"


def devices(host: str, cluster_id: str) -> dict[str, Device]:
    """This cluster's devices, by name."""
    return _ours(_addressed(host), cluster_id)


def look(host: str, cluster_id: str, *, uplinks: str = "", tunnels: bool = False) -> Seen:
    """The devices of this cluster; with the range of its uplinks' addresses also the routes there, and with `tunnels`
    also what those know."""
    links = _addressed(host)
    there = routes(host, "root", uplinks) if uplinks else frozenset()
    own = tuple(_device(link) for link in links if link.get("addr_info") and not link["ifname"].startswith("n0"))
    every = {link["ifname"]: _device(link) for link in links if not link["ifname"].startswith("n0")}
    seen = Seen(_ours(links, cluster_id), frozenset(link["ifname"] for link in links), there, others=own, every=every)
    for entry in ask(host, "bridge", "-j", "fdb", "show") if tunnels else []:
        if entry["mac"] == EVERY_OTHER and "dst" in entry:
            seen.flooded.setdefault(entry["ifname"], set()).add(entry["dst"])
        elif "self" in entry.get("flags", []) and "dst" in entry:
            seen.sent.setdefault(entry["ifname"], {})[entry["mac"]] = entry["dst"]
        elif entry.get("master") and entry.get("state") == "static":
            seen.bridged.setdefault(entry["ifname"], set()).add(entry["mac"])
    for entry in ask(host, "ip", "-j", "neigh", "show", "nud", "permanent") if tunnels else []:
        seen.answered.setdefault(entry["dev"], {})[entry["dst"]] = str(entry.get("lladdr"))
    return seen


def global_ipv6_addresses() -> list[str]:
    """Return the machine's IPv6 addresses of global scope, with their prefix lengths."""
    try:
        rows = [line.split()[:4] for line in Path("/proc/thread-self/net/if_inet6").read_bytes().splitlines()]
    except FileNotFoundError:  # The kernel has no IPv6.
        return []
    found = {(IPv6Address(int(ip, 16)), int(length, 16)) for ip, _, length, scope in rows if scope == b"00"}
    return sorted(f"{ip}/{length}" for ip, length in found if not ip.ipv4_mapped)


def look_inside(host: str, path: str) -> Seen:
    """All that is in the namespace of a network."""
    found = {link["ifname"]: _device(link) for link in _addressed(host, path)}
    return Seen(found, frozenset(found), routes(host, inside=path))


def routes(host: str, *which: str, inside: str = "") -> frozenset[Route]:
    """Of the main table, those with a device."""
    found = ask(host, "ip", "-j", "-4", "route", "show", *which, inside=inside)
    return frozenset(Route(route["dst"], route.get("gateway", ""), route["dev"]) for route in found if "dev" in route)


def brought(known: Device | None, name: str, *, mtu: int = 0, master: str = "", mac: str = "") -> list[str]:
    """The line that a device lacks to be up, on that bridge or on none, with that MTU and MAC (0, "": any)."""
    if known is not None and known.up and known.master == master and mtu in (0, known.mtu) and mac in ("", known.mac):
        return []
    words = [f"address {mac}"] if mac else []
    words += [f"mtu {mtu}"] if mtu else []
    words += [f"master {master}"] if master else ["nomaster"] if known is not None and known.master else []
    return [" ".join(["link set dev", name, *words, "up"])]


def paired(
    host: str, name: str, own_alias: str, other: str, seen: Seen, there: Seen, inside: str
) -> tuple[list[str], Device | None]:
    """The end `other` of a pair from the host's device `name` into a namespace (`there`: what is in it); where the
    pair does not lead there, None and the lines that make it."""
    known, end = seen.devices.get(name), there.devices.get(other)
    if known is not None and end is not None and known.peer == end.index:
        return [], end
    if known is None:
        seen.check_free(host, name)
    lines = [f"link del dev {name}"] if known is not None else []  # it leads into a namespace that is gone
    lines += [
        f"link add name {name} type veth peer name {other} netns {inside}",
        f'link set dev {name} alias "{own_alias}"',
        f"link set dev {name} addrgenmode none",
    ]
    return lines, None


def addressed(known: Device | None, name: str, addresses: dict[str, str]) -> list[str]:
    """The lines that a device lacks to have these addresses and no others; each comes with its options."""
    here = known.addresses if known is not None else frozenset()
    lines = [f"addr del {address} dev {name}" for address in sorted(here - set(addresses))]
    for address, how in sorted(addresses.items()):
        if address not in here:  # every host has it: nobody is asked whether it is taken
            lines.append(f"addr add {address}{how} dev {name}{' nodad' if ':' in address else ''}")
    return lines


def flooding(tunnel: str, before: set[str], after: set[str]) -> list[str]:
    """Lines for `bridge`, so that a tunnel sends a copy of each broadcast to these hosts instead of those."""
    lines = [f"fdb del {EVERY_OTHER} dev {tunnel} dst {end} self" for end in sorted(before - after)]
    return lines + [f"fdb append {EVERY_OTHER} dev {tunnel} dst {end} self" for end in sorted(after - before)]


def differing(wanted: dict[str, Any], known: dict[str, Any]) -> dict[str, Any]:
    """Settings that are not as wanted; those that this kernel does not have are left out."""
    return {name: value for name, value in wanted.items() if known.get(name, value) != value}


def _addressed(host: str, inside: str = "") -> list[dict[str, Any]]:
    return ask(host, "ip", "-j", "-d", "addr", "show", inside=inside)


def _ours(links: list[dict[str, Any]], cluster_id: str) -> dict[str, Device]:
    found: dict[str, Device] = {}
    for link in links:
        words = str(link.get("ifalias", "")).split(" ")
        if len(words) == 4 and words[:2] == ["nova0", cluster_id]:
            found[link["ifname"]] = _device(link, *words[2:])
    return found


def _device(link: dict[str, Any], kind: str = "", id_: str = "") -> Device:
    about = link.get("linkinfo", {})
    if "local6" in about.get("info_data", {}):  # a tunnel's own end has one name in both families
        about["info_data"]["local"] = about["info_data"]["local6"]
    return Device(
        name=link["ifname"],
        kind=kind,
        id=id_,
        index=link["ifindex"],
        master=link.get("master", ""),
        mac=link.get("address", ""),
        mtu=link.get("mtu", 0),
        up="UP" in link.get("flags", []),
        carrier="LOWER_UP" in link.get("flags", []),
        peer=link.get("link_index", 0),
        parent=link.get("link") or "",
        link_kind=about.get("info_kind", ""),
        is_bridge=about.get("info_kind") == "bridge",
        addresses=frozenset(
            f"{address['local']}/{address['prefixlen']}"
            for address in link.get("addr_info", [])
            if address.get("family") == "inet" or address.get("nodad")  # of IPv6 not those that the kernel makes
        ),
        global_ipv6=frozenset(
            f"{address['local']}/{address['prefixlen']}"
            for address in link.get("addr_info", [])
            if (address.get("family"), address.get("scope")) == ("inet6", "global") and "." not in address["local"]
        ),
        settings=about.get("info_data", {}),
        as_port=about.get("info_slave_data", {}),
    )


def ask(host: str, *command: str, inside: str = "") -> list[dict[str, Any]]:
    """What an iproute2 program says in JSON."""
    text = _run(host, "listing the network devices", [*entering(inside), *command], "")
    return msgspec.json.decode(text) if text.strip() else []


def change(host: str, step: str, program: str, lines: list[str], inside: str = "") -> None:
    """Run `lines` as one batch of `ip` or `bridge`; the first that fails ends it with NetworkError."""
    if lines:
        _run(host, step, [*entering(inside), program, "-batch", "-"], _batch(host, step, lines))


def entering(inside: str) -> list[str]:
    """The words before a command that is to run in that namespace."""
    return ["nsenter", f"--net={inside}", "--"] if inside else []


def change_where_possible(host: str, program: str, lines: list[str], inside: str = "") -> None:
    """The same for clean-up, where what is already gone is no error. `program` can include options."""
    if lines:
        command = [*entering(inside), *program.split(), "-force", "-batch", "-"]
        programs.run(command, _batch(host, "cleaning up", lines), env=ENVIRONMENT)


def _batch(host: str, step: str, lines: list[str]) -> str:
    """The text of a batch, each line one command. Raises NetworkError."""
    for line in lines:
        if holds_control(line) or "\\" in line or "#" in line:
            raise NetworkError(f"{host}: {step}: refusing to run a command with invalid characters: {line!r:.200}")
    return "\n".join(lines) + "\n"


def _run(host: str, step: str, command: list[str], text: str) -> str:
    try:
        done = programs.run(command, text, env=ENVIRONMENT)
    except FileNotFoundError as error:
        package = "util-linux" if command[0] == "nsenter" else "iproute2"
        raise NetworkError(f"{host}: {step}: {command[0]} was not found: install {local_name(package)}") from error
    if done.returncode:
        words = " ".join(done.stderr.split())[-300:]
        remedy = ": run as root" if "not permitted" in words else ""
        raise NetworkError(f"{host}: {step}: {words or done.returncode}{remedy}")
    return done.stdout
