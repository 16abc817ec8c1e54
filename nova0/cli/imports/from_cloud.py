"""Plans the import of a stopped server from another OpenStack cloud."""

from __future__ import annotations

import hashlib
from contextlib import suppress
from functools import partial
from typing import Any
from urllib.parse import quote

from nova0.cli import terminal
from nova0.cli.cloud.cloud import NotFound
from nova0.cli.failure import Failure
from nova0.cli.imports import exports, images, resources, security_groups
from nova0.cli.imports.job import Job
from nova0.cli.imports.new_server import Plan, Volume, check_flavor
from nova0.cli.imports.source_cloud import SourceCloud
from nova0.cli.servers import launching, servers, sizes
from nova0.cli.volumes import volumes
from nova0.disk_image.layout import GIB
from nova0.objects import mount_path
from nova0.objects.server_properties import MOUNT, MOUNT_PATH, START_DELAY, START_ORDER

MIN_COMPUTE, MAX_COMPUTE = (2, 47), (2, 79)  # 2.47 (Pike) shows a server's size even if its flavor was deleted.
MAX_VOLUMES = 25
_READ_ONLY_ACTIONS = ("createImage", "createBackup", "lock", "unlock")
Attached = tuple[dict[str, Any], dict[str, Any]]  # An attachment and its volume.


def find(source: SourceCloud, name: str) -> dict[str, Any]:
    """Return the server with this name or ID. Raise Failure."""
    try:
        server = servers.find(source, name)
    except NotFound:
        raise Failure(f"{source.name} has no server {name!r}: see `{source.openstack} server list`") from None
    if server["tenant_id"] != source.project_id:
        raise Failure(f"{name} belongs to project {server['tenant_id']}: use a clouds.yaml entry for that project")
    return server


def root_volume(server: dict[str, Any], attached: list[Attached]) -> Attached | None:
    """Return the volume from which a server boots, or None for a local root disk. Raise Failure if that is unclear.

    Nova shows the root device only to administrators, and can show an image for a server that boots from a volume.
    """
    device = server.get("OS-EXT-SRV-ATTR:root_device_name")
    first = [pair for pair in attached if (pair[0].get("device") or "").endswith(device or "da")]  # vda, sda or xvda
    if not device and (server["image"] or len(first) > 1):
        first = [pair for pair in first if pair[1]["bootable"] == "true"]
    if server["image"] and not first:
        return None
    if len(first) == 1:
        image_id = first[0][1].get("volume_image_metadata", {}).get("image_id")
        if device or not server["image"] or image_id == server["image"]["id"]:
            return first[0]
    raise Failure(f"cannot determine the root disk of {server['name']}: import it with an administrator's credentials")


