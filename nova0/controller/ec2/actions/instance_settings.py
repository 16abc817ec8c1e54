"""The settings of an instance that select only a price or a speed, and the options for its recovery and host name."""

from __future__ import annotations

from collections.abc import Sequence
from typing import Any

from nova0.controller.compute.service import server_metadata, servers
from nova0.controller.db.compute_tables import InstanceRow
from nova0.controller.ec2 import kinds, transitions
from nova0.controller.ec2.account import Account, Item, invalid, unsupported
from nova0.controller.ec2.actions import interfaces
from nova0.controller.ec2.filters import Query
from nova0.controller.ec2.kinds import INSTANCE
from nova0.controller.ec2.registry import action
from nova0.controller.errors import AwsError
from nova0.controller.network import server_ports
from nova0.controller.servers import preconditions
from nova0.controller.servers.instances import require_local
from nova0.objects.instance import HA_PROPERTY, opts_in

# These are the structures of RunInstances. The record's key `settings` has their members without the structure.
MEMBERS = {
    "CapacityReservationSpecification": "CapacityReservationPreference",
    "CpuOptions": "CoreCount ThreadsPerCore",
    "Monitoring": "Enabled",
    "PrivateDnsNameOptions": "HostnameType",
}
FIXED = {"CpuOptions.AmdSevSnp": ("disabled",), "CpuOptions.NestedVirtualization": ("disabled",)}
FIXED |= {"InstanceMarketOptions.MarketType": ("on-demand",)}
# The first value of each setting is its default.
_CHOICES: dict[str, tuple[Any, ...]] = {
    "BandwidthWeighting": ("default", "vpc-1", "ebs-1"),
    "CapacityReservationPreference": ("open", "none"),
    "CpuCredits": ("unlimited", "standard"),
    "EbsOptimized": (False, True),
    "EnaSupport": (True, False),
    "HostnameType": (None, "ip-name", "resource-name"),
    "Monitoring": (False, True),
    "SriovNetSupport": (None, "simple"),
}
_DEFAULTS = {name: choices[0] for name, choices in _CHOICES.items()}


@action()
def monitor_instances(account: Account, instance_ids: list[str]) -> Item:
    return _set_monitoring(account, instance_ids, True)


@action()
def unmonitor_instances(account: Account, instance_ids: list[str]) -> Item:
    return _set_monitoring(account, instance_ids, False)


@action()
def describe_instance_credit_specifications(account: Account, query: Query, instance_ids: Sequence[str] = ()) -> Item:
    ids = account.select(INSTANCE, instance_ids)
    items = {id: {"InstanceId": id, "CpuCredits": _of(account, id)["CpuCredits"]} for id in ids}
    return query.page("InstanceCreditSpecifications", items, tags="")


@action()
def modify_instance_credit_specification(account: Account, instance_credit_specifications: list[Item]) -> Item:
    done, failed = [], []
    for one in instance_credit_specifications:
        try:
            change(account, id := one.get("InstanceId", ""), one)
            done.append({"InstanceId": id})
        except AwsError as error:
            if error.kind not in (INSTANCE.not_found, "IncorrectInstanceState"):
                raise
            failed.append({"InstanceId": id, "Error": {"Code": error.kind, "Message": error.message}})
    return {"SuccessfulInstanceCreditSpecifications": done, "UnsuccessfulInstanceCreditSpecifications": failed}


@action(members=MEMBERS)
def modify_instance_capacity_reservation_attributes(
    account: Account, instance_id: str, capacity_reservation_specification: Item
) -> Item:
    change(account, instance_id, capacity_reservation_specification)
    return {"Return": True}


@action(fixed={"NestedVirtualization": ("disabled",)})
def modify_instance_cpu_options(
    account: Account, instance_id: str, core_count: int = 0, threads_per_core: int = 0
) -> Item:
    row = change(account, instance_id, {"CoreCount": core_count, "ThreadsPerCore": threads_per_core})
    return {"InstanceId": instance_id, **shown(account, instance_id, row)["CpuOptions"]}


@action()
def modify_instance_network_performance_options(account: Account, instance_id: str, bandwidth_weighting: str) -> Item:
    change(account, instance_id, wanted := {"BandwidthWeighting": bandwidth_weighting})
    return {"InstanceId": instance_id, **wanted}


