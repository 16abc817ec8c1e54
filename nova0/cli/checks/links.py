"""What the guests' network and the mesh need of the kernel: bridges, forwarding, tunnels, multicast."""

from __future__ import annotations

import os
import socket
import struct

from nova0.drivers.findings import BLOCKS, OK, WARNING, Finding, Look

MDNS_GROUP, MDNS_GROUP_6, MDNS_PORT = "224.0.0.251", "ff02::fb", 5353
QUESTION = struct.pack(">6H", 0, 0, 1, 0, 0, 0) + b"\x06_nova0\x04_tcp\x05local\0" + struct.pack(">2H", 12, 1)


def check(look: Look) -> list[Finding]:
    findings = [multicast()]
    if look.networks:
        findings += [_bridge(look), _br_netfilter(look), _forwarding(look)]
    return findings


def multicast() -> Finding:
    """Whether this machine can speak to mDNS's group; whether switches carry it is seen with `nova0 agents`."""
    from nova0.mesh.transport.addresses import addresses_of

    others = [address for address in addresses_of() if not address.startswith("127.") and address != "::1"]
    if not others:
        return Finding("multicast", WARNING, "this machine has only a loopback address", "configure an IP address")
    problem = ""
    for address in others:
        try:
            _ask_the_group(address)
            return Finding("multicast", OK, f"{MDNS_GROUP_6 if ':' in address else MDNS_GROUP} can be joined")
        except OSError as error:
            problem = problem or f"{address}: {error.strerror or error}"
    remedy = "allow UDP port 5353 in both directions, or specify a peer: nova0 up --join HOST"
    return Finding("multicast", WARNING, f"mDNS cannot be sent here ({problem})", remedy)


def _ask_the_group(address: str) -> None:
    """Join it on the interface of `address` and ask who is there, as starting agents do. Raises OSError."""
    if ":" in address:
        plain, _, name = address.partition("%")
        scope = socket.if_nametoindex(name) if name else 0
        with socket.socket(socket.AF_INET6, socket.SOCK_DGRAM) as probe:
            group = socket.inet_pton(socket.AF_INET6, MDNS_GROUP_6) + struct.pack("@I", scope)
            probe.setsockopt(socket.IPPROTO_IPV6, socket.IPV6_JOIN_GROUP, group)
            probe.bind((plain, 0, 0, scope))
            probe.sendto(QUESTION, (MDNS_GROUP_6, MDNS_PORT, 0, scope))
        return
    with socket.socket(socket.AF_INET, socket.SOCK_DGRAM) as probe:
        own = socket.inet_aton(address)
        probe.setsockopt(socket.IPPROTO_IP, socket.IP_ADD_MEMBERSHIP, socket.inet_aton(MDNS_GROUP) + own)
        probe.setsockopt(socket.IPPROTO_IP, socket.IP_MULTICAST_IF, own)
        probe.sendto(QUESTION, (MDNS_GROUP, MDNS_PORT))


def _bridge(look: Look) -> Finding:
    if (look.root / "sys/class/net").is_dir() and os.geteuid() != 0:
        return Finding("bridges", BLOCKS, "creating bridges requires root", "sudo nova0 up, or nova0 up --fake")
    known = look.text("/proc/modules") + look.text("/lib/modules/" + os.uname().release + "/modules.builtin")
    if "bridge" in known or (look.root / "sys/module/bridge").exists() or _kernel_makes_bridges():
        return Finding("bridges", OK, "supported by the kernel")
    return Finding("bridges", BLOCKS, "the kernel has no bridge driver loaded", "modprobe bridge")


def _kernel_makes_bridges() -> bool:
    """Ask it: a bridge made in a network namespace of its own is seen by nobody."""
    import shutil
    import subprocess

    if shutil.which("unshare") is None or shutil.which("ip") is None:
        return False
    asked = ["unshare", "--net", "ip", "link", "add", "nova0-probe", "type", "bridge"]
    return subprocess.run(asked, capture_output=True, timeout=5).returncode == 0


def _br_netfilter(look: Look) -> Finding:
    setting = look.text("/proc/sys/net/bridge/bridge-nf-call-iptables")
    if setting == "1":
        return Finding(
            "br_netfilter",
            WARNING,
            "bridged frames pass iptables, where other programs' rules may drop them",
            "sysctl net.bridge.bridge-nf-call-iptables=0, unless something here needs it",
        )
    return Finding("br_netfilter", OK, "off" if setting else "not loaded")


def _forwarding(look: Look) -> Finding:
    from nova0.host.network.forwarding import Forwarding

    if look.text("/proc/sys/net/ipv4/ip_forward") != "1":
        return Finding("forwarding", OK, "off; nova0 enables it when a network has a gateway")
    if Forwarding(look.state_path / "networks").enabled_by_nova0():
        return Finding("forwarding", OK, "enabled by nova0, which blocks routing between physical NICs")
    return Finding("forwarding", OK, "on")
