"""Rebuild: a new root disk of an image. Id, ports and addresses stay; the old disk goes once the new guest is ready.

A root that is a volume is written over where it lies, after the point of no return."""

from __future__ import annotations

from typing import Any

import msgspec
from msgspec import UNSET, UnsetType, field
from msgspec.structs import replace

from nova0.controller.compute import cpu_layout, create, devices
from nova0.controller.compute.operations.boot import VOLUMES_LOOK_S
from nova0.controller.compute.operations.replacement import Replacement, ReplacementState
from nova0.controller.compute.operations.staged import new_disk_id
from nova0.controller.conductor.kinds import Payload, ServerAction, Task, on_a_host
from nova0.controller.conductor.operation import Commit, Done, Failed, RetryAfter, message_of, record_fault
from nova0.controller.context import RequestContext
from nova0.controller.db.compute_tables import HostRow, InstanceRow
from nova0.controller.errors import BadRequest
from nova0.controller.hosts import deferred_calls
from nova0.controller.image import boot_image
from nova0.controller.network import facade as networks
from nova0.controller.quota import check as quota
from nova0.controller.servers import block_devices, driver_support, server_actions
from nova0.controller.volume import attachments, volumes, work
from nova0.controller.volume.servers import exports, life, mappings
from nova0.controller.volume.tables import VolumeAttachmentRow, VolumeRow
from nova0.objects import numa
from nova0.objects.capabilities import Operation
from nova0.objects.devices import device_path
from nova0.objects.image import ImageRef
from nova0.objects.instance import Cdrom, GuestCpu, RootVolume, disk_on
from nova0.objects.states import TaskState, VmState

REBUILD = Task(
    name="rebuild", allowed=on_a_host(VmState.ACTIVE, VmState.STOPPED, VmState.ERROR), state=TaskState.REBUILDING
)


class RebuildOptions(msgspec.Struct, frozen=True, kw_only=True):
    """The new image of a server, and other changes. An attribute that is UNSET keeps its value."""

    image_id: str
    reimage_volume: bool = True  # Whether a root volume is overwritten. Otherwise, the image must stay the same.
    admin_password: str | None = None
    name: str | UnsetType = UNSET
    hostname: str | UnsetType = UNSET
    description: str | UnsetType | None = UNSET
    metadata: dict[str, str] | UnsetType = UNSET
    disk_config: str | UnsetType = UNSET
    access_ip_v4: str | UnsetType | None = UNSET
    access_ip_v6: str | UnsetType | None = UNSET
    key_name: str | UnsetType | None = UNSET
    user_data: str | UnsetType | None = UNSET
    personality: list[dict[str, str]] = field(default_factory=list)  # Files, each with a path and base64 contents.
    preserve_ephemeral: bool = False  # Not supported.
    trusted_image_certificates: list[str] | None = None  # Not supported.


def _given(**values: Any) -> dict[str, Any]:
    return {name: value for name, value in values.items() if value is not UNSET}


def _root_to_overwrite(uuid: str) -> VolumeRow:
    """Asked again at the point of no return: volumes change while a rebuild prepares. Raises BadRequest."""
    volume = mappings.root_of(uuid)
    work.refuse_if_lun(volume, "reimaging")
    work.require(volume, "be rebuilt", "in-use", "error")
    work.refuse_while_copied(volume)
    if volume.read_only or len(attachments.of_volume(volume.id)) > 1:
        raise BadRequest(f"Volume {volume.id} cannot be overwritten: it is read-only or attached to other servers.")
    return volume


def _root_volume(row: InstanceRow, context: RequestContext, image: ImageRef, reimages: bool) -> RootVolume | None:
    """What it is to have. Below 2.93 its bytes stay. Raises BadRequest."""
    if not reimages:
        if image.id != row.spec.image_properties.get("image_id"):
            raise BadRequest(
                "Unable to rebuild with a different image for a volume-backed server: use microversion 2.93 or later."
            )
        return row.spec.root_volume
    volume = _root_to_overwrite(row.uuid)
    usable = volumes.usable_image(image.id, volume.size_gb, context, volume.host)
    return life.root_with(volumes.image_properties(usable), context)


class RebuildState(ReplacementState):
    reimage: str = ""  # The ID of the image that overwrites the root volume.
    keeps_disk: bool = False
    is_update: bool = False  # The server returns to its former state, instead of ERROR, if it keeps its old disk.


