"""Calls of OpenStack that nova0 does not have yet: each is refused by the name of what is missing.

Looked at only where no route fits, so what gets built needs no change here, and a call that is half built (a list that
is truly empty, with nothing to make) says so for its other half.
"""

from __future__ import annotations

from nova0.controller.api.microversion import Version
from nova0.controller.errors import ApiError

_CALLS = {  # service -> the beginning of a path, "*" for any one part of it -> what is missing
    "compute": {
        "os-baremetal-nodes": "bare metal nodes",
    },
    "identity": {
        "OS-ENDPOINT-POLICY": "policies of endpoints",
        "OS-EP-FILTER": "groups of endpoints",
        "OS-FEDERATION": "identity providers",
        "OS-OAUTH1": "OAuth",
        "OS-OAUTH2": "OAuth",
        "auth/OS-FEDERATION": "identity providers",
        "domains/*/config": "configuration of single domains",
        "domains/config": "configuration of single domains",
        "policies": "policies kept here",
    },
    "image": {
        "cache": "control of the image cache",
    },
    "network": {
        "address-scopes": "address scopes",
        "agents/*/dhcp-networks": "agents that networks are assigned to",
        "agents/*/l3-routers": "agents that routers are assigned to",
        "agents": "agents that are made or deleted here; `nova0 join` and `nova0 evict` do that",
        "bgp-peers": "BGP",
        "bgp-speakers": "BGP",
        "flavors": "flavors of network services",
        "local_ips": "local addresses",
        "log": "logs of packets",
        "metering": "metering",
        "ndp_proxies": "proxies of neighbour discovery",
        "network_segment_ranges": "networks of several segments",
        "qos/alias_bandwidth_limit_rules": "QoS rules apart from their policies",
        "qos/policies/*/dscp_marking_rules": "QoS rules that mark packets",
        "qos/policies/*/minimum_bandwidth_rules": "QoS rules that promise bandwidth",
        "qos/policies/*/minimum_packet_rate_rules": "QoS rules that promise packet rates",
        "qos/policies/*/packet_rate_limit_rules": "QoS rules that limit packet rates",
        "routers/*/add_external_gateways": "routers with several gateways",
        "routers/*/conntrack_helpers": "helpers of connection tracking",
        "routers/*/l3-agents": "agents that routers are assigned to",
        "routers/*/remove_external_gateways": "routers with several gateways",
        "routers/*/update_external_gateways": "routers with several gateways",
        "segments": "networks of several segments",
        "service_profiles": "flavors of network services",
        "trunks": "trunks",
        "vpn": "VPNs",
    },
    "volume": {
        "cgsnapshots": "groups of volumes",
        "clusters": "clusters of volume services",
        "consistencygroups": "groups of volumes",
        "group_snapshots": "groups of volumes",
        "group_types": "groups of volumes",
        "groups": "groups of volumes",
        "manageable_snapshots": "managing of snapshots that lie in a back end already",
        "manageable_volumes": "managing of volumes that lie in a back end already",
        "os-snapshot-manage": "managing of snapshots that lie in a back end already",
        "os-volume-manage": "managing of volumes that lie in a back end already",
        "workers": "clusters of volume services",
    },
}  # fmt: skip
_GONE_AFTER = {  # compute's addresses of what other services have: OpenStack ended them itself
    "os-baremetal-nodes": Version(2, 35)
}
# Where OpenStack itself has parts that may be absent, clients take 404 for that and go on.
_CODES = {"network": 404, "image": 404}


def collections(service: str) -> set[str]:
    """First parts of such paths."""
    return {path.partition("/")[0] for path in _CALLS.get(service, ())}


def refusal(service: str, path: str, version: Version) -> ApiError | None:
    """The error that names what is missing at a path; None where OpenStack has nothing either."""
    parts = path.strip("/").split("/")
    for known, what in _CALLS.get(service, {}).items():
        begin = known.split("/")
        fits = len(parts) >= len(begin) and all(a in ("*", b) for a, b in zip(begin, parts, strict=False))
        if fits and version <= _GONE_AFTER.get(known, version):
            return ApiError(_CODES.get(service, 501), f"nova0 has no {what}" + ("." if ";" in what else " yet."))
    return None
