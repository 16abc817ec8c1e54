"""What networks need of this machine."""

from __future__ import annotations

import os
import shutil
from pathlib import Path

from nova0.host.network.namespace import Namespace
from nova0.objects.errors import NetworkError
from nova0.system import programs
from nova0.system.packages import local_name

PATH = f"{os.environ.get('PATH', '')}:/usr/sbin:/sbin"  # where a plain user's or su's path does not look
PROGRAMS = (
    ("ip", "iproute2"),
    ("bridge", "iproute2"),
    ("tc", "iproute2"),
    ("nft", "nftables"),
    ("conntrack", "conntrack"),
    ("dnsmasq", "dnsmasq-base"),
    ("nsenter", "util-linux"),
    ("setpriv", "util-linux"),
)
ENVIRONMENT = {**os.environ, "PATH": PATH, "LC_ALL": "C"}
BRIDGE_NETFILTER = Path("/proc/sys/net/bridge/bridge-nf-call-iptables")


def check(host: str) -> None:
    """Raises NetworkError naming the remedy where this machine can't carry networks."""
    if os.geteuid() != 0:
        raise NetworkError(f"{host}: networks need root: run as root, or set network_driver=none")
    try:
        Namespace.made().close()
    except OSError as error:
        raise NetworkError(
            f"{host}: cannot create a network namespace ({error}): grant CAP_SYS_ADMIN, or set network_driver=none"
        ) from error
    for program, package in PROGRAMS:
        if shutil.which(program, path=PATH) is None:
            raise NetworkError(f"{host}: {program} was not found: install {local_name(package)}")
    if not BRIDGE_NETFILTER.exists():
        programs.run(["modprobe", "br_netfilter"], env=ENVIRONMENT)
        if not BRIDGE_NETFILTER.exists():
            raise NetworkError(
                f"{host}: this kernel has no br_netfilter, so security groups cannot filter traffic between guests: "
                "modprobe br_netfilter"
            )
        for family in ("iptables", "ip6tables", "arptables"):  # loading it must not change others' bridges
            BRIDGE_NETFILTER.with_name(f"bridge-nf-call-{family}").write_text("0")
