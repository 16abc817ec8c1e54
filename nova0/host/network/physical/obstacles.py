"""Decides whether nova0 may move a NIC into a bridge, and describes the bridge that the administrator can create."""

from __future__ import annotations

from pathlib import Path
from typing import NamedTuple

from nova0.host.network import links
from nova0.host.network.physical import network_manager, networkd
from nova0.host.network.physical.addressing import Addressing
from nova0.objects.errors import NetworkError

BRIDGE = "br0"
_THEN = f"If physical_networks names the NIC, name {BRIDGE} instead"


class Obstacle(NamedTuple):
    """A reason not to move a NIC. If `is_risk` is set, the move works, but can later cost the host its settings."""

    reason: str
    remedy: str
    is_risk: bool = False


def is_wireless(nic: str) -> bool:
    return Path("/sys/class/net", nic, "wireless").exists()


def find(host: str, nic: links.Device) -> Obstacle | None:
    """Return why the NIC must not be moved into nova0's bridge, or should not have been, or None."""
    name = nic.name
    if is_wireless(name):
        return Obstacle(f"{name} is a Wi-Fi NIC", "use a wired NIC, or give `nova0 network lan` an address range")
    try:
        addressing = Addressing.of(host, name)
        addressing.check_movable()
    except NetworkError as error:
        return Obstacle(f"{name}: {error.message.removeprefix(f'{host}: ')}", own_bridge(nic))
    try:
        reason = _risk(host, name, addressing)
    except NetworkError as error:
        reason = f"nova0 cannot tell which program manages {name}: {error.message}"
    return Obstacle(reason, own_bridge(nic), is_risk=True) if reason else None


def _risk(host: str, nic: str, addressing: Addressing) -> str:
    if network_manager.manages(nic):
        return f"NetworkManager manages {nic}, and does not maintain its DNS and IPv6 settings in a foreign bridge"
    if leased := addressing.leased or ([] if networkd.network_file(nic) else addressing.leased_ipv6):
        return f"{nic} has the address {leased[0]} from DHCP, and the lease could not be renewed in a bridge"
    rules = (rule for family in ("-4", "-6") for rule in _rules(host, family))
    if any(nic in (rule.get("iif"), rule.get("oif")) for rule in rules):
        return f"a routing rule names {nic}, and would not apply to a bridge"
    return ""


def _rules(host: str, family: str) -> list[dict[str, object]]:
    try:
        return links.ask(host, "ip", "-j", family, "rule", "show")
    except NetworkError:  # The kernel has no policy routing for this family.
        return []


def own_bridge(nic: links.Device) -> str:
    """Return, on one line, how to create a bridge for the NIC with the program that configures this host."""
    name, restart = nic.name, f"{_THEN}. Then restart nova0"
    try:
        if network_manager.manages(name):
            return _for_network_manager(nic)
    except NetworkError:
        return _for_any_program(name)
    if file := networkd.network_file(name):
        if "netplan" in file.name:
            return (
                f"in /etc/netplan, add `bridges: {{{BRIDGE}: {{interfaces: [{name}], macaddress: '{nic.mac}'}}}}`, "
                f"move the IP settings of {name} to {BRIDGE}, and run `netplan apply`. {restart}"
            )
        return (
            f"in /etc/systemd/network, create {BRIDGE}.netdev with `[NetDev]` `Name={BRIDGE}` `Kind=bridge` "
            f"`MACAddress={nic.mac}`, and 00-{name}.network with `[Match]` `Name={name}` `[Network]` "
            f"`Bridge={BRIDGE}`. Replace the [Match] section of {file} with `Name={BRIDGE}`, and run "
            f"`networkctl reload`. {restart}"
        )
    if Path("/run/network/ifstate").exists():
        return (
            f"install bridge-utils. In /etc/network/interfaces, replace {name} with {BRIDGE}, start it with "
            f"`auto {BRIDGE}`, and add `bridge_ports {name}` and `bridge_hw {nic.mac}` to its first stanza. {_THEN}. "
            "Then reboot"
        )
    return _for_any_program(name)


def _for_network_manager(nic: links.Device) -> str:
    commands = network_manager.bridge_commands(nic.name, nic.mac, BRIDGE)
    if not commands:
        return _for_any_program(nic.name)
    if nic.master:  # nova0's bridge has the same addresses until the next boot.
        return f"run `{' && '.join(commands)}`. {_THEN}. Then reboot"
    return f"run `{' && '.join(commands)} && nmcli connection up {BRIDGE}-port`. {_THEN}. Then restart nova0"


def _for_any_program(nic: str) -> str:
    return (
        f"in the host's network configuration, create the bridge {BRIDGE} with the port {nic} and with the IP settings "
        f"of {nic}. {_THEN}. Then reboot"
    )
