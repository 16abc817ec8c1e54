"""Decides which UDP members need the relay between IP versions, and runs its process while there are any."""

from __future__ import annotations

import zlib
from collections.abc import Sequence
from ipaddress import ip_address

import msgspec

from nova0.host.balancers import udp_relay
from nova0.host.balancers.interfaces import RELAY_RANGES, Interface
from nova0.host.features.slots import Slot, make_directory
from nova0.host.network import links
from nova0.host.network.requirements import PATH
from nova0.objects.network.balancers import BalancerView, Member
from nova0.system import atomic_file, programs
from nova0.system.daemons import Daemon


def members(view: BalancerView) -> dict[str, Member]:
    """Return the members of another IP version than a VIP's, by the local address that stands for each.

    The address is derived from the member's ID, so that its flows survive changes to other members.
    """
    used = {one.default_pool_id for one in view.listeners if one.protocol == "UDP"}
    versions, found = {ip_address(vip).version for vip in view.vips}, {}
    for member in (member for pool in view.pools if pool.id in used for member in pool.members):
        for version in versions - {ip_address(member.address).version}:
            local, number = RELAY_RANGES[version], zlib.crc32(member.id.encode())
            while (address := str(local[number % local.num_addresses])) in found:
                number += 1
            found[address] = member
    return found


class Relay:
    """The process of udp_relay.py for one load balancer. The methods raise OSError."""

    def __init__(self, slot: Slot, namespace: str) -> None:
        self._slot, self._namespace, self._file = slot, namespace, slot.path / "relay" / "members.json"
        self._daemon = Daemon(lambda process: process.uid == slot.uid and process.name == udp_relay.NAME)
        self._pid = self._daemon.pid() if self._file.exists() else None

    def has_exited(self) -> bool:
        """Return whether the process should run but does not."""
        return self._pid is not None and not self._daemon.has(self._pid)

    def configure(self, view: BalancerView, interfaces: Sequence[Interface]) -> None:
        """Start, update or stop the process. It is not needed for members of an IP version that no port has."""
        versions = {ip_address(address.ip).version for one in interfaces for address in one.port.addresses}
        targets = {
            local: (member.address, member.protocol_port)
            for local, member in members(view).items()
            if ip_address(member.address).version in versions
        }
        if not targets:
            if self._pid is not None:
                self._daemon.stop()
            self._pid = None
            return
        make_directory(self._file.parent, 0o2750, self._slot.uid)
        atomic_file.write(self._file, msgspec.json.encode(targets), 0o640, sync=False)
        if self._pid is None or self.has_exited():
            command = [*links.entering(self._namespace), *programs.python_module(udp_relay.__name__)]
            command += [str(self._slot.uid), str(self._file)]
            if (done := programs.run(command, env={"PATH": PATH})).returncode:
                raise OSError(f"starting the UDP relay failed: {done.stderr[-300:]}")
            self._pid = self._daemon.pid()
