"""The region, its zones and instance types, and the attributes of the account."""

from __future__ import annotations

from collections.abc import Sequence

from nova0.controller.db.compute_tables import HostRow
from nova0.controller.ec2 import instance_types as types
from nova0.controller.ec2 import kinds, zones
from nova0.controller.ec2.account import Account, Item, invalid
from nova0.controller.ec2.actions import launch_interfaces
from nova0.controller.ec2.filters import Query
from nova0.controller.ec2.registry import action
from nova0.controller.errors import AwsError
from nova0.controller.network import quotas
from nova0.controller.network.service import ports
from nova0.controller.quota import limits

_ALL = (True,)  # No region or zone needs an opt-in, so asking for all of them changes nothing.
ARCHITECTURES = {"aarch64": "arm64", "i686": "i386"}
_EVERY_TYPE = {
    **dict.fromkeys(("CurrentGeneration", "SupportedInRegion"), True),
    **dict.fromkeys(("AutoRecoverySupported", "BareMetal", "DedicatedHostsSupported"), False),
    **dict.fromkeys(("HibernationSupported", "InstanceStorageSupported"), False),
    **dict.fromkeys(("NitroEnclavesSupport", "NitroTpmSupport", "PhcSupport", "RebootMigrationSupport"), "unsupported"),
    "Hypervisor": "nitro",  # This is AWS's name for its hypervisor that is based on KVM.
    "SupportedBootModes": ["legacy-bios", "uefi"],
    "SupportedRootDeviceTypes": ["ebs"],
    "SupportedUsageClasses": ["on-demand"],
    "SupportedVirtualizationTypes": ["hvm"],
    "EbsInfo": {"EbsOptimizedSupport": "supported", "EncryptionSupport": "supported", "NvmeSupport": "unsupported"},
    "PlacementGroupInfo": {"SupportedStrategies": []},
    "NetworkInfo": {
        **dict.fromkeys(("EfaSupported", "EnaSrdSupported", "EncryptionInTransitSupported"), False),
        **dict.fromkeys(("Ipv4AddressesPerInterface", "Ipv6AddressesPerInterface"), ports.MAX_FIXED_IPS),
        "Ipv6Supported": True,
        "EnaSupport": "unsupported",
        "MaximumNetworkInterfaces": launch_interfaces.MAX_INTERFACES,
        "MaximumNetworkCards": 1,
        "DefaultNetworkCardIndex": 0,
        "NetworkCards": [{"NetworkCardIndex": 0, "MaximumNetworkInterfaces": launch_interfaces.MAX_INTERFACES}],
    },
}


@action(fixed={"AllRegions": _ALL})
def describe_regions(account: Account, query: Query, region_names: Sequence[str] = ()) -> Item:
    """Return the region that the request was signed for, because the cloud answers to every name."""
    endpoint = account.caller.services.public_url.partition("://")[2]
    items = {
        name: {"RegionName": name, "Endpoint": endpoint, "OptInStatus": "opt-in-not-required"}
        for name in region_names or [account.region]
    }
    return query.page("Regions", items, tags="")


@action(fixed={"AllAvailabilityZones": _ALL})
def describe_availability_zones(
    account: Account, query: Query, zone_names: Sequence[str] = (), zone_ids: Sequence[str] = ()
) -> Item:
    common = {"State": "available", "OptInStatus": "opt-in-not-required", "ZoneType": "availability-zone"}
    common |= {"RegionName": account.region, "GroupName": account.region, "NetworkBorderGroup": account.region}
    named = [zones.name_of(account, one) for one in (*zone_names, *zone_ids)]
    for name in set(named):
        zones.resolve(account, name)
    items = {
        f"{position:06}": common | {"ZoneName": name, "ZoneId": zones.id_of(account, name), "Messages": []}
        for position, name in enumerate(dict.fromkeys(named) or zones.listed(account))
    }
    return query.page("AvailabilityZones", items, "network-border-group", tags="")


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


@action(fixed={"IncludeUnsupportedInRegion": (True,)})
def describe_instance_types(account: Account, query: Query, instance_types: Sequence[str] = ()) -> Item:
    sizes = types.sizes(account)
    for name in set(instance_types) - sizes.keys():
        raise AwsError("InvalidInstanceType", f"The following supplied instance types do not exist: [{name}]")
    found = {row.state.get("arch") or "x86_64" for row in HostRow.where("TRUE", names=("state",))}
    items = {
        name: {
            "InstanceType": name,
            **_EVERY_TYPE,
            "FreeTierEligible": name in types.FREE_TIER,
            "BurstablePerformanceSupported": name in types.TYPES and name.startswith("t"),
            "ProcessorInfo": {"SupportedArchitectures": sorted(ARCHITECTURES.get(one, one) for one in found)},
            "VCpuInfo": {"DefaultVCpus": sizes[name][0], "DefaultCores": sizes[name][0], "DefaultThreadsPerCore": 1},
            "MemoryInfo": {"SizeInMiB": sizes[name][1]},
        }
        for name in instance_types or sizes
    }
    return query.page("InstanceTypes", items, tags="")


@action()
def describe_instance_type_offerings(account: Account, query: Query, location_type: str = "region") -> Item:
    names = list(zones.listed(account))
    locations = {
        "region": [account.region],
        "availability-zone": names,
        "availability-zone-id": [zones.id_of(account, name) for name in names],
        "outpost": [],
    }
    if location_type not in locations:
        raise invalid(f"LocationType must be one of {', '.join(locations)}.")
    items = {
        f"{name} {location}": {"InstanceType": name, "LocationType": location_type, "Location": location}
        for name in types.sizes(account)
        for location in locations[location_type]
    }
    return query.page("InstanceTypeOfferings", items, tags="")
