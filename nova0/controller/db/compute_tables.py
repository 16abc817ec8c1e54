"""Tables of the compute service: servers and what belongs to them, flavors, key pairs, hosts, claims."""

from __future__ import annotations

from typing import Any, Self

import msgspec
from peewee import AutoField, BooleanField, CharField, CompositeKey, FloatField, IntegerField, TextField, fn

from nova0.controller.db import server_numbers
from nova0.controller.db.base_table import JsonField, StructField, Table, new_id, now
from nova0.controller.db.changes.publication import TO_ADMINS, TO_EVERYONE, Publication, everyone_if, of_server
from nova0.controller.db.sql.connection import DATABASE
from nova0.controller.db.sql.joined import JoinedField
from nova0.objects.cell import ServerReport
from nova0.objects.devices import FirmwareState
from nova0.objects.flavor import Flavor
from nova0.objects.server_spec import ServerSpec


class FlavorRow(Table):
    """`deleted` rows stay: servers keep their own copy, but history keeps its names."""

    id = AutoField()
    flavor_id = CharField(index=True)
    name = CharField(index=True)
    vcpus = IntegerField()
    memory_mb = IntegerField()
    root_gb = IntegerField()
    ephemeral_gb = IntegerField(default=0)
    swap_mb = IntegerField(default=0)
    rxtx_factor = FloatField(default=1.0)
    is_public = BooleanField(default=True)
    disabled = BooleanField(default=False)
    description = TextField(null=True)
    extra_specs = JsonField(default=dict)
    projects = JoinedField(default=list)  # those a private flavor is shown to
    created_at = FloatField(default=now)
    deleted_at = FloatField(null=True)

    publishes = (Publication("flavors", TO_EVERYONE),)

    class Meta:
        table_name = "flavor"
        indexes = ((("deleted_at", "flavor_id"), False),)


class KeypairRow(Table):
    id = AutoField()
    user_id = CharField(index=True)
    name = CharField()
    type = CharField(default="ssh")
    public_key = TextField()
    fingerprint = CharField()
    created_at = FloatField(default=now)

    publishes = (Publication("keypairs", "user_id"),)

    class Meta:
        table_name = "keypair"
        indexes = ((("user_id", "name"), True),)


# in place of what cannot be read, for `shown_spec`
UNREADABLE = ServerSpec(flavor=Flavor(flavor_id="", name="", vcpus=0, memory_mb=0, root_gb=0))


class InstanceRow(Table):
    """One server; kept after delete with `deleted_at` set.

    `spec` holds what its user asked for; later changes of the flavor, image or key do not reach it. Columns of their
    own have:
    - what SQL searches, sorts, joins or sums: `name`, `hostname`, `project_id`, `metadata`, `tags`, `reservation_id`,
      and values of the spec, repeated. Who changes the spec writes `spec_columns`.
    - what becomes of the server: its generation, states, host, zone, lock, progress and times.
    - what is erased before its row: `user_data` and its passwords.
    """

    id = AutoField()  # the number in instance-%08x
    uuid = CharField(unique=True, default=new_id)
    generation = IntegerField(default=1)
    name = CharField(index=True)
    hostname = CharField()
    project_id = CharField(index=True)
    user_id = CharField()
    vm_state = CharField(index=True)
    task_state = CharField(null=True)
    power_state = IntegerField(default=0)
    host = CharField(null=True, index=True)
    node = CharField(null=True)
    availability_zone = CharField(null=True)  # of its host; without one, as asked for
    admin_password = CharField(null=True)
    locked_by = CharField(null=True)  # "owner" | "admin"
    reservation_id = CharField(index=True)
    flavor_id = CharField()
    image_id = CharField(null=True)
    vcpus = IntegerField()
    memory_mb = IntegerField()
    progress = IntegerField(default=0)
    created_at = FloatField(default=now, index=True)
    updated_at = FloatField(null=True)
    launched_at = FloatField(null=True)
    terminated_at = FloatField(null=True)
    deleted_at = FloatField(null=True)
    access_ip_v4 = CharField(null=True)
    access_ip_v6 = CharField(null=True)
    config_drive = BooleanField(null=True)
    description = TextField(null=True)
    disk_config = CharField(null=True)
    kernel_id = CharField(null=True)
    key_name = CharField(null=True)
    launch_index = IntegerField(null=True)
    ramdisk_id = CharField(null=True)
    root_device_name = CharField(null=True)
    locked_reason = TextField(null=True)
    metadata = JoinedField(default=dict, owner="uuid")
    tags = JoinedField(default=list, owner="uuid")
    spec: ServerSpec = StructField(ServerSpec)  # type: ignore[assignment]
    user_data = TextField(null=True)
    rests_since = FloatField(null=True)  # rescued, resized, shelved or soft-deleted, by the store's steady clock
    shelved_image_id = CharField(null=True)
    encrypted_password = TextField(null=True)  # base64
    bandwidth = JsonField(null=True, of=dict)  # see `compute/usage_audit.py`
    cell = CharField(null=True)  # A server in a cell has no host. See `cells/DESIGN.md` for the next columns.
    cell_generation = IntegerField(default=0)
    cell_report = StructField(ServerReport, null=True)
    cell_digest = CharField(null=True)
    cell_updated_at = FloatField(null=True)
    unreachable_cell = CharField(null=True)

    publishes = (Publication("servers", id="uuid", ignored_columns=("bandwidth",), on_delete=False),)

    class Meta:
        table_name = "instance"

    @classmethod
    def create(cls, **columns: Any) -> Self:
        """Insert a row with the columns that repeat values of the spec."""
        if "id" not in columns and (number := server_numbers.take()):
            columns["id"] = number
        row = super().create(**columns | spec_columns(columns["spec"]))
        if "id" in columns:
            DATABASE.skip_used_ids("instance")
        return row

    @property
    def cell_name(self) -> str:
        """Return the cell of a server that is known to be in one."""
        assert self.cell is not None
        return self.cell

    @property
    def shown_spec(self) -> ServerSpec:
        """`spec`, or UNREADABLE, which is empty: for who shows or counts servers, never for who places or boots one."""
        try:
            return self.spec
        except msgspec.ValidationError:
            return UNREADABLE