@action(fixed={"RebootMigration": ("default",)})
def modify_instance_maintenance_options(account: Account, instance_id: str, auto_recovery: str = "") -> Item:
    row = account.get(INSTANCE, instance_id)
    if auto_recovery not in ("", _auto_recovery(row)):
        others = {key: value for key, value in row.metadata.items() if key != HA_PROPERTY}
        with transitions.state_errors(row):
            server_metadata.replace(account.caller, row.uuid, others | recovery_metadata(auto_recovery))
    return {"InstanceId": instance_id, "AutoRecovery": auto_recovery or _auto_recovery(row)}


@action()
def modify_private_dns_name_options(account: Account, instance_id: str, private_dns_hostname_type: str = "") -> Item:
    row = require_local(change(account, instance_id, {"HostnameType": private_dns_hostname_type}))
    if private_dns_hostname_type:
        servers.update(account.caller, row.uuid, hostname=hostname(account, row, private_dns_hostname_type))
    return {"Return": True}


def checked(vcpus: int, *structures: Item | None) -> Item:
    """Return the settings that these structures of a request have."""
    given = {name: value for one in structures for name, value in (one or {}).items() if value not in (None, "")}
    settings = {name: value for name, value in given.items() if name in _CHOICES}
    for name, value in settings.items():
        if value not in _CHOICES[name]:
            raise invalid(f"nova0 supports only these values of {name}: {', '.join(filter(None, _CHOICES[name]))}.")
    cores, threads = given.get("CoreCount", 0), given.get("ThreadsPerCore", 0)
    if cores or threads:
        threads = settings["ThreadsPerCore"] = threads or vcpus // cores
        if threads not in (1, 2) or (cores or vcpus // threads) * threads != vcpus:
            raise unsupported(
                f"CpuOptions other than the {vcpus} vCPUs of the instance type with 1 or 2 threads a core"
            )
    return settings


def change(account: Account, id: str, wanted: Item) -> InstanceRow:
    """Store settings of an existing instance, and return the instance."""
    if (row := account.get(INSTANCE, id)).deleted_at:
        raise AwsError("IncorrectInstanceState", f"The instance '{id}' is terminated.")
    preconditions.check("update", preconditions.UPDATE, row, account.caller.context)
    account.save(id, settings=account.record(id).data.get("settings", {}) | checked(row.vcpus, wanted))
    return row


def recovery_metadata(auto_recovery: str) -> dict[str, str]:
    """Return the server metadata that excludes an instance from automatic evacuation, if it is to be excluded."""
    if auto_recovery not in ("", "default", "disabled"):
        raise invalid("AutoRecovery must be default or disabled.")
    return {HA_PROPERTY: "False"} if auto_recovery == "disabled" else {}


def hostname(account: Account, row: InstanceRow, hostname_type: str) -> str:
    if hostname_type == "resource-name":
        return kinds.instance_id(row)
    for first in interfaces.summaries(account, server_ports.rows_of(row.uuid)[:1]).values():
        if address := first["PrivateIpAddress"]:
            return f"ip-{address.replace('.', '-')}"
    raise invalid("The host name type ip-name needs a private IPv4 address.")


def shown(account: Account, id: str, row: InstanceRow) -> Item:
    """Return the members of an instance that report these settings."""
    settings = _of(account, id)
    threads = 1 if row.vcpus % 2 else settings.get("ThreadsPerCore", 1)
    dns_records = {"EnableResourceNameDnsARecord": False, "EnableResourceNameDnsAAAARecord": False}
    return {name: settings[name] for name in ("EbsOptimized", "EnaSupport", "SriovNetSupport")} | {
        "CapacityReservationSpecification": {
            "CapacityReservationPreference": settings["CapacityReservationPreference"]
        },
        "CpuOptions": {"CoreCount": row.vcpus // threads, "ThreadsPerCore": threads},
        "MaintenanceOptions": {"AutoRecovery": _auto_recovery(row)},
        "Monitoring": {"State": "enabled" if settings["Monitoring"] else "disabled"},
        "NetworkPerformanceOptions": {"BandwidthWeighting": settings["BandwidthWeighting"]},
        "PrivateDnsNameOptions": {"HostnameType": settings["HostnameType"], **dns_records},
    }


def _of(account: Account, id: str) -> Item:
    return {**_DEFAULTS, **account.record(id).data.get("settings", {})}


def _auto_recovery(row: InstanceRow) -> str:
    return "default" if opts_in(row.metadata, by_default=True) else "disabled"


def _set_monitoring(account: Account, ids: list[str], is_enabled: bool) -> Item:
    rows = {id: change(account, id, {"Monitoring": is_enabled}) for id in ids}
    items = [{"InstanceId": id, "Monitoring": {"State": "pending" if is_enabled else "disabling"}} for id in rows]
    return {"InstanceMonitorings": items}
