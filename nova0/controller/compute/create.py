"""Making servers: everything a request names is looked up, checked and written in one transaction.

Either rows, claims on quota and the boot operations are all there when it returns, or nothing is.
"""

from __future__ import annotations

import base64
import ipaddress
import re
import secrets
import string
from dataclasses import dataclass, field
from itertools import compress
from typing import Any

import msgspec
from oslo_config import cfg

from nova0.config import declare
from nova0.controller.compute import cpu_layout, flavors, server_groups, shares, warm_pool
from nova0.controller.compute import devices as guest_devices
from nova0.controller.conductor import instance_actions
from nova0.controller.context import RequestContext
from nova0.controller.db.base_table import new_id
from nova0.controller.db.compute_tables import HostRow, InstanceRow, KeypairRow
from nova0.controller.db.network_tables import SecurityGroupRow
from nova0.controller.errors import BadRequest, Forbidden
from nova0.controller.hosts import zones
from nova0.controller.image import boot_image
from nova0.controller.network import groups, requested
from nova0.controller.quota import check
from nova0.controller.servers import block_devices, server_actions
from nova0.controller.volume.servers import blank_disks, replication
from nova0.controller.volume.servers import life as volumes
from nova0.objects import fields, instant, numa, oci
from nova0.objects.ceph import POOL
from nova0.objects.devices import device_path
from nova0.objects.flavor import Flavor
from nova0.objects.image import ImageRef
from nova0.objects.instance import Cdrom, Keypair, RootVolume, is_replicated
from nova0.objects.instance_profile import MetadataOptions
from nova0.objects.server_spec import ServerSpec
from nova0.objects.states import TaskState, VmState

declare(
    [
        cfg.BoolOpt(
            "enable_instance_password",
            default=True,
            help="Return adminPass in API responses, such as when a server is created.",
        )
    ]
)

HOSTNAME_MOST = 63
PASSWORD_LENGTH = 12
_UNMISTAKABLE = "23456789ABCDEFGHJKLMNPQRSTUVWXYZabcdefghijkmnopqrstuvwxyz"  # none that look alike
_RESERVATION_LETTERS = string.ascii_lowercase + string.digits


@dataclass(frozen=True, kw_only=True)
class Wanted:
    """A request for at least `at_least` and at most `at_most` identical servers."""

    name: str
    flavor_id: str
    image_id: str
    description: str | None = None
    zone: str | None = None
    forced_host: str | None = None  # This host is used without the scheduler's filters.
    wanted_host: str | None = None  # This host is used if it passes the filters.
    hints: dict[str, Any] = field(default_factory=dict)
    config_drive: bool = False
    access_ip_v4: str | None = None
    access_ip_v6: str | None = None
    devices: list[dict[str, Any]] = field(default_factory=list)  # as `block_devices.normalised`
    has_image_devices: bool = False  # The caller has already merged the image's mappings into `devices`.
    multiattach: bool = False  # its microversion knows such volumes
    names_image: bool = False  # also where a volume takes its place
    at_least: int = 1
    at_most: int = 1
    hostname: str | None = None
    key_name: str | None = None
    networks: str | list[dict[str, Any]] | None = None  # "auto" | "none" | [{uuid|port|fixed_ip|tag}] | None
    security_groups: tuple[str, ...] = ()
    disk_config: str | None = None  # None: as the image says
    metadata: dict[str, str] = field(default_factory=dict)
    tags: tuple[str, ...] = ()
    user_data: str | None = None
    personality: list[dict[str, str]] = field(default_factory=list)
    admin_password: str | None = None
    uuid: str | None = None  # A parent cloud chooses the ID of its server.
    resource_sites: dict[str, str] = field(default_factory=dict)  # These cells have the resources with these IDs.
    may_take_spare: bool = True  # A caller that changes the new server's ports or spec clears this.
    flavor_name: str | None = None  # The server and its metadata show this name instead of the flavor's own.
    min_root_gb: int = 0  # The copy of a server with an extended root disk needs more than its flavor has.
    deletion_protected: bool = False
    delete_on_shutdown: bool = False
    metadata_options: MetadataOptions = field(default_factory=MetadataOptions)


@dataclass(frozen=True, kw_only=True)
class CellRoute:
    """Says that a server may go to a cell. Its networks and volumes are then checked by the site that gets it."""

    target: str  # This is the only site that may get the server, or "".
    is_pinned: bool  # It is set if the server cannot get one of this cloud's own hosts.


def new_password() -> str:
    return "".join(secrets.choice(_UNMISTAKABLE) for _ in range(PASSWORD_LENGTH))


