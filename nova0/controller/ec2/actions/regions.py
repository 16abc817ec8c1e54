"""The region, its zones and instance types, and the attributes of the account."""

from __future__ import annotations

from collections.abc import Sequence

from nova0.controller.db.compute_tables import HostRow
from nova0.controller.ec2 import instance_types as types
from nova0.controller.ec2 import kinds, zones
from nova0.controller.ec2.account import Account, Item, invalid
from nova0.controller.ec2.filters import Query
from nova0.controller.ec2.registry import action
from nova0.controller.errors import AwsError
from nova0.controller.network import quotas
from nova0.controller.quota import limits

_ALL = (True,)  # No region or zone needs an opt-in, so asking for all of them changes nothing.
ARCHITECTURES = {"aarch64": "arm64", "i686": "i386"}


@action(fixed={"AllRegions": _ALL})
def describe_regions(account: Account, query: Query, region_names: Sequence[str] = ()) -> Item:
    """Return the region that the request was signed for, because the cloud answers to every name."""
    endpoint = account.caller.services.public_url.partition("://")[2]
    items = {
        name: {"RegionName": name, "Endpoint": endpoint, "OptInStatus": "opt-in-not-required"}
        for name in region_names or [account.region]
    }
    return query.page("Regions", items, "region-name endpoint opt-in-status", tags="")


@action(fixed={"AllAvailabilityZones": _ALL})
def describe_availability_zones(
    account: Account, query: Query, zone_names: Sequence[str] = (), zone_ids: Sequence[str] = ()
) -> Item:
    common = {"State": "available", "OptInStatus": "opt-in-not-required", "ZoneType": "availability-zone"}
    common |= {"RegionName": account.region, "GroupName": account.region, "NetworkBorderGroup": account.region}
    items = {
        name: common | {"ZoneName": name, "ZoneId": zones.resolve(account, name), "Messages": []}
        for name in [*zone_names, *zone_ids] or zones.names()
    }
    names = "group-name network-border-group opt-in-status region-name state zone-id zone-name zone-type"
    return query.page("AvailabilityZones", items, names, tags="")


@action()
def describe_account_attributes(account: Account, attribute_names: Sequence[str] = ()) -> Item:
    max_addresses = quotas.of_project(account.project_id)["floatingip"]
    values = {
        "supported-platforms": "VPC",
        "default-vpc": kinds.default_vpc_id(account),
        "max-instances": limits.limits_of(account.project_id)["instances"],
        "max-elastic-ips": max_addresses,
        "vpc-max-elastic-ips": max_addresses,
    }
    for name in set(attribute_names) - values.keys():
        raise invalid(f"The account attribute {name} is not supported.")
    return {
        "AccountAttributes": [
            {"AttributeName": name, "AttributeValues": [{"AttributeValue": values[name]}]}
            for name in attribute_names or values
        ]
    }


@action()
def describe_instance_types(account: Account, query: Query, instance_types: Sequence[str] = ()) -> Item:
    sizes = types.sizes(account)
    for name in set(instance_types) - sizes.keys():
        raise AwsError("InvalidInstanceType", f"The following supplied instance types do not exist: [{name}]")
    found = {row.state.get("arch") or "x86_64" for row in HostRow.where("TRUE", names=("state",))}
    items = {
        name: {
            "InstanceType": name,
            "CurrentGeneration": True,
            "BareMetal": False,
            "BurstablePerformanceSupported": False,
            "InstanceStorageSupported": False,
            "SupportedRootDeviceTypes": ["ebs"],
            "SupportedUsageClasses": ["on-demand"],
            "SupportedVirtualizationTypes": ["hvm"],
            "ProcessorInfo": {"SupportedArchitectures": sorted(ARCHITECTURES.get(one, one) for one in found)},
            "VCpuInfo": {"DefaultVCpus": sizes[name][0], "DefaultCores": sizes[name][0], "DefaultThreadsPerCore": 1},
            "MemoryInfo": {"SizeInMiB": sizes[name][1]},
        }
        for name in instance_types or sizes
    }
    names = (
        "instance-type current-generation vcpu-info.default-vcpus=VCpuInfo.DefaultVCpus "
        "memory-info.size-in-mib=MemoryInfo.SizeInMiB "
        "processor-info.supported-architecture=ProcessorInfo.SupportedArchitectures"
    )
    return query.page("InstanceTypes", items, names, tags="")
