"""DHCP option sets. Name servers are set on a VPC's subnets, and the other options on its ports."""

from __future__ import annotations

import re
from collections.abc import Sequence
from ipaddress import IPv4Address

from nova0.controller.db.network_tables import PortRow, SubnetRow
from nova0.controller.ec2 import kinds, topology
from nova0.controller.ec2.account import Account, Item, in_use, invalid, random_id
from nova0.controller.ec2.actions import tags
from nova0.controller.ec2.filters import Query
from nova0.controller.ec2.kinds import DHCP_OPTIONS
from nova0.controller.ec2.registry import action
from nova0.controller.ec2.tables import RecordRow
from nova0.controller.errors import AwsError
from nova0.controller.network.service import ports, subnets
from nova0.controller.network.service.port_specs import PortChanges
from nova0.objects.network.topology import NO_DNS

NONE = "default"  # This ID associates no options.
MAX_SETS = 100
MAX_VALUES = 4
_BUILT_IN_DNS = "AmazonProvidedDNS"
_PORT_OPTIONS = {  # The values are dnsmasq's names.
    "domain-name": "domain-search",
    "ntp-servers": "ntp-server",
    "netbios-name-servers": "netbios-ns",
    "netbios-node-type": "netbios-nodetype",
}


@action()
def create_dhcp_options(
    account: Account, dhcp_configurations: list[Item], tag_specifications: Sequence[Item] = ()
) -> Item:
    options = {one.get("Key", ""): one.get("Values", []) for one in dhcp_configurations}
    for key, values in options.items():
        if not 0 < len(words := _words(values)) <= MAX_VALUES or not all(_is_valid(key, one, words) for one in words):
            raise invalid(f"The DHCP option '{key}' is not supported, or needs 1 to {MAX_VALUES} valid values.")
    if len(account.all(DHCP_OPTIONS)) >= MAX_SETS:
        raise AwsError("ResourceLimitExceeded", f"An account can have at most {MAX_SETS} DHCP option sets.")
    id = account.save(random_id("dopt"), options=options).id
    tags.add_requested(account, id, tag_specifications)
    return {"DhcpOptions": _describe(account, account.record(id))}


@action()
def delete_dhcp_options(account: Account, dhcp_options_id: str) -> None:
    account.get(DHCP_OPTIONS, dhcp_options_id)
    if any(vpc.data.get("dhcp_options") == dhcp_options_id for vpc in account.all(kinds.VPC).values()):
        raise in_use(dhcp_options_id)
    account.forget(dhcp_options_id)


@action()
def describe_dhcp_options(account: Account, query: Query, dhcp_options_ids: Sequence[str] = ()) -> Item:
    items = {id: _describe(account, row) for id, row in account.select(DHCP_OPTIONS, dhcp_options_ids).items()}
    names = "key=DhcpConfigurations.Key value=DhcpConfigurations.Values.Value"
    return query.page("DhcpOptions", items, names)


@action()
def associate_dhcp_options(account: Account, dhcp_options_id: str, vpc_id: str) -> None:
    if dhcp_options_id != NONE:
        account.get(DHCP_OPTIONS, dhcp_options_id)
    if account.get(kinds.VPC, vpc_id).data.get("dhcp_options", NONE) == dhcp_options_id:
        return
    account.save(vpc_id, dhcp_options=dhcp_options_id)
    cleared = [{"opt_name": name, "opt_value": None} for name in _PORT_OPTIONS.values()]
    changes = PortChanges(extra_dhcp_opts=cleared + port_options(account, vpc_id))
    apply_name_servers(account, vpc_id)
    for subnet in _own_subnets(account, vpc_id):
        for port in PortRow.where("network_id = ? AND project_id = ?", subnet.network_id, account.project_id):
            if not port.device_owner.startswith("network:"):
                ports.update(account.caller, port.id, changes)


def apply_name_servers(account: Account, vpc_id: str) -> None:
    """Set the name servers of a VPC's subnets after its DHCP options or its DNS support have changed."""
    changes = subnets.SubnetChanges(dns_nameservers=name_servers(account, vpc_id))
    for subnet in _own_subnets(account, vpc_id):
        subnets.update(account.caller, subnet.id, changes)


def _own_subnets(account: Account, vpc_id: str) -> list[SubnetRow]:
    return [row for row in topology.subnets_in(account, vpc_id).values() if row.project_id == account.project_id]


def name_servers(account: Account, vpc_id: str) -> list[str]:
    servers = [one for one in _words(_of_vpc(account, vpc_id).get("domain-name-servers", [])) if one != _BUILT_IN_DNS]
    return servers or ([] if account.record(vpc_id).data.get("dns_support", True) else [NO_DNS])


def port_options(account: Account, vpc_id: str) -> list[Item]:
    return [
        {"opt_name": _PORT_OPTIONS[key], "opt_value": ",".join(_words(values))}
        for key, values in _of_vpc(account, vpc_id).items()
        if key in _PORT_OPTIONS
    ]


def _of_vpc(account: Account, vpc_id: str) -> dict[str, list[str]]:
    id = account.record(vpc_id).data.get("dhcp_options", NONE)
    return {} if id == NONE else dict(account.record(id).data["options"])


def _words(values: list[str]) -> list[str]:
    return " ".join(values).replace(",", " ").split()


def _is_valid(key: str, value: str, words: list[str]) -> bool:
    if key == "domain-name":
        return bool(re.fullmatch(r"[A-Za-z0-9][A-Za-z0-9.-]{0,59}", value))
    if key == "netbios-node-type":
        return words in (["1"], ["2"], ["4"], ["8"])
    if key == "domain-name-servers" and words == [_BUILT_IN_DNS]:
        return True
    try:
        return bool(IPv4Address(value)) and key in ("domain-name-servers", *_PORT_OPTIONS)
    except ValueError:
        return False


def _describe(account: Account, row: RecordRow) -> Item:
    configurations = [
        {"Key": key, "Values": [{"Value": one} for one in values]} for key, values in row.data["options"].items()
    ]
    return {
        "DhcpOptionsId": row.id,
        "OwnerId": account.id,
        "DhcpConfigurations": configurations,
        "Tags": tags.shown(account, row.id),
    }