_LIVING = InstanceRow.deleted_at.is_null()
_PAGE = (InstanceRow.created_at, InstanceRow.uuid)
InstanceRow.add_index(InstanceRow.deleted_at, where=InstanceRow.deleted_at.is_null(False))
InstanceRow.add_index(*_PAGE, where=_LIVING, name="instance_page")
InstanceRow.add_index(InstanceRow.project_id, *_PAGE, where=_LIVING, name="instance_page_of_project")
InstanceRow.add_index(
    InstanceRow.cell, InstanceRow.uuid, where=InstanceRow.cell.is_null(False), name="instance_in_cell"
)
InstanceRow.add_index(
    InstanceRow.project_id, InstanceRow.uuid, where=InstanceRow.terminated_at.is_null(False), name="instance_usage"
)
InstanceRow.add_index(InstanceRow.terminated_at, InstanceRow.uuid, name="instance_terminated")
CHANGED_AT = fn.COALESCE(InstanceRow.updated_at, InstanceRow.created_at)
InstanceRow.add_index(CHANGED_AT, name="instance_changed")


def spec_columns(spec: ServerSpec) -> dict[str, Any]:
    """Of InstanceRow: `spec`, and those that repeat its values."""
    properties = spec.image_properties
    return {
        "spec": spec,
        "flavor_id": spec.flavor.flavor_id,
        "vcpus": spec.flavor.vcpus,
        "memory_mb": spec.flavor.memory_mb,
        "image_id": spec.image.id if spec.image else None,
        "kernel_id": properties.get("kernel_id"),
        "ramdisk_id": properties.get("ramdisk_id"),
        "key_name": spec.keypair.name if spec.keypair else None,
        "access_ip_v4": spec.access_ip_v4,
        "access_ip_v6": spec.access_ip_v6,
        "config_drive": spec.config_drive,
        "description": spec.description,
        "disk_config": spec.disk_config,
        "launch_index": spec.launch_index,
        "root_device_name": spec.root_device_name,
    }


class ShelvedFirmwareRow(Table):
    """The UEFI variables and the TPM state of a shelved server. They are kept here so that no image contains them."""

    instance_uuid = CharField(primary_key=True)
    state: FirmwareState = StructField(FirmwareState)  # type: ignore[assignment]

    class Meta:
        table_name = "shelved_firmware"

    @classmethod
    def drop(cls, uuid: str) -> None:
        """Delete the state of a server, if there is any."""
        cls.delete().where(cls.instance_uuid == uuid).execute()


class KeptCopyRow(Table):
    """A host that may have a conflicting copy of a server. See `compute/hosts/kept_copies.py`."""

    instance_uuid = CharField()
    host = CharField()

    class Meta:
        table_name = "kept_copy"
        primary_key = CompositeKey("instance_uuid", "host")


