"""Asks NetworkManager about a NIC. nova0 moves a NIC that it manages only if servers depend on the move."""

from __future__ import annotations

import shlex
from pathlib import Path

from nova0.host.network.physical import daemons
from nova0.objects.errors import NetworkError
from nova0.system import atomic_file

_UNMANAGED = "10"  # NM_DEVICE_STATE_UNMANAGED
_IP_SETTINGS = ("method", "addresses", "gateway", "routes", "dns", "dns-search", "dns-options")
_IP_FLAGS = ("never-default", "ignore-auto-dns", "ignore-auto-routes")


def manages(nic: str) -> bool:
    """Return whether NetworkManager runs and manages the NIC. Raise NetworkError."""
    if not daemons.is_running("NetworkManager"):
        return False
    return daemons.call("nmcli", "-g", "GENERAL.STATE", "device", "show", nic).split()[:1] != [_UNMANAGED]


def bridge_commands(nic: str, mac: str, bridge: str) -> list[str]:
    """Return the commands that create a bridge with the IP settings of the NIC's active profile.

    The port's profile is named BRIDGE-port, and takes over at the next boot. The list is empty if the NIC has no active
    profile with IPv4 settings. Raise NetworkError.
    """
    active = daemons.call("nmcli", "-g", "UUID,DEVICE", "connection", "show", "--active").splitlines()
    uuid = next((line.partition(":")[0] for line in active if line.partition(":")[2] == nic), None)
    if uuid is None:
        return []
    fields = ",".join(f"{family}.{name}" for family in ("ipv4", "ipv6") for name in (*_IP_SETTINGS, *_IP_FLAGS))
    lines = daemons.call("nmcli", "--terse", "--escape", "no", "--fields", fields, "connection", "show", uuid)
    pairs = (line.partition(":") for line in lines.splitlines())
    settings = {name: value for name, _, value in pairs if value not in ("", "no")}
    if settings.get("ipv4.method") not in ("auto", "manual"):
        return []
    words = shlex.join(word for setting in settings.items() for word in setting)
    add = "nmcli connection add type"
    return [
        f"{add} bridge con-name {bridge} ifname {bridge} autoconnect no stp no bridge.mac-address {mac} {words}",
        f"{add} ethernet con-name {bridge}-port ifname {nic} master {bridge} connection.autoconnect-priority 999",
    ]


def ignore_carrier(nic: str) -> None:
    """Keep the NIC's profile, and so its name servers, active when the link fails. Raise NetworkError.

    NetworkManager would not activate the profile again, because the NIC is a port of a foreign bridge.
    """
    text = f"[device-nova0-{nic}]\nmatch-device=interface-name:={nic}\nignore-carrier=yes\n"
    try:
        _file(nic).parent.mkdir(parents=True, exist_ok=True)
        atomic_file.write(_file(nic), text, 0o644, sync=False)
    except OSError as error:
        raise NetworkError(f"NetworkManager's configuration for {nic} cannot be written ({error})") from error
    daemons.call("nmcli", "general", "reload", "conf")


def watch_carrier(nic: str) -> None:
    """Undo `ignore_carrier`, if it was done for this NIC. Raise NetworkError."""
    if _file(nic).exists():
        _file(nic).unlink()
        if daemons.is_running("NetworkManager"):
            daemons.call("nmcli", "general", "reload", "conf")


def _file(nic: str) -> Path:
    return Path(f"/run/NetworkManager/conf.d/nova0-{nic}.conf")
