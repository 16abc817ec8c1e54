"""Lists and creates networks, and describes the LAN."""

from __future__ import annotations

from typing import Any

from nova0.cli.cloud.cloud import Cloud
from nova0.cli.failure import Failure


def listed(cloud: Cloud) -> list[dict[str, Any]]:
    """Return the visible networks as `nova0 network --json` prints them."""
    subnets, lan = list(cloud.pages("network", "/subnets", "subnets")), cloud.get("nova0", "/lan")["lan"]

    def summary(network: dict[str, Any]) -> dict[str, Any]:
        kind = "external" if network["router:external"] else "shared" if network["shared"] else "private"
        cidrs = [one["cidr"] for one in subnets if one["network_id"] == network["id"]]
        if lan and lan["network_id"] == network["id"]:
            kind, cidrs = "lan", lan["cidrs"]
        return {
            "id": network["id"],
            "name": network["name"],
            "type": kind,
            "cidrs": cidrs,
            "project_id": network["project_id"],
        }

    return sorted(map(summary, cloud.pages("network", "/networks", "networks")), key=lambda one: str(one["name"]))


def create(cloud: Cloud, name: str, cidr: str) -> dict[str, Any]:
    """Create a network with one IPv4 subnet. If the subnet is refused, delete the network again."""
    network_id = cloud.post("network", "/networks", {"network": {"name": name}})["network"]["id"]
    subnet = {"network_id": network_id, "name": f"{name}-v4"[-255:], "ip_version": 4, "cidr": cidr, "enable_dhcp": True}
    try:
        cloud.post("network", "/subnets", {"subnet": subnet})
    except BaseException:
        cloud.delete("network", f"/networks/{network_id}")
        raise
    return {"id": network_id, "name": name, "type": "private", "cidrs": [cidr]}


def required_lan(cloud: Cloud) -> dict[str, Any]:
    """Return the LAN's settings. Raise Failure if it is not set up."""
    if (lan := cloud.get("nova0", "/lan")["lan"]) is None:
        raise Failure("the LAN is not set up: an administrator can do that with `nova0 network lan FIRST-LAST`")
    return dict(lan)


def lan_address(server: dict[str, Any], lan: dict[str, Any]) -> str | None:
    """Return the server's address on the LAN, or None if it has none or still waits for a DHCP lease."""
    from ipaddress import ip_address, ip_network

    kind = "fixed" if lan["dhcp"] else "floating"
    own = (one["addr"] for entries in server["addresses"].values() for one in entries if one["OS-EXT-IPS:type"] == kind)
    return next((one for one in own if any(ip_address(one) in ip_network(cidr) for cidr in lan["cidrs"])), None)
