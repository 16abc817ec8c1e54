"""Imports a disk file or a libvirt domain."""

from __future__ import annotations

import stat
import uuid
from contextlib import ExitStack
from functools import partial
from pathlib import Path
from typing import Any

from nova0.cli import asking
from nova0.cli.failure import Failure
from nova0.cli.imports.job import Job
from nova0.cli.imports.new_server import Plan, Volume, check_flavor
from nova0.cli.operations.importing import Found, copied
from nova0.cli.servers import adding_images, launching, login_key
from nova0.cli.volumes import volumes

_THIS_RUN = uuid.uuid4().hex


def create_volume(job: Job, found: Found, *, yes: bool) -> dict[str, Any]:
    """Ask for confirmation, run or resume the import of a single disk, and return the volume."""
    volumes.refuse_taken(job.cloud, job.name)
    asking.confirm(f"Copy {found} into the cloud, as the volume {job.name}?", yes)
    with job.running(_fingerprint(found)):
        attributes = {"name": job.name, "size": found.size_gb}
        id = job.volume("volume", attributes, partial(_upload, job, found), bootable=True)
    return dict(job.cloud.get(volumes.SERVICE, f"/volumes/{id}")["volume"])


def plan(job: Job, found: Found, flavor_name: str | None) -> Plan:
    cloud, fingerprint = job.cloud, _fingerprint(found)
    further = {f"{job.name}-{number}": disk for number, disk in enumerate(found.further, 2)}
    for name in () if job.has_started() else further:
        volumes.refuse_taken(cloud, name)
    flavors = [
        one for one in cloud.get("compute", "/flavors/detail")["flavors"] if flavor_name or one["vcpus"] >= found.vcpus
    ]
    needs = {**found.properties, "name": job.name, "min_ram": found.memory_mb, "min_disk": found.size_gb}
    flavor = launching.choose_flavor(flavors, needs, flavor_name)
    check_flavor(flavor, found.size_gb)
    files = " and ".join([str(found), *(f"{disk} as the volume {name}" for name, disk in further.items())])

    def verify_source() -> None:
        if _fingerprint(found) != fingerprint:
            raise Failure("a disk was modified during the import, so the next run copies all disks again")

    return Plan(
        question=f"Copy {files} into the cloud, and boot it as {job.name} ({flavor['name']})?",
        fingerprint=fingerprint,
        root=partial(_upload, job, found),
        volumes=[
            Volume(attributes={"name": name, "size": disk.size_gb}, upload=partial(_upload, job, disk))
            for name, disk in further.items()
        ],
        prepare=lambda: {"key_name": key} if (key := login_key.default(cloud)) else {},
        flavor_id=lambda image: flavor["id"],
        verify_source=verify_source,
    )


def _upload(job: Job, found: Found, role: str, name: str) -> dict[str, Any]:
    job.progress.stage("copying", str(found.disk))
    with copied(found) as path, path.open("rb") as file, ExitStack() as stack:
        data, detected = adding_images.prepare(stack, file, str(found.disk), job.progress)
        body = {"name": name, "container_format": "bare", "visibility": "shared", **detected, **found.properties}
        return job.upload(role, body, data, {})


def _fingerprint(found: Found) -> str:
    """Return a text that changes with the disks. A block device shows no changes, so its import is never resumed."""
    paths = [path for disk in (found, *found.further) for path in (disk.disk, *map(Path, disk.bases))]
    if found.disk.suffix.lower() == ".ovf":
        paths += sorted(found.disk.parent.glob("*.vmdk"))
    versions = [
        (one.st_ino, one.st_size, one.st_mtime_ns) if stat.S_ISREG(one.st_mode) else _THIS_RUN
        for one in map(Path.stat, paths)
    ]
    return repr((paths, versions, sorted(found.properties.items())))
