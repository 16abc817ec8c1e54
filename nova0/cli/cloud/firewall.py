"""Finds and describes security group rules for the `nova0 firewall` commands."""

from __future__ import annotations

from typing import Any

from nova0.cli.cloud import cells
from nova0.cli.cloud.cloud import Cloud
from nova0.cli.failure import Failure
from nova0.cli.servers import servers

Item = dict[str, Any]
SHORT_ID = 8


def find_server(cloud: Cloud, name: str) -> Item:
    server = servers.find(cloud, name)
    cell = server.get("OS-EXT-AZ:availability_zone")
    if not server.get("OS-EXT-SRV-ATTR:host") and cell in cells.sites(cloud):
        raise Failure(f"{name} is in a cell: use `{cloud.openstack} --os-region-name {cell} security group rule list`")
    return server


def groups(cloud: Cloud) -> list[Item]:
    return list(cloud.pages("network", "/security-groups", "security_groups", project_id=cloud.project_id))


def rules(cloud: Cloud, selected: list[Item]) -> list[Item]:
    """Return the rules of some groups. Each gets the labels `applies_to` and `remote`."""
    own = {f"server-{one['id']}": f"server {one['name']}" for one in cloud.pages("compute", "/servers", "servers")}
    labels = {one["id"]: own.get(one["name"], f"group {one['name']}") for one in (*groups(cloud), *selected)}
    found = []
    for rule in (rule for group in selected for rule in group["security_group_rules"]):
        other = rule["remote_group_id"] or rule.get("remote_address_group_id")
        anywhere = "::/0" if rule["ethertype"] == "IPv6" else "0.0.0.0/0"
        remote = f"{labels.get(other, other)} ({rule['ethertype']})" if other else rule["remote_ip_prefix"] or anywhere
        found.append(rule | {"applies_to": labels[rule["security_group_id"]], "remote": remote})
    return sorted(found, key=lambda one: (one["direction"] == "egress", one["applies_to"], one["port_range_min"] or 0))


def traffic(rule: Item) -> str:
    """Return a rule's ports and protocol, as in 8000-8080/tcp."""
    protocol, first, last = rule["protocol"] or "all", rule["port_range_min"], rule["port_range_max"]
    if first is None:
        return protocol
    if "icmp" in protocol or protocol in ("1", "58"):
        return f"{protocol} type {first}" + ("" if last is None else f" code {last}")
    return f"{first}/{protocol}" if first == last else f"{first}-{last}/{protocol}"
