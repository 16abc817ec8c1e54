"""Extensions: the parts of this API that were once optional, and are here; and what its lists are filtered by."""

from __future__ import annotations

from typing import Any

from nova0.controller.api.request import Request
from nova0.controller.api.volume import messages
from nova0.controller.api.volume.service import route
from nova0.controller.formats import validation as v

_EXTENSIONS = {  # alias -> name, what it gives
    "OS-SCH-HNT": ("SchedulerHints", "Scheduler hints for volumes."),
    "backups": ("Backups", "Backups of volumes."),
    "capabilities": ("Capabilities", "Backend capabilities."),
    "encryption": ("VolumeTypeEncryption", "Volume types whose volumes are encrypted."),
    "os-admin-actions": ("AdminActions", "Resetting a status, and deleting by force."),
    "os-availability-zone": ("AvailabilityZones", "Availability zones for volumes."),
    "os-extended-services": ("ExtendedServices", "Why a service is disabled."),
    "os-extended-snapshot-attributes": ("ExtendedSnapshotAttributes", "A snapshot's project and progress."),
    "os-hosts": ("Hosts", "Volume hosts and their usage."),
    "os-image-create": ("CreateVolumeExtension", "Creating volumes from images."),
    "os-quota-class-sets": ("QuotaClasses", "Default quotas."),
    "os-quota-sets": ("Quotas", "Quotas of projects."),
    "os-services": ("Services", "Listing, enabling and disabling services."),
    "os-snapshot-actions": ("SnapshotActions", "Actions on snapshots."),
    "os-types-extra-specs": ("TypesExtraSpecs", "Extra specs of volume types."),
    "os-types-manage": ("TypesManage", "Creating and deleting volume types."),
    "os-used-limits": ("UsedLimits", "Resource usage in the limits response."),
    "os-vol-host-attr": ("VolumeHostAttribute", "A volume's pool, for admins."),
    "os-vol-image-meta": ("VolumeImageMetadata", "The properties of a volume's image."),
    "os-vol-mig-status-attr": ("VolumeMigStatusAttribute", "A volume's migration status, for admins."),
    "os-vol-tenant-attr": ("VolumeTenantAttribute", "A volume's project."),
    "os-volume-actions": ("VolumeActions", "Actions on volumes."),
    "os-volume-encryption-metadata": ("VolumeEncryptionMetadata", "How a volume is encrypted."),
    "os-volume-manage": ("VolumeManage", "Using an existing iSCSI LUN as a volume."),
    "os-volume-transfer": ("VolumeTransfer", "Transferring a volume to another project."),
    "os-volume-type-access": ("VolumeTypeAccess", "Private volume types."),
    "os-volume-unmanage": ("VolumeUnmanage", "Releasing an iSCSI LUN."),
    "qos-specs": ("Qos_specs_manage", "I/O limits for volumes."),
    "scheduler-stats": ("Scheduler_stats", "Pools, with their capacity."),
}
_FILTERS = {
    "volume": "name status metadata bootable multiattach availability_zone size created_at updated_at consumes_quota",
    "snapshot": "name status volume_id metadata availability_zone consumes_quota",
    "backup": "name status volume_id",
    "attachment": "volume_id status instance_id",
    "message": " ".join(messages.FILTERS),
    "pool": "name volume_type",
    "volume_type": "is_public name extra_specs",
}
_RESOURCE_FILTERS_RESPONSE = {"resource_filters": [{"resource": object, "filters": object}]}
_EXTENSIONS_RESPONSE = {
    "extensions": [{"alias": object, "name": object, "description": object, "links": list, "updated": str}]
}


@route("GET", "/resource_filters", since="3.33", query={"resource": v.TEXT}, returns=_RESOURCE_FILTERS_RESPONSE)
def filters(request: Request) -> dict[str, Any]:
    wanted = [name for name in _FILTERS if request.query.get("resource") in (None, name)]
    return {"resource_filters": [{"resource": name, "filters": _FILTERS[name].split()} for name in wanted]}


@route("GET", "/extensions", needs="any", returns=_EXTENSIONS_RESPONSE)
def index(request: Request) -> dict[str, Any]:
    return {
        "extensions": [
            {"alias": alias, "name": name, "description": gives, "links": [], "updated": "2026-12-26T00:00:00+00:00"}
            for alias, (name, gives) in _EXTENSIONS.items()
        ]
    }
