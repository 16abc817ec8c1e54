"""A DHCP reply has a valid UDP checksum at a tap that accepts unfinished checksums, as vhost-net's tap does."""

import fcntl
import os
import select
import struct

import pytest

from tests.vm import packets

pytestmark = pytest.mark.root
TUNSETIFF, TUNSETOFFLOAD, TUN_F_CSUM = 0x400454CA, 0x400454D0, 1
TAP_WITH_VIRTIO_HEADER = 0x0002 | 0x1000 | 0x4000  # IFF_TAP | IFF_NO_PI | IFF_VNET_HDR
VIRTIO_HEADER_BYTES = 10


def discover(mac):
    message = b"\x01\x01\x06" + bytes(25) + mac + bytes(202) + bytes.fromhex("63825363350101ff")
    return packets.ether(packets.EVERY, mac, 0x800, packets.udp_packet("0.0.0.0", "255.255.255.255", 67, 68, message))


def has_valid_checksum(frame):
    datagram = frame[34 : 34 + int.from_bytes(frame[38:40])]
    data = frame[26:34] + struct.pack("!HH", 17, len(datagram)) + datagram + bytes(len(datagram) % 2)
    return int.from_bytes(data) % 0xFFFF == 0


def test_an_offer_has_a_valid_checksum(cloud):
    host, network = cloud.hosts[0], cloud.network(65)
    port = network.port(host, 5)
    cloud.apply(network)
    cloud.apply(network)
    with host.inside():
        cloud.network_drivers[host].plug(port)
        descriptor = os.open("/dev/net/tun", os.O_RDWR)
    with open(descriptor, "r+b", buffering=0) as tap:
        fcntl.ioctl(tap, TUNSETIFF, struct.pack("16sH22x", port.tap.encode(), TAP_WITH_VIRTIO_HEADER))
        fcntl.ioctl(tap, TUNSETOFFLOAD, TUN_F_CSUM)
        for _ in range(60):
            tap.write(bytes(VIRTIO_HEADER_BYTES) + discover(packets.mac(port.mac)))
            frame = tap.read(2000)[VIRTIO_HEADER_BYTES:] if select.select([tap], [], [], 1)[0] else b""
            if frame[34:38] == struct.pack("!HH", 67, 68):
                break
        else:
            pytest.fail("no DHCP offer arrived")
    assert has_valid_checksum(frame)