class StartPermissionRow(Table):
    """A host that may start a server, or has: see `compute/start_permission.py`. Until it is withdrawn only that host
    can say whether the server runs there."""

    instance_uuid = CharField()
    host = CharField()
    until = FloatField(null=True)  # wall clock, for show: the host counts by its own; None: it has not asked yet
    after = CharField(null=True)  # the host from which the server moves here, for one that was given ahead
    is_off = BooleanField(default=False)  # This column is unused, and no release has set it.

    class Meta:
        table_name = "start_permission"
        primary_key = CompositeKey("instance_uuid", "host")


class MigrationRow(Table):
    """One move of a server, with what its revert needs: see `compute/migrations.py`."""

    id = AutoField()
    uuid = CharField(unique=True, default=new_id)
    instance_uuid = CharField(index=True)
    project_id = CharField(index=True)  # the server's
    user_id = CharField()  # who asked
    migration_type = CharField()  # resize | migration | live-migration | evacuation
    status = CharField()
    source_compute = CharField()
    dest_compute = CharField(null=True)
    dest_host = CharField(null=True)  # its address
    old_flavor: Flavor = StructField(Flavor)  # type: ignore[assignment]
    old_instance_type_id = IntegerField(null=True)
    new_instance_type_id = IntegerField(null=True)
    old_disk = CharField()
    old_vm_state = CharField()
    more_vcpus = IntegerField(default=0)  # of the quota, until the server has the flavor that it is about to have
    more_memory_mb = IntegerField(default=0)
    progress = JsonField(null=True)  # of a live one: its bytes, as MigrationProgress
    wish = CharField(null=True)  # of a live one: a MigrationWish
    created_at = FloatField(default=now)
    updated_at = FloatField(default=now)

    publishes = (Publication("hosts", TO_ADMINS, on_delete=False),)

    class Meta:
        table_name = "migration"


class BackupPlanRow(Table):
    """A volume, a server, or all servers with a tag, backed up regularly: see `backup_plans.py`."""

    id = CharField(primary_key=True, default=new_id)
    project_id = CharField(index=True)
    user_id = CharField()
    server_id = CharField(null=True)
    tag = CharField(null=True)
    period = CharField()  # daily | weekly
    rotation = IntegerField()
    runs = JsonField(default=dict)  # server or volume -> its last backup
    created_at = FloatField(default=now)
    volume_id = CharField(null=True)
    makes = CharField(default="snapshot")  # or backup: of volumes
    time_of_day = CharField(null=True)  # This is HH:MM. Without it, the period counts from each target's last run.
    time_zone = CharField(default="UTC")
    scheduled_at = FloatField(default=now)  # The plan was last due by its time of day, or got that time.
    pending = JsonField(default=list)  # These servers and volumes are due, and their runs have not begun.

    publishes = (Publication("backup_plans"),)

    class Meta:
        table_name = "backup_plan"


class PastInstanceRow(Table):
    """What stays, for good, of a server whose row has aged out: enough to tell its guest from a stranger's on a host
    that was away for longer, and to report its usage. The columns are InstanceRow's, and `flavor` what usage shows of
    that in its spec."""

    uuid = CharField(primary_key=True)
    generation = IntegerField()
    name = CharField()
    project_id = CharField()
    flavor = JsonField(of=dict)
    vm_state = CharField()
    launched_at = FloatField(null=True)  # None: it never ran
    terminated_at = FloatField(null=True)
    deleted_at = FloatField()

    class Meta:
        table_name = "past_instance"
        indexes = ((("project_id", "uuid"), False), (("terminated_at", "uuid"), False))


class FaultRow(Table):
    """What went wrong with a server; the newest shows as `fault` while it is in ERROR."""

    id = AutoField()
    instance_uuid = CharField(index=True)
    code = IntegerField(default=500)
    message = TextField()
    details = TextField(default="")
    host = CharField(null=True)
    created_at = FloatField(default=now)

    publishes = (of_server("instance_fault.instance_uuid", on_delete=False),)

    class Meta:
        table_name = "instance_fault"


class ActionRow(Table):
    """One thing a user asked of a server."""

    id = AutoField()
    instance_uuid = CharField()
    action = CharField()
    request_id = CharField()
    user_id = CharField(null=True)
    project_id = CharField(null=True)
    message = TextField(null=True)  # "Error" when it failed
    start_time = FloatField(default=now)
    finish_time = FloatField(null=True)
    updated_at = FloatField(null=True)

    publishes = (of_server("instance_action.instance_uuid", on_delete=False),)

    class Meta:
        table_name = "instance_action"
        indexes = ((("instance_uuid", "id"), False), (("request_id", "instance_uuid"), False))


