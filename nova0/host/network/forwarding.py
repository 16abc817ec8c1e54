"""Manage net.ipv4.ip_forward, which nova0 shares with container engines, libvirt and VPN software.

If nova0 enabled forwarding, one rule keeps the host from routing between its physical NICs, as before nova0 started.
All other forwarded traffic is left to the programs that own it.
"""

from __future__ import annotations

from collections.abc import Collection
from pathlib import Path

from nova0.host.network import links
from nova0.host.network.firewall.nft import Set, Table, hook
from nova0.system import atomic_file

FORWARD = Path("/proc/sys/net/ipv4/ip_forward")
BOOT_ID = Path("/proc/sys/kernel/random/boot_id")
CHAIN = "between_nics"
_HARDWARE_KINDS = ("", "dsa", "ipoib", "wwan")  # The driver of an ordinary NIC reports no link kind.
_STACKED_KINDS = ("vlan", "macvlan", "ipvlan", "macsec")


class Forwarding:
    """Enables forwarding on demand. A marker file in `directory` holds the ID of the boot in which nova0 did so."""

    def __init__(self, directory: Path) -> None:
        self.marker = directory / "forwarding-was-off"

    def turn_on(self) -> None:
        if FORWARD.read_text().strip() != "1":
            atomic_file.write(self.marker, BOOT_ID.read_text(), 0o644)
            FORWARD.write_text("1")

    def turn_off(self) -> bool:
        """Disable forwarding if nova0 enabled it, and return whether it did. Check `other_users` first."""
        if not self.marker.exists():
            return False
        ours = self.marker.read_text() in ("", BOOT_ID.read_text())
        self.marker.unlink()
        if ours:
            FORWARD.write_text("0")
        return ours

    def enabled_by_nova0(self) -> bool:
        """Return whether nova0 enabled forwarding since the machine booted."""
        try:
            return self.marker.read_text() == BOOT_ID.read_text()
        except OSError:
            return False


def physical_interfaces(devices: Collection[links.Device]) -> list[links.Device]:
    """Return the physical NICs and the bonds, VLANs and bridges that are stacked on them at any depth."""
    found = {device.name for device in devices if _is_nic(device)}
    while True:
        above = {device.master for device in devices if device.name in found and device.master}
        above |= {device.name for device in devices if device.link_kind in _STACKED_KINDS and device.parent in found}
        if above <= found:
            return [device for device in devices if device.name in found]
        found |= above


def _is_nic(device: links.Device) -> bool:
    if device.link_kind in _HARDWARE_KINDS:
        return device.name != "lo"
    # On a host that is itself a container, the NIC is a virtual device whose other side is in another namespace.
    return device.link_kind in ("veth", *_STACKED_KINDS) and not device.parent and device.name.startswith(("eth", "en"))


def table(devices: Collection[links.Device]) -> Table:
    """Build the table of the ip family that drops packets routed from one physical interface to another.

    Interfaces are matched by index, which survives a rename and needs no quoting."""
    physical = physical_interfaces(devices)
    sets = {
        "nics": Set.of("type iface_index", (str(device.index) for device in physical)),
        "within": Set.of("type iface_index . iface_index", (f"{d.index} . {d.index}" for d in physical if d.is_bridge)),
    }
    rules = [
        hook("filter", "forward", "filter"),
        'iifname "n0b*" accept',  # This spares the frames of guest networks the set lookups.
        "iif . oif @within accept",  # With bridge-nf-call-iptables=1, bridged frames pass this hook too.
        "ct status dnat accept",  # Another program forwards this port on purpose.
        "iif @nics oif @nics counter drop",
    ]
    return Table(sets, {CHAIN: rules})


def other_users(host: str) -> list[str]:
    """Return the virtual interfaces that have an IPv4 address or route, and may therefore depend on forwarding.

    Call it after this cluster's devices are removed. Raises NetworkError."""
    devices = links.look(host, "").every
    unrelated = {"lo", *(device.name for device in physical_interfaces(devices.values()))}
    routed = set()
    for route in links.ask(host, "ip", "-j", "-4", "route", "show", "table", "all"):
        name = route.get("dev", "lo")
        routed.add(name)
        if route["dst"] == "default" and name in devices and devices[name].link_kind == "veth":
            unrelated.add(name)  # It is the NIC of a container, whatever its name is.
    return sorted(routed - unrelated)
