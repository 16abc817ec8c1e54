"""The deprecated option `metadata_port`, which moves the metadata listener to another port.

Guests always connect to port 80. A rule in the network's namespace redirects them to the listener.
"""

from __future__ import annotations

from oslo_config import cfg

from nova0.config import CONF, declare
from nova0.host.network.firewall.nft import Ruleset, hook
from nova0.objects.network.topology import METADATA, METADATA6, NetworkView

GUEST_PORT = 80

declare(
    [
        cfg.PortOpt(
            "metadata_port",
            min=1,
            help="Deprecated. Port of the metadata listener inside each network's namespace; requests of guests to "
            "port 80 are redirected to it. Default: 80, which cannot conflict with a port of the host.",
        )
    ]
)


def metadata_port() -> int:
    """Return the port on which the metadata service listens inside the namespace of each network."""
    return CONF.metadata_port or GUEST_PORT


def redirect_metadata(ruleset: Ruleset, view: NetworkView) -> Ruleset:
    """Add the redirection to `metadata_port` to the rules of a network's namespace, and return those rules."""
    port = metadata_port()
    if port == GUEST_PORT:
        return ruleset
    chains = ruleset["inet"].chains
    chains["metadata"] = [hook("nat", "prerouting", "dstnat")]
    services = [("ip", METADATA, METADATA), *([("ip6", METADATA6, f"[{METADATA6}]")] if view.subnets6 else [])]
    for family, address, target in services:
        match = f'iifname "{view.leg}" {family} daddr {address} tcp dport'
        chains["metadata"].append(f"{match} {GUEST_PORT} dnat {family} to {target}:{port}")
        chains["input"].append(f"{match} {port} ct status dnat accept")
    return ruleset
