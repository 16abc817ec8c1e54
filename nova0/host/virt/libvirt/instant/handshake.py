"""Implements the host's side of the identity channel. The guest's side is nova0/host/image/tiny/guest/instant.sh.

The guest is not trusted. The host compares its answers with the expected bytes, and never parses, logs or shows them.
"""

from __future__ import annotations

import re
import secrets
import time
from collections.abc import Callable
from ipaddress import IPv4Network

from gevent import socket

from nova0.host.virt.libvirt.instant import early_login
from nova0.host.virt.libvirt.instant.requirements import CannotClone
from nova0.objects.instance import Instance
from nova0.objects.network.topology import NO_DNS, FixedIpv4

WAITING = b"waiting\n"
SEED_BYTES = 32
CHECK_INTERVAL_S = 0.5
_HOSTNAME = re.compile(r"[A-Za-z0-9][A-Za-z0-9._-]{0,63}")
_SSH_KEY = re.compile(r"(ssh-|ecdsa-|sk-)[ -~]{1,2000}")


def await_template(channel: socket.socket, timeout_s: float, check: Callable[[], None]) -> None:
    """Wait until a booting template is ready to be saved. Raise CannotClone."""
    _expect(channel, WAITING, "its image did not stop as a template", timeout_s, check)


def reseed(channel: socket.socket, instance: Instance, timeout_s: float, check: Callable[[], None]) -> None:
    """Send a running clone a seed, the time and its identity, and wait for its confirmation. Raise CannotClone."""
    nonce, settings = secrets.token_hex(8), early_settings(instance)
    if settings and early_login.is_allowed(instance):
        nonce = f"login-{nonce}"  # Images of earlier releases accept any nonce, but no further word.
    words = [nonce, secrets.token_hex(SEED_BYTES), str(round(time.time())), *settings]
    channel.settimeout(timeout_s)
    channel.sendall(" ".join(words).encode() + b"\n")
    _expect(channel, f"reseeded {nonce}\n".encode(), "its clone did not confirm the reseed", timeout_s, check)


def early_settings(instance: Instance) -> list[str]:
    """Return the host name, address, netmask, gateway, name servers and SSH key, with "-" for a missing value.

    A guest can use them to start its SSH server before DHCP and the metadata service have answered. The list is empty
    unless those services would give the guest exactly this configuration.
    """
    key = instance.keypair.public_key.strip() if instance.keypair else "-"
    if len(instance.ports) != 1 or not _HOSTNAME.fullmatch(instance.hostname):
        return []
    [port] = instance.ports
    address = next((one for one in port.addresses if isinstance(one, FixedIpv4) and one.dhcp), None)
    if address is None or address.routes or port.dhcp_options or (instance.keypair and not _SSH_KEY.fullmatch(key)):
        return []
    netmask = str(IPv4Network((0, address.prefix_length)).netmask)
    servers = [one for one in address.dns or [address.gateway] if one and one != NO_DNS]
    return [instance.hostname, address.ip, netmask, address.gateway or "-", ",".join(servers) or "-", key]


def _expect(channel: socket.socket, wanted: bytes, failure: str, timeout_s: float, check: Callable[[], None]) -> None:
    deadline = time.monotonic() + timeout_s
    while wanted:
        check()
        if (left_s := deadline - time.monotonic()) <= 0:
            raise CannotClone(f"{failure} within {timeout_s:g} s")
        channel.settimeout(min(left_s, CHECK_INTERVAL_S))
        try:
            received = channel.recv(len(wanted))
        except TimeoutError:
            continue
        if not received or not wanted.startswith(received):
            raise CannotClone(f"{failure}: the guest {'sent an unexpected answer' if received else 'has stopped'}")
        wanted = wanted[len(received) :]