def boot(context: RequestContext, wanted: Wanted, route: CellRoute | None = None) -> list[InstanceRow]:
    """In a transaction of `Store.write`. Raises BadRequest, Forbidden naming the field."""
    flavor = flavor_for(context, wanted.flavor_id)
    if flavor.root_gb < wanted.min_root_gb:
        flavor = msgspec.structs.replace(flavor, root_gb=wanted.min_root_gb)
    origin, devices = _disks(context, wanted, flavor)
    if is_replicated(wanted.metadata):
        devices = _replicated(context, origin, devices, route, wanted.at_least)
    for device in devices if route else ():  # The images of new volumes are copied to the cell without another check.
        if device.get("source_type") == "image":
            boot_image.ref(device["uuid"], context)
    image = origin if isinstance(origin, ImageRef) else None
    if image:
        check_has_disk(context, flavor, image)
    check_fit(flavor, origin)
    hardware = guest_devices.requested(flavor, origin.properties, devices)
    guest_devices.check_block_devices(devices, hardware)
    spec = checked(
        ServerSpec(
            description=wanted.description,
            zone=wanted.zone,
            forced_host=wanted.forced_host or None,
            wanted_host=wanted.wanted_host,
            hints=wanted.hints,
            config_drive=wanted.config_drive,
            access_ip_v4=wanted.access_ip_v4,
            access_ip_v6=wanted.access_ip_v6,
            flavor=msgspec.structs.replace(flavor, name=wanted.flavor_name) if wanted.flavor_name else flavor,
            deletion_protected=wanted.deletion_protected,
            delete_on_shutdown=wanted.delete_on_shutdown,
            metadata_options=wanted.metadata_options,
            devices=hardware,
            cpu_layout=cpu_layout.requested(flavor, origin.properties),
            root_device_name=device_path("vda", hardware.disk_bus),
            image=image,
            root_volume=origin if isinstance(origin, RootVolume) else None,
            block_devices=devices,
            blanks=blank_disks.of_boot(devices, flavor),
            cdrom=Cdrom.for_image(image) if image else None,
            keypair=keypair(context, wanted.key_name),
            files=files(context.project_id, wanted.personality),
            requested_networks=None if route else requested.validate_request(context, wanted.networks, wanted.at_most),
            security_groups=_security_groups(context, wanted.security_groups, in_cell=bool(route and route.is_pinned)),
            disk_config=_disk_config(wanted, origin),
            checks_health=oci.is_oci(origin.properties),
            has_workdir_on_mounts=oci.is_oci(origin.properties),
        )
    )
    spec = shares.with_hinted(spec, context.project_id, wanted.at_most)
    check_application(origin, wanted.user_data)
    if route is None:
        _check_place(spec)
    if instant.is_spare(wanted.metadata):
        warm_pool.check_spare(spec, has_user_data=bool(wanted.user_data), may_go_to_cell=route is not None)
    server_actions.check_metadata(wanted.metadata, {})
    if wanted.metadata:
        check.metadata_items(context.project_id, len(wanted.metadata))
    count = check.servers_allowed(
        context.project_id,
        context.user_id,
        at_least=wanted.at_least,
        at_most=wanted.at_most,
        vcpus=flavor.vcpus,
        memory_mb=flavor.memory_mb,
    )
    uuids = [wanted.uuid or new_id() for _ in range(count)]
    group = server_groups.of_hint(spec.hints.get("group"), context)
    if group is not None:
        server_groups.add(group, uuids)
    reservation = _reservation_id()
    common = {
        "user_id": context.user_id,
        "user_data": wanted.user_data,
        "metadata": wanted.metadata,
        "tags": sorted(set(wanted.tags)),
        "reservation_id": reservation,
    }
    may_take_spare = wanted.may_take_spare and wanted.at_most == 1 and not (route or wanted.uuid)
    if may_take_spare and (spare := warm_pool.find(context.project_id, spec, wanted.metadata)):
        names = {"name": wanted.name, "hostname": _hostname(wanted, "", spare.uuid)}
        return [warm_pool.take(spare, context, spec, common | names)]
    rows = []
    for index, uuid in enumerate(uuids):
        number = f"-{index + 1}" if wanted.at_most > 1 else ""
        row = InstanceRow.create(
            uuid=uuid,
            name=wanted.name + number,
            hostname=_hostname(wanted, number, uuid),
            project_id=context.project_id,
            spec=msgspec.structs.replace(spec, launch_index=index),
            vm_state=VmState.BUILDING,
            task_state=TaskState.SCHEDULING,
            availability_zone=spec.zone,
            admin_password=wanted.admin_password if spec.config_drive else None,  # the only way into a guest
            **common,
        )
        if route:
            data = {"target": route.target, "networks": wanted.networks or None, "multiattach": wanted.multiattach}
            instance_actions.begin("cell_boot", uuid, context, data | {"is_admin": context.is_admin})
        else:
            volumes.reserve_all(uuid, devices, context, multiattach=wanted.multiattach, bus=hardware.disk_bus)
            if is_replicated(wanted.metadata):
                replication.refuse(replication.ties(row))
            batch = {"batch": reservation, "at_least": min(wanted.at_least, count)} if count > 1 else {}
            instance_actions.begin("boot", uuid, context, batch)
        rows.append(row)
    return rows


