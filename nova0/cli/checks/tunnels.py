"""Whether what guests send each other between hosts can be read on the wire, and what WireGuard needs here."""

from __future__ import annotations

import os

from nova0.drivers.findings import BLOCKS, OK, WARNING, Finding, Look
from nova0.objects.host import HostState

MOST = 8  # hosts that are named
SET = "set encrypt_underlay = true in nova0.conf of every host and restart it (docs/how-to/encrypt-tunnels.md)"


def check(look: Look) -> list[Finding]:
    """What is missing blocks only where the underlay is encrypted; else it is needed by `nova0 vpn` alone."""
    from nova0.config import CONF
    from nova0.host.network.wireguard import underlay  # noqa: F401  (it declares what is read here)

    if not look.networks:
        return []
    modules = "".join(look.text(f"/lib/modules/{os.uname().release}/modules.{kind}") for kind in ("builtin", "dep"))
    in_kernel = "/wireguard.ko" in modules or (look.root / "sys/module/wireguard").exists()
    wanted = {"wg": "wireguard-tools"} | ({} if in_kernel else {"wireguard-go": "wireguard-go"})
    if CONF.encrypt_underlay:
        return look.programs(wanted, "encrypt_underlay", BLOCKS)
    return look.programs(wanted, "needed only by `nova0 vpn` and encrypt_underlay", OK)


def privacy(states: list[HostState]) -> list[Finding]:
    """Of a cloud with more than one host; `states`: of those that are known here."""
    tunnelling = [state for state in states if state.tunnel_address]
    clear = [state.host for state in tunnelling if state.underlay is None]
    if not clear:
        return [Finding("tunnels", OK, "VXLAN between hosts is encrypted (WireGuard)")] if tunnelling else []
    if len(clear) == len(tunnelling):
        return [Finding("tunnels", WARNING, "VXLAN between hosts is clear text", f"on an untrusted network, {SET}")]
    names = ", ".join(clear[:MOST]) + (" and more" if len(clear) > MOST else "")
    return [
        Finding("tunnels", WARNING, f"{names}: VXLAN is in clear text, which hosts that use encryption reject", SET)
    ]
