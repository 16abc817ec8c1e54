"""What networks need of this machine, and which rules of others would keep them from working."""

from __future__ import annotations

import json
import os
import shutil
from pathlib import Path

from nova0 import atomic_file, programs
from nova0.host.network.namespace import Namespace
from nova0.objects.errors import NetworkError

PATH = f"{os.environ.get('PATH', '')}:/usr/sbin:/sbin"  # where a plain user's or su's path does not look
PROGRAMS = (
    ("ip", "iproute2"),
    ("bridge", "iproute2"),
    ("tc", "iproute2"),
    ("nft", "nftables"),
    ("conntrack", "conntrack"),
    ("dnsmasq", "dnsmasq-base"),
    ("nsenter", "util-linux"),
)
ENVIRONMENT = {**os.environ, "PATH": PATH, "LC_ALL": "C"}
ALLOW = (
    "let nova0's bridges and uplinks pass there: for d in n0b+ n0u+; do iptables -I FORWARD -i $d -j ACCEPT; "
    "iptables -I FORWARD -o $d -j ACCEPT; done (Docker: in the chain DOCKER-USER)"
)
FORWARD = Path("/proc/sys/net/ipv4/ip_forward")
BRIDGE_NETFILTER = Path("/proc/sys/net/bridge/bridge-nf-call-iptables")
BOOT_ID = Path("/proc/sys/kernel/random/boot_id")


class Forwarding:
    """net.ipv4.ip_forward, which networks with a gateway need. A file in `directory` says that it was nova0 that turned
    it on, and holds the id of the machine's boot."""

    def __init__(self, directory: Path) -> None:
        self._mark = directory / "forwarding-was-off"

    def turn_on(self) -> None:
        if FORWARD.read_text().strip() != "1":
            atomic_file.write(self._mark, BOOT_ID.read_text(), 0o644)
            FORWARD.write_text("1")

    def turn_off(self) -> bool:
        """Where it was nova0 that turned it on; whether it was."""
        if not self._mark.exists():
            return False
        ours = self._mark.read_text() in ("", BOOT_ID.read_text())
        self._mark.unlink()
        if ours:
            FORWARD.write_text("0")
        return ours

    def ours_alone(self) -> bool:
        """Whether nobody but nova0 wanted this host to forward, since it was started. Where all bridged frames of
        the machine pass the rules, they are others' and look as if forwarded: then it is not."""
        try:
            ours = self._mark.read_text() == BOOT_ID.read_text()
        except OSError:
            return False
        return ours and BRIDGE_NETFILTER.read_text().strip() != "1"


def check(host: str) -> None:
    """Raises NetworkError naming the remedy where this machine can't carry networks."""
    if os.geteuid() != 0:
        raise NetworkError(f"{host}: networks need root: run as root, or set network_driver=none")
    try:
        Namespace.made().close()
    except OSError as error:
        raise NetworkError(
            f"{host}: no network namespace can be made here ({error}): networks need CAP_SYS_ADMIN; give it, "
            "or set network_driver=none"
        ) from error
    for program, package in PROGRAMS:
        if shutil.which(program, path=PATH) is None:
            raise NetworkError(f"{host}: no {program} here: install {package}")
    if not BRIDGE_NETFILTER.exists():
        programs.run(["modprobe", "br_netfilter"], env=ENVIRONMENT)
        if not BRIDGE_NETFILTER.exists():
            raise NetworkError(
                f"{host}: this kernel has no br_netfilter, so rules cannot hold between guests: modprobe br_netfilter"
            )
        for family in ("iptables", "ip6tables", "arptables"):  # loading it must not change others' bridges
            BRIDGE_NETFILTER.with_name(f"bridge-nf-call-{family}").write_text("0")


def foreign_drops() -> list[str]:
    """Base chains of others at the forward hook whose policy is drop: "ip filter FORWARD"."""
    done = programs.run(["nft", "-j", "list", "chains"], env=ENVIRONMENT)
    if done.returncode:
        return []
    chains = [item["chain"] for item in json.loads(done.stdout).get("nftables", []) if "chain" in item]
    return [
        f"{chain['family']} {chain['table']} {chain['name']}"
        for chain in chains
        if chain.get("hook") == "forward"
        and chain.get("policy") == "drop"
        and chain["family"] in ("ip", "inet", "bridge")
        and not chain["table"].startswith("nova0_")
    ]