def _reservation_id() -> str:
    base = len(_RESERVATION_LETTERS)
    number = secrets.randbelow(base**8)
    return "r-" + "".join([_RESERVATION_LETTERS[number // base**place % base] for place in range(8)])


def _disks(
    context: RequestContext, wanted: Wanted, flavor: Flavor
) -> tuple[ImageRef | RootVolume, list[dict[str, Any]]]:
    """What its root is made of, and all its devices: also those that its image or flavor ask for."""
    devices = wanted.devices
    if wanted.image_id:
        image = boot_image.ref(wanted.image_id, context)
        if listed := image.properties.get(block_devices.PROPERTY):
            if wanted.has_image_devices:
                inherited = [device for _, device in block_devices.of_image(listed)]
            else:
                devices = block_devices.with_those_of_image(devices, listed)
                inherited = [one for one in devices if one not in wanted.devices]
            volumes.check_named_by(image.id, inherited, context)
        if not devices or devices[0]["destination_type"] == "local":
            if not (root := volumes.root_on_volume(flavor, image, is_required=is_replicated(wanted.metadata))):
                return image, devices
            devices = [root, *devices[1:]]
    if devices[0].get("uuid") in wanted.resource_sites:  # The cell that has the volume checks it.
        return RootVolume(), devices
    return volumes.root_of(devices[0], context, beside_image=wanted.names_image), devices


def _replicated(
    context: RequestContext,
    origin: ImageRef | RootVolume,
    devices: list[dict[str, Any]],
    route: CellRoute | None,
    count: int,
) -> list[dict[str, Any]]:
    """Return the devices with the replicated type for each volume that has no type of its own. Raise ApiError."""
    if route is None:
        replication.require_support()
    if isinstance(origin, ImageRef):
        raise BadRequest(
            "A server cannot be replicated while it boots from an ISO: run `nova0 replicate SERVER` later."
        )
    is_new = [one["destination_type"] == "volume" and one["source_type"] in ("image", "blank") for one in devices]
    typed = [
        one | {"volume_type": one.get("volume_type") or POOL} if new else one
        for one, new in zip(devices, is_new, strict=True)
    ]
    if route is None:
        replication.require_capacity(count * replication.size_gb(compress(typed, is_new), context))
    return typed


def flavor_for(context: RequestContext, flavor_id: str) -> Flavor:
    """One that the caller may give a server. Raises BadRequest."""
    row = flavors.find(flavor_id, context)
    if row is None or row.disabled:
        raise BadRequest(f"Flavor {flavor_id} could not be found.")
    return flavors.as_object(row)


def check_has_disk(context: RequestContext, flavor: Flavor, image: ImageRef) -> None:
    """For a server with a local disk. Raises BadRequest, Forbidden."""
    if not flavor.root_gb and not context.is_admin:
        if image.is_iso:
            raise _no_disk(flavor.name)
        raise Forbidden("Only volume-backed servers are allowed for flavors with zero disk.")


def check_fit(flavor: Flavor, image: ImageRef | RootVolume) -> None:
    """Raises BadRequest."""
    if isinstance(image, RootVolume):
        least = image.properties.get("min_ram", "")
        min_ram_mb = int(least) if re.fullmatch("[0-9]{1,10}", least) else 0
        flavors.check_image_fits(flavor, min_ram_mb=min_ram_mb, min_disk_gb=0, size_bytes=0)
    elif image.is_iso and not flavor.root_gb:
        raise _no_disk(flavor.name)
    else:
        size = 0 if image.is_iso else boot_image.disk_bytes(image.id)
        flavors.check_image_fits(flavor, min_ram_mb=image.min_ram_mb, min_disk_gb=image.min_disk_gb, size_bytes=size)
    cells = numa.wanted(flavor, image.properties).cells
    if cells and (flavor.vcpus % cells or flavor.memory_mb % cells):
        raise BadRequest(f"hw:numa_nodes: the vCPUs and memory of flavor {flavor.name} must be divisible by {cells}.")


def check_application(image: ImageRef | RootVolume, user_data: str | None) -> None:
    """Raise BadRequest if the image is an OCI image that cannot run with this user data."""
    if oci.is_oci(image.properties):
        try:
            oci.process(image.properties, user_data)
        except ValueError as error:
            raise BadRequest(f"Invalid OCI container: {error}.") from None


def _no_disk(flavor_name: str) -> BadRequest:
    return BadRequest(f"Flavor {flavor_name} has no disk to install the ISO image on: choose another flavor.")


def decoded(text: str, refusal: str) -> bytes:
    """Of base64. Raises BadRequest."""
    try:
        return base64.b64decode("".join(text.split()), validate=True)
    except ValueError:
        raise BadRequest(refusal) from None


def user_data(text: str | None) -> str | None:
    """Base64 as sent; BadRequest when it is not."""
    decoded(text or "", "Userdata content cannot be decoded: user_data must be base64.")
    return text


def files(project_id: str, personality: list[dict[str, str]]) -> dict[str, str]:
    """For GuestSpec. Raises BadRequest, Forbidden."""
    refusal = "personality: contents must be base64."
    contents = {one["path"]: decoded(one["contents"], refusal) for one in personality}
    if contents:
        check.injected_files(project_id, contents)
    return {path: base64.b64encode(content).decode() for path, content in contents.items()}


def canonical(address: str | None) -> str | None:
    """An address in its shortest form; None for none."""
    return str(ipaddress.ip_address(address)) if address else None


def hostname_from(name: str, uuid: str) -> str:
    """A name as a host name: lower case, letters, digits and hyphens, at most 63; else made from the uuid."""
    plain = name.encode("ascii", "ignore").decode().lower()
    plain = re.sub(r"[^a-z0-9-]", "", re.sub(r"[ _.]", "-", plain)).strip("-")[:HOSTNAME_MOST].strip("-")
    return plain or f"server-{uuid}"


def _hostname(wanted: Wanted, number: str, uuid: str) -> str:
    if wanted.hostname is not None:
        return wanted.hostname + number
    return hostname_from(wanted.name + number, uuid)


def _disk_config(wanted: Wanted, image: ImageRef | RootVolume) -> str:
    image_says = image.properties.get("auto_disk_config")
    if wanted.disk_config == "AUTO" and image_says is not None and image_says.lower() in ("false", "0", "disabled"):
        raise BadRequest(f"Requested image {wanted.image_id} has automatic disk resize disabled.")
    if wanted.disk_config is None and image_says is not None:
        return "AUTO" if image_says.lower() in ("true", "1") else "MANUAL"
    return wanted.disk_config or "MANUAL"


def keypair(context: RequestContext, name: str | None) -> Keypair | None:
    """The caller's. Raises BadRequest."""
    if name is None:
        return None
    row = KeypairRow.get_or_none(KeypairRow.user_id == context.user_id, KeypairRow.name == name)
    if row is None:
        raise BadRequest(f"Invalid key_name provided: key pair {name} not found for this user.")
    return Keypair(name=fields.name(row.name), public_key=row.public_key, type=row.type)


def checked(spec: ServerSpec) -> ServerSpec:
    """What it was made of may be older than today's types, and a spec that does not fit could not be read again."""
    try:
        return fields.checked(spec)
    except msgspec.ValidationError as error:
        raise BadRequest(f"Invalid server parameters: {error}") from error


def _check_place(spec: ServerSpec) -> None:
    if spec.zone is not None and not zones.exists(spec.zone):
        raise BadRequest(f"The requested availability zone is not available: {spec.zone}")
    host = spec.forced_host or spec.wanted_host
    if host is not None and HostRow.get_or_none(HostRow.host == host) is None:
        raise BadRequest(f"Compute host {host} could not be found.")


def _security_groups(context: RequestContext, asked: tuple[str, ...], *, in_cell: bool) -> list[str]:
    """Return the requested names or IDs without repeats, or the default group. A cell may have groups of its own."""
    if not asked or in_cell:
        return list(dict.fromkeys(asked)) or ["default"]
    rows = SecurityGroupRow.where("project_id = ?", context.project_id, names=("id", "name"))
    ids, names = set(), []
    for row in rows:
        ids.add(row.id)
        names.append(row.name)
    for group in dict.fromkeys(asked):
        if group in ids or names.count(group) == 1 or (group == "default" and "default" not in names):
            continue
        if names.count(group) > 1:
            raise BadRequest(
                f"Multiple security_group matches found for name '{group}', use an ID to be more specific."
            )
        raise BadRequest(f"Unable to find security_group with name or id '{group}'")
    if len(asked) > 1:
        groups.ids_of(list(asked), context.project_id)  # refuses those that no port can have together
    return list(dict.fromkeys(asked))
