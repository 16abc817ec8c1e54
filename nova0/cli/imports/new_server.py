"""Creates a server from a plan, which describes a file, a libvirt domain or a server of another cloud."""

from __future__ import annotations

from collections.abc import Callable
from dataclasses import dataclass, field
from typing import Any

from nova0.cli import asking, terminal
from nova0.cli.failure import Failure
from nova0.cli.imports import exports, resources
from nova0.cli.imports.job import MARK, Job, Upload
from nova0.cli.servers import launching, servers

BOOT_TIMEOUT_S = 3600
_HEADERS = {"OpenStack-API-Version": "compute 2.85"}


@dataclass(kw_only=True)
class Volume:
    attributes: dict[str, Any]  # They include the name and the size.
    upload: Upload
    tag: str | None = None
    delete_on_termination: bool = False


@dataclass(kw_only=True)
class Plan:
    question: str
    fingerprint: str
    root: Upload | None  # Without it, the server boots from the first volume.
    volumes: list[Volume]
    prepare: Callable[[], dict[str, Any]]  # It creates the key pair and the groups, and returns server attributes.
    flavor_id: Callable[[dict[str, Any]], str]  # It takes the image of the root disk, which may be empty.
    verify_source: Callable[[], None]  # It raises Failure if the source has changed since the fingerprint was taken.
    omitted: list[str] = field(default_factory=list)


def check_flavor(flavor: dict[str, Any], size_gb: int) -> None:
    """Raise Failure if a root disk of this size does not fit the flavor."""
    if 0 < flavor["disk"] < size_gb:
        raise Failure(
            f"the disk needs {size_gb} GiB, but flavor {flavor['name']} has {flavor['disk']} GiB: choose a larger one"
        )


def create(job: Job, plan: Plan, network: str | None, *, yes: bool) -> dict[str, Any]:
    """Ask for confirmation, run or resume the import, and return its summary."""
    cloud = job.cloud
    if job.has_started():  # The earlier run ended while it waited for the server.
        if job.record.fingerprint == plan.fingerprint:
            summary = _complete(job, plan, job.server() or {})
            job.finish()
            return summary
        job.finish()
    if not job.server():
        servers.refuse_taken(cloud, job.name)
    if plan.root:
        job.refuse_taken_image()
    networks = launching.choose_networks(cloud, network)
    for one in plan.omitted:
        terminal.complain(f"this will not be copied: {one}")
    asking.confirm(plan.question, yes)
    with job.running(plan.fingerprint):
        server = job.server()
        if not server or server["status"] == "ERROR":
            job.delete_server()
            server = _request(job, plan, networks)
        return _complete(job, plan, launching.built(cloud, server["id"], job.progress, BOOT_TIMEOUT_S))


def _request(job: Job, plan: Plan, networks: Any) -> dict[str, Any]:
    """Copy the disks, and request the server."""
    body: dict[str, Any] = plan.prepare() | {"name": job.name, "networks": networks}
    image = {}
    if plan.root:
        image = job.finished_image(exports.ROOT_DISK) or plan.root(exports.ROOT_DISK, job.name)
        body["imageRef"] = image["id"]
    for number, volume in enumerate(plan.volumes, 2 if plan.root else 1):
        id = job.volume(f"volume-{number}", volume.attributes, volume.upload, bootable=number == 1)
        mapping = {"source_type": "volume", "destination_type": "volume", "boot_index": 0 if number == 1 else -1}
        mapping |= {"uuid": id, "tag": volume.tag} if volume.tag else {"uuid": id}
        body.setdefault("block_device_mapping_v2", []).append(mapping)
    job.remove_exports()
    plan.verify_source()
    body |= {"flavorRef": plan.flavor_id(image), "metadata": body.get("metadata", {}) | {MARK: job.record.run.hex}}
    job.record.volume_ids = [one["uuid"] for one in body.get("block_device_mapping_v2", ())]
    job.journal.save()
    return dict(resources.create(job.cloud, "compute", "/servers", {"server": body}, headers=_HEADERS)["server"])


def _complete(job: Job, plan: Plan, server: dict[str, Any]) -> dict[str, Any]:
    """Return the summary, after setting delete_on_termination. Any earlier, a failed boot would lose the volumes."""
    for id, volume in zip(job.record.volume_ids, plan.volumes, strict=True):
        if volume.delete_on_termination:
            body = {"volumeAttachment": {"volumeId": id, "delete_on_termination": True}}
            path = f"/servers/{server['id']}/os-volume_attachments/{id}"
            job.cloud.ask("PUT", "compute", path, json=body, headers=_HEADERS)
    return {
        "id": server["id"],
        "name": job.name,
        "image_id": job.record.images.get(exports.ROOT_DISK),
        "addresses": servers.addresses(server),
        "volume_ids": job.record.volume_ids,
        "not_copied": [*plan.omitted, *job.record.omitted_rules, *sorted(job.record.omitted)],
    }