class Rebuild(Replacement[RebuildState]):
    kind = "rebuild"
    steps = ("check_image", "begin", "fetch_image", "power_off", "define", "switch", "await_volume", "start", "finish")
    actions = (ServerAction(name="rebuild", task=REBUILD),)

    @classmethod
    def accept(cls, row: InstanceRow, context: RequestContext, body: RebuildOptions) -> dict[str, Any]:
        if body.preserve_ephemeral:
            raise BadRequest("preserve_ephemeral: the current driver does not support preserving ephemeral partitions.")
        if body.trusted_image_certificates:
            raise BadRequest("trusted_image_certificates: nova0 does not validate image certificates.")
        image, flavor = boot_image.ref(body.image_id, context), row.spec.flavor
        if image.properties.get(block_devices.PROPERTY) and not image.size:
            raise BadRequest("imageRef: the image is backed by volume snapshots. Create a new server from it instead.")
        driver_support.check_same_mode(row, image)
        user_data = row.user_data if body.user_data is UNSET else body.user_data
        create.check_application(image, user_data)
        driver_support.require_settings(row, image.properties, user_data)
        root = row.spec.root_volume and _root_volume(row, context, image, body.reimage_volume)
        reimages = bool(root and body.reimage_volume)
        create.check_fit(flavor, root or image)
        if numa.wanted(flavor, image.properties) != numa.wanted(flavor, row.spec.image_properties):
            raise BadRequest(
                "imageRef: the image requires a different NUMA topology or CPU pinning than the server has."
            )
        metadata = {} if body.metadata is UNSET else body.metadata
        server_actions.check_metadata(metadata, row.metadata)
        mappings.check_access(row.uuid, dict(metadata.items() - row.metadata.items()))
        quota.metadata_items(row.project_id, len(metadata))
        host = HostRow.one("host", row.host)
        driver = driver_support.driver_of(row)
        may_share = not root and (driver is None or Operation.SHARED_STORAGE in driver.operations)
        storage = host.state.get("shared_storage", "") if host and may_share else ""
        spec: dict[str, Any] = {
            **({"root_volume": root} if root else {"image": image, "cdrom": Cdrom.for_image(image)}),
            "disk": disk_on(storage, new_disk_id()),
        }
        spec |= _given(description=body.description, disk_config=body.disk_config)
        addresses = _given(access_ip_v4=body.access_ip_v4, access_ip_v6=body.access_ip_v6)
        spec |= {name: create.canonical(address) for name, address in addresses.items()}
        if host and row.spec.cpu is None and (cpu := host.state.get("hardware", {}).get("emulated_cpu")):
            spec["cpu"] = msgspec.convert(cpu, GuestCpu)
        keeps_disk = bool(root and not reimages)
        if not keeps_disk:
            wanted = devices.requested(flavor, (root or image).properties, row.spec.block_devices)
            offered = tuple(host.state.get("hardware", {}).get("devices", ())) if host else ()
            is_qemu = host is not None and host.state.get("hypervisor_type") == "QEMU"
            # A libvirt host of release 0.1.0 reports no devices. The request stays as it is, so check_image refuses it.
            spec["devices"] = wanted if is_qemu and not offered else wanted.on_host(offered)
            spec["cpu_layout"] = cpu_layout.requested(flavor, (root or image).properties)
            spec["root_device_name"] = device_path("vda", spec["devices"].disk_bus)
        if body.key_name is not UNSET:
            spec["keypair"] = create.keypair(context, body.key_name)
        files = create.files(row.project_id, body.personality)
        create.checked(replace(row.spec, files=files, **spec))
        columns = {name: text.strip() for name, text in _given(name=body.name, hostname=body.hostname).items()}
        columns |= _given(metadata=body.metadata)
        return {
            "disk": spec["disk"],
            "images": [part.id for part in replace(row.spec, **spec).made_of],
            **({"reimage": image.id} if reimages else {"skipped": ["await_volume"]}),
            "keeps_disk": keeps_disk,
            "runs": row.vm_state != VmState.STOPPED,
            "spec": msgspec.to_builtins(spec),
            "columns": columns | {"encrypted_password": None},
            "secret": {
                "password": body.admin_password or create.new_password(),
                "spec": {"files": files},
                "columns": {"user_data": create.user_data(body.user_data)} if body.user_data is not UNSET else {},
            },
        }

    @classmethod
    def payload(cls, row: InstanceRow, data: dict[str, Any]) -> Payload:
        return "InstanceActionRebuildPayload", "1.9", {"trusted_image_certificates": None}

    def define(self) -> Done:
        state = self.read_firmware_state() if self.state.keeps_disk else None
        self.compute(self.target).prepare(*self.planned())
        self.write_firmware_state(state)
        return Done()

    def switched(self, old: InstanceRow) -> None:
        deferred_calls.enqueue(self.target).drop_disk(self.uuid, old.generation, old.spec.disk)
        networks.touch({port.network_id for port in networks.rows_of(self.uuid)})  # DHCP gives out its host name
        if (bus := InstanceRow.known("uuid", self.uuid).spec.devices.disk_bus) != old.spec.devices.disk_bus:
            VolumeAttachmentRow.change({"server_id": self.uuid, "is_cdrom": False}, bus=bus)
        mappings.record_paths(self.uuid)
        if self.state.reimage:
            exports.withdraw_of_server(self.uuid)
            volumes.reimage(_root_to_overwrite(self.uuid), self.state.reimage, server_actions.system_context(old))

    def await_volume(self) -> Done | RetryAfter:
        if not self.state.reimage:  # begun by an earlier version
            return Done()
        volume = self.context.store.read(lambda: mappings.root_of(self.uuid))
        if volume.status in life.BEING_MADE:
            return RetryAfter(seconds=VOLUMES_LOOK_S, at_work=True)
        if volume.status != "in-use":
            raise Failed(
                f"the image could not be written to volume {volume.id}: see `openstack volume message list`, then "
                "rebuild again"
            )
        return Done()

    def gave_up(self, error: Exception) -> Commit:
        """ERROR, as in Nova: clients take ACTIVE for a rebuild that worked."""
        is_reported_elsewhere = self.state.is_update or self.step == "check_image"
        if (self.row.past_return and self.step != "await_volume") or self.row.cancel or is_reported_elsewhere:
            return super().gave_up(error)

        def commit() -> None:
            self.rest(VmState.ERROR)
            message = f"The server still has its old disk, and a hard reboot clears this error: {message_of(error)}"
            record_fault(self.uuid, message, self.source or None)

        return commit
