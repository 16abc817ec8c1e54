"""Completes the UDP checksum of DHCP replies before they reach a guest.

A veth leaves checksums to the hardware, and vhost-net passes the unfinished packet to a KVM guest. DHCP clients read
raw frames, and some, such as FreeBSD's, discard a reply whose checksum is wrong.
"""

from __future__ import annotations

import _socket
import contextlib
import ctypes
import fcntl
import struct

from nova0.host.network import links
from nova0.host.network.namespace import Namespace
from nova0.objects.errors import NetworkError

_SIOCETHTOOL, _ETHTOOL_STXCSUM = 0x8946, 0x17


def complete_sent(host: str, device: str, namespace: Namespace) -> None:
    """Complete the checksums of the DHCP replies that a device in a namespace sends. Raise NetworkError.

    A kernel without tc's csum action must compute the checksum of every packet of the device, which is slower.
    """
    step = f"completing DHCP checksums on {device}"
    try:
        links.change(host, step, "tc", _filter(device, "egress"), namespace.path)
    except NetworkError:
        try:
            namespace.run(lambda: _disable_offload(device))
        except OSError as error:
            raise NetworkError(f"{host}: {step}: {error}") from error


def complete_received(host: str, device: str) -> None:
    """Do the same for the replies that a device receives from a DHCP server on this host, if the kernel can."""
    links.change_where_possible(host, "tc", _filter(device, "ingress"))


def _filter(device: str, direction: str) -> list[str]:
    match = "protocol ip u32 match ip protocol 17 0xff match ip dport 68 0xffff"
    return [
        f"qdisc replace dev {device} clsact",
        f"filter del dev {device} {direction}",
        f"filter add dev {device} {direction} {match} action csum udp",
    ]


def _disable_offload(device: str) -> None:
    """Do what `ethtool -K DEVICE tx off` does."""
    value = ctypes.create_string_buffer(struct.pack("II", _ETHTOOL_STXCSUM, 0))
    request = struct.pack("16sP", device.encode(), ctypes.addressof(value)).ljust(40, b"\0")  # struct ifreq
    with contextlib.closing(_socket.socket(_socket.AF_INET, _socket.SOCK_DGRAM)) as control:
        fcntl.ioctl(control.fileno(), _SIOCETHTOOL, request)
