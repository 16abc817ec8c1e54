"""Makes systemd-networkd apply a NIC's configuration to the bridge that the NIC has moved into.

The bridge gets a .network file that is a link to the NIC's, with a drop-in that replaces the [Match] section. networkd
then maintains the name servers, routes, rules and router advertisements on the bridge, and leaves the NIC alone. The
files are in /run, so a reboot removes them together with the bridge.
"""

from __future__ import annotations

import _socket
import re
import shutil
from pathlib import Path

from nova0.host.network.physical import daemons
from nova0.objects.errors import NetworkError
from nova0.system import atomic_file

RUNTIME = Path("/run/systemd/network")
RELOAD = ("networkctl", "reload")
_SEARCH_PATH = ("/usr/lib", "/usr/local/lib", "/run", "/etc")  # A file in a later directory hides an earlier one.
_DEVICE_CONDITIONS = ("Name", "MACAddress", "PermanentMACAddress", "Path", "Driver", "Type", "Kind", "Property")
_HEADER = "# nova0 created this file. It is removed when the NIC leaves nova0's bridge.\n"


def network_file(interface: str) -> Path | None:
    """Return the file with which networkd configures an interface, or None if networkd does not manage it."""
    state = _state(interface)
    is_managed = "NETWORK_FILE" in state and state.get("ADMIN_STATE") != "unmanaged"
    return Path(state["NETWORK_FILE"]) if is_managed and daemons.is_running("systemd-networkd") else None


def is_configured(interface: str) -> bool:
    """Return whether networkd has applied all of an interface's configuration."""
    return _state(interface).get("ADMIN_STATE") == "configured"


def uses_dhcp(original: Path) -> bool:
    """Return whether a .network file enables the DHCPv4 client. Raise NetworkError."""
    try:
        text = "\n".join(path.read_text(errors="replace") for path in (original, *_drop_ins(original)))
    except OSError as error:
        raise NetworkError(f"systemd-networkd's configuration cannot be read ({error})") from error
    values = re.findall(r"^\s*DHCP\s*=\s*(\w+)", text, re.MULTILINE)
    return bool(values) and values[-1].lower() not in ("no", "n", "false", "f", "off", "0", "none", "ipv6", "v6")


def files(nic: str) -> tuple[Path, Path, Path]:
    """Return the NIC's file, the bridge's file and its drop-in directory. They sort before the host's own files."""
    bridge = RUNTIME / f"00-0-nova0-{nic}-bridge.network"
    return RUNTIME / f"00-0-nova0-{nic}-port.network", bridge, bridge.with_suffix(".network.d")


def hand_over(nic: str, bridge: str, original: Path) -> None:
    """Apply `original` to the bridge instead of the NIC. Raise NetworkError."""
    port_file, bridge_file, drop_ins = files(nic)
    match = "".join(f"{condition}=\n" for condition in _DEVICE_CONDITIONS)
    # Without KeepConfiguration, networkd would drop the moved addresses and routes that its file does not list.
    override = f"{_HEADER}[Match]\n{match}Name={bridge}\n[Network]\nKeepConfiguration=yes\n"
    try:
        _remove_files(nic)
        drop_ins.mkdir(parents=True)
        for directory in (RUNTIME, drop_ins):
            directory.chmod(0o755)  # networkd does not run as root.
        for path in _drop_ins(original):
            (drop_ins / path.name).symlink_to(path)
        atomic_file.write(drop_ins / "zzz-nova0.conf", override, 0o644, sync=False)
        bridge_file.symlink_to(original)
        atomic_file.write(port_file, f"{_HEADER}[Match]\nName={nic}\n[Link]\nUnmanaged=yes\n", 0o644, sync=False)
    except OSError as error:
        raise NetworkError(f"systemd-networkd's configuration for {bridge} cannot be written ({error})") from error
    daemons.call(*RELOAD)


def has_taken_over(nic: str, bridge: str) -> bool:
    """Return whether networkd has loaded the files of `hand_over`."""
    return _state(bridge).get("NETWORK_FILE") == str(files(nic)[1]) and _state(nic).get("ADMIN_STATE") == "unmanaged"


def is_handed_over(nic: str) -> bool:
    """Return whether this host's networkd has the files of `hand_over`."""
    return files(nic)[2].exists() and daemons.is_running("systemd-networkd")


def hand_back(nic: str) -> None:
    """Undo `hand_over`, if it was done for this NIC. Raise NetworkError."""
    if files(nic)[2].exists():
        _remove_files(nic)
        if daemons.is_running("systemd-networkd"):
            daemons.call(*RELOAD)


def undo_commands(nic: str) -> list[list[str]]:
    """Return the commands with which another process can do what `hand_back` does."""
    return [["rm", "-rf", "--", *map(str, files(nic))], list(RELOAD)]


def _drop_ins(original: Path) -> list[Path]:
    directories = (Path(top, f"systemd/network/{original.name}.d") for top in _SEARCH_PATH)
    by_name = {path.name: path for directory in directories for path in directory.glob("*.conf")}
    return [by_name[name] for name in sorted(by_name)]


def _remove_files(nic: str) -> None:
    port_file, bridge_file, drop_ins = files(nic)
    port_file.unlink(missing_ok=True)
    bridge_file.unlink(missing_ok=True)
    shutil.rmtree(drop_ins, ignore_errors=True)


def _state(interface: str) -> dict[str, str]:
    """Return networkd's state of an interface. networkctl reads the same file, but also needs D-Bus."""
    try:
        text = Path(f"/run/systemd/netif/links/{_socket.if_nametoindex(interface)}").read_text(errors="replace")
    except OSError:
        return {}
    return {key: value for key, _, value in (line.partition("=") for line in text.splitlines())}