class SourceServer:
    """A server of another cloud. Neither cloud is changed before the plan runs."""

    def __init__(self, job: Job, source: SourceCloud, server_id: str, properties: dict[str, str]) -> None:
        self._job, self._source, self._id, self._properties = job, source, server_id, properties
        self._version = min(source.max_compute_version(), MAX_COMPUTE)
        if self._version < MIN_COMPUTE:
            raise Failure(
                f"{source.name} lacks Compute API 2.47: use `nova0 image add NAME --from-cloud CLOUD` with a snapshot"
            )
        self._fingerprint = self._current_fingerprint()
        self._server = self._get(f"/servers/{server_id}")["server"]
        attached = self._read_attachments()
        self._root_volume = root_volume(self._server, attached)
        self._attached = sorted(attached, key=lambda pair: pair is not self._root_volume)
        self._omitted: list[str] = []

    def _get(self, path: str) -> Any:
        return self._source.ask("GET", "compute", path, microversion=self._version).json()

    def _current_fingerprint(self) -> str:
        """Return a text that changes when the server is started or modified. Raise Failure unless it is stopped."""
        server = self._get(f"/servers/{self._id}")["server"]
        task = server.get("OS-EXT-STS:task_state") or ""
        if server["status"] != "SHUTOFF" or (task and not task.startswith("image_")):
            raise Failure(
                f"{server['name']} is {task or server['status']} in {self._source.name}, but must be stopped: run "
                f"`{self._source.openstack} server stop {self._id}`"
            )
        actions = self._get(f"/servers/{self._id}/os-instance-actions")["instanceActions"]  # The newest is first.
        last = next((one["request_id"] for one in actions if one["action"] not in _READ_ONLY_ACTIONS), "")
        attached = sorted(one["id"] for one in server["os-extended-volumes:volumes_attached"])
        return repr((self._id, last, attached, sorted(self._properties.items())))

    def _verify(self) -> None:
        if self._current_fingerprint() != self._fingerprint:
            raise Failure("the server was started or changed during the import, so the next run copies all disks again")

    def plan(self, flavor_name: str | None, *, has_network: bool) -> Plan:
        job, server, size, flavor = self._job, self._server, self._server["flavor"], None
        if flavor_name:
            flavors = list(job.cloud.pages("compute", "/flavors/detail", "flavors"))
            flavor = launching.choose_flavor(flavors, {}, flavor_name)
            check_flavor(flavor, 0 if self._root_volume else size["disk"])
        elif size.get("extra_specs"):
            self._omitted.append(f"the flavor's extra specs {', '.join(size['extra_specs'])} (see --flavor)")
        for kind, unit in (("ephemeral", "GiB"), ("swap", "MiB")):
            if size.get(kind):
                self._omitted.append(f"the {kind} disk of {size[kind]} {unit}, which snapshots do not include")
        disks = self._volumes()
        used, groups = self._groups() if has_network else ([], {})
        attributes, key = self._attributes(), self._key_pair()

        def prepare() -> dict[str, Any]:
            ids, job.record.omitted_rules = security_groups.copy(job.cloud, job.journal, groups, self._source.name)
            named = {"security_groups": [{"name": ids[id]} for id in used], "key_name": key and self._copy_key(key)}
            return {name: value for name, value in (attributes | named).items() if value}

        def flavor_id(image: dict[str, Any]) -> str:
            disk = max(1, size["disk"], image.get("min_disk", 0), -(-(image.get("virtual_size") or 0) // GIB))
            return str((flavor or sizes.flavor_of(job.cloud, size, {"disk": disk}))["id"])

        listed = "".join(f", the volume {one.attributes['name']} ({one.attributes['size']} GiB)" for one in disks)
        return Plan(
            question=f"Copy {server['name']} ({sizes.described(flavor or size)}{listed}) from {self._source.name}, and "
            f"boot it as {job.name} with a new address?",
            fingerprint=self._fingerprint,
            root=None if self._root_volume else partial(self._upload, None, True),
            volumes=disks,
            prepare=prepare,
            flavor_id=flavor_id,
            verify_source=self._verify,
            omitted=self._omitted,
        )

    def _attributes(self) -> dict[str, Any]:
        server, metadata = self._server, {}
        for name, value in server["metadata"].items():
            if name.startswith("nova0:") and not name.startswith((MOUNT, START_DELAY, START_ORDER)):
                self._omitted.append(f"the server property {name}")  # An expiry date could delete the copy at once.
            else:
                metadata[name] = value
        metadata |= {
            MOUNT + one["tag"]: one[MOUNT_PATH] for one, _ in self._attached if one.get("tag") and MOUNT_PATH in one
        }
        metadata |= {name: mount_path.literal(path) for name, path in metadata.items() if name.startswith(MOUNT)}
        if server.get("server_groups"):
            self._omitted.append("the membership in a server group")
        if server.get("OS-EXT-SRV-ATTR:user_data"):  # Only an administrator sees it.
            self._omitted.append("the user data, which cloud-init would run again")
        copied = {name: server.get(name) for name in ("description", "tags")}
        return copied | {"metadata": metadata, "config_drive": str(server.get("config_drive")).lower() == "true"}

    def _read_attachments(self) -> list[Attached]:
        """Return each attachment with its volume in the order of the devices."""
        server, found = self._server, []
        attachments = self._get(f"/servers/{self._id}/os-volume_attachments")["volumeAttachments"]
        if len(attachments) > MAX_VOLUMES:
            raise Failure(f"{server['name']} has more than {MAX_VOLUMES} volumes: detach some of them first")
        for one in sorted(attachments, key=lambda one: one.get("device") or ""):
            volume = self._source.get(resources.VOLUMES, f"/volumes/{one['volumeId']}")["volume"]
            if volume.get("encrypted"):
                raise Failure(f"volume {volume['id']} is encrypted with a key that stays in {self._source.name}")
            if any(other["server_id"] != self._id for other in volume["attachments"]):
                raise Failure(f"volume {volume['id']} is also attached to another server: detach it there first")
            found.append((one, volume))
        return found

    def _volumes(self) -> list[Volume]:
        """Plan the volumes. One whose name is missing or taken is named after the server."""
        job, server = self._job, self._server
        deleted = {one["id"] for one in server["os-extended-volumes:volumes_attached"] if one["delete_on_termination"]}
        planned: dict[str, Volume] = {}
        for number, (attachment, volume) in enumerate(self._attached, 1 if self._root_volume else 2):
            name = volume["name"]
            if not name or name in planned or resources.named(job.cloud, "volume", name):
                name = f"{job.name}-{number}"
                if name in planned:
                    name += f"-{volume['id']}"
                if not job.has_started():
                    volumes.refuse_taken(job.cloud, name)
            metadata = {key: value for key, value in volume["metadata"].items() if key != "attached_mode"}
            if metadata.pop("readonly", "").lower() == "true":
                self._omitted.append(f"the read-only flag of the volume {name}")
            planned[name] = Volume(
                attributes={"name": name, "metadata": metadata} | {key: volume[key] for key in ("size", "description")},
                upload=partial(self._upload, volume, number == 1),
                tag=attachment.get("tag"),
                delete_on_termination=volume["id"] in deleted,
            )
        return list(planned.values())

    def _upload(self, volume: dict[str, Any] | None, is_root: bool, role: str, name: str) -> dict[str, Any]:
        """Copy a volume, or the local root disk, into an image of this cloud."""
        job, source, temporary = self._job, self._source, self._job.journal.temporary_name(f"source-{role}")
        self._verify()
        job.record.exports.add(temporary)
        job.journal.save()
        job.progress.stage("taking a snapshot", role)
        if volume:
            image = images.checked(source, exports.of_volume(source, volume, temporary))
        else:
            image = images.checked(source, exports.of_root_disk(source, self._id, temporary))
        if not is_root:
            image.boot_parts.clear()
        if is_root and image.properties.get("hw_firmware_type") == "uefi":
            job.record.omitted.add("the UEFI variables")
        if is_root and "hw_tpm_version" in image.properties:
            job.record.omitted.add("the TPM contents")
        copy = images.copy(job, source, image, role, {"name": name} | (self._properties if is_root else {}))
        job.remove_exports()
        return copy

    def _groups(self) -> tuple[list[str], dict[str, security_groups.Group]]:
        """Return the IDs of the first NIC's security groups, and all groups to copy."""
        addresses = [one for listed in self._server["addresses"].values() for one in listed]
        self._omitted += [
            f"the floating IP {one['addr']}" for one in addresses if one.get("OS-EXT-IPS:type") == "floating"
        ]
        first_mac = addresses[0].get("OS-EXT-IPS-MAC:mac_addr") if addresses else None
        ports = list(self._source.pages("network", "/ports", "ports", device_id=self._id))
        first, *others = sorted(ports, key=lambda port: port["mac_address"] != first_mac) or [{}]
        self._omitted += [f"the additional NIC {port['mac_address']} and its security groups" for port in others]
        if first.get("allowed_address_pairs"):
            self._omitted.append("the allowed address pairs")
        if first.get("port_security_enabled") is False:
            self._omitted.append("the disabled port security (the copy gets the default security group)")
            return [], {}
        ids = first.get("security_groups") or []
        groups = security_groups.read(self._source, ids, self._omitted)
        if used := [id for id in ids if id in groups]:
            return used, groups
        # Without any group, the copy would get the default group, and accept traffic that the original does not.
        return ["none"], {"none": security_groups.Group("no-traffic", [])}

    def _key_pair(self) -> dict[str, str] | None:
        name, owner = self._server["key_name"], self._server["user_id"]
        if name and owner == self._source.user_id:
            with suppress(NotFound):
                found = self._get(f"/os-keypairs/{quote(name, safe='')}")["keypair"]
                return {key: found[key] for key in ("name", "public_key", "type")}
        if name:
            self._omitted.append(f"the key pair {name}, which was deleted or belongs to another user")
        return None

    def _copy_key(self, key: dict[str, str]) -> str:
        """Return the name of the key pair in this cloud. It gets a suffix if another key has the original name."""
        job, words = self._job, 2 if key["type"] == "ssh" else None  # The rest of an SSH key is a comment.
        public = key["public_key"].split()[:words]
        suffix = hashlib.sha256("".join(public).encode()).hexdigest()[:8]
        for name in (key["name"], f"{key['name'][:240]}-{suffix}"):
            try:
                existing = job.cloud.get("compute", f"/os-keypairs/{quote(name, safe='')}")["keypair"]
            except NotFound:
                job.record.key_pair = name, key["public_key"]
                job.journal.save()
                body, headers = {"keypair": key | {"name": name}}, {"OpenStack-API-Version": "compute 2.92"}
                existing = resources.create(job.cloud, "compute", "/os-keypairs", body, headers=headers)["keypair"]
            if existing["public_key"].split()[:words] == public:
                if name != key["name"]:
                    terminal.complain(f"another key is named {key['name']} here, so the server's key pair is {name}")
                return name
        raise Failure(f"the key pair {name} already exists with another key: delete it")