class ActionEventRow(Table):
    """One step of an action."""

    id = AutoField()
    action_id = IntegerField(index=True)
    event = CharField()
    start_time = FloatField(default=now)
    finish_time = FloatField(null=True)
    result = CharField(null=True)  # Success | Error
    host = CharField(null=True)
    details = TextField(null=True)
    traceback = TextField(null=True)

    publishes = (
        of_server(
            "(SELECT instance_uuid FROM instance_action WHERE instance_action.id = instance_action_event.action_id)",
            on_delete=False,
        ),
    )

    class Meta:
        table_name = "instance_action_event"


class HostRow(Table):
    """A compute host and its service. Totals as last reported; used = sum of its claims and allocations."""

    id = AutoField()
    uuid = CharField(unique=True, default=new_id)  # hypervisor id from 2.53
    service_uuid = CharField(unique=True, default=new_id)
    host = CharField(unique=True)
    state = JsonField(of=dict)  # objects.HostState as a mapping
    vcpus = IntegerField()
    memory_mb = IntegerField()
    disk_gb = IntegerField()
    vcpus_used = IntegerField(default=0)
    memory_mb_used = IntegerField(default=0)
    disk_gb_used = IntegerField(default=0)
    servers = IntegerField(default=0)
    resources_used = JsonField(default=dict)  # custom resource class -> how many its claims hold
    disabled = BooleanField(default=False)
    disabled_reason = TextField(null=True)
    forced_down = BooleanField(default=False)
    fenced = BooleanField(default=False)
    self_fence = JsonField(null=True)  # its promise: objects.SelfFence as a mapping
    lease_renewed_at = FloatField(null=True)  # by the steady clock
    generation = IntegerField(default=0)  # as a resource provider
    service_version = IntegerField(default=0, index=True)  # as last reported
    written = JsonField(null=True, of=dict)  # by an admin, over what it reports: see `scheduler/hosts/inventory.py`
    created_at = FloatField(default=now)
    updated_at = FloatField(default=now)

    publishes = (
        # `compute.hosts.reports` publishes the relevant changes of `state`.
        Publication("hosts", TO_ADMINS, ignored_columns=("state", "updated_at", "self_fence", "lease_renewed_at")),
    )

    class Meta:
        table_name = "host"


class ClaimRow(Table):
    """What one server takes on one host for one purpose; made and freed in one transaction with the host's sums. While
    it moves, a server has room on two hosts."""

    id = AutoField()
    instance_uuid = CharField(index=True)
    host = CharField(index=True)
    vcpus = IntegerField()
    memory_mb = IntegerField()
    disk_gb = IntegerField()
    created_at = FloatField(default=now)
    resources = JsonField(default=dict)  # custom resource class -> how many
    purpose = CharField(default="run")

    class Meta:
        table_name = "claim"
        indexes = ((("instance_uuid", "host", "purpose"), True),)


class AggregateRow(Table):
    id = AutoField()
    uuid = CharField(unique=True, default=new_id)
    name = CharField(unique=True)
    hosts = JsonField(default=list)
    metadata = JsonField(default=dict)
    created_at = FloatField(default=now)
    updated_at = FloatField(null=True)

    publishes = (Publication("hosts", TO_ADMINS),)

    class Meta:
        table_name = "aggregate"


class ServerGroupRow(Table):
    id = AutoField()
    uuid = CharField(unique=True, default=new_id)
    name = CharField()
    project_id = CharField(index=True)
    user_id = CharField()
    policy = CharField()
    rules = JsonField(default=dict)
    members = JoinedField(default=list, owner="uuid")
    created_at = FloatField(default=now)

    class Meta:
        table_name = "server_group"


class QuotaRow(Table):
    """A limit that differs from the configured default; project_id "default" is the class."""

    id = AutoField()
    project_id = CharField()
    resource = CharField()
    hard_limit = IntegerField()

    publishes = (Publication("quotas", everyone_if("project_id = 'default'")),)

    class Meta:
        table_name = "quota"
        indexes = ((("project_id", "resource"), True),)


class UserQuotaRow(Table):
    """What one user may have in a project, within the project's limit."""

    id = AutoField()
    project_id = CharField()
    user_id = CharField()
    resource = CharField()
    hard_limit = IntegerField()

    publishes = (Publication("quotas"),)

    class Meta:
        table_name = "user_quota"
        indexes = ((("project_id", "user_id", "resource"), True),)
