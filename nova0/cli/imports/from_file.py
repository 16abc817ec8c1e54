"""Imports a disk file or a libvirt domain."""

from __future__ import annotations

import stat
import uuid
from contextlib import ExitStack
from functools import cache, partial
from pathlib import Path
from typing import Any

from nova0.cli import asking, terminal
from nova0.cli.failure import Failure
from nova0.cli.imports.job import Job
from nova0.cli.imports.new_server import Plan, Volume, check_flavor
from nova0.cli.operations.importing import Found, copied
from nova0.cli.servers import adding_images, launching, login_key, sizes
from nova0.cli.volumes import volumes
from nova0.disk_image.layout import ROOT_TAR
from nova0.objects.image import SHARE_FILES_PROPERTY

_THIS_RUN = uuid.uuid4().hex


def create_volume(job: Job, found: Found, *, yes: bool) -> dict[str, Any]:
    """Ask for confirmation, run or resume the import of a single disk, and return the volume."""
    volumes.refuse_taken(job.cloud, job.name)
    asking.confirm(f"Copy {found} into the cloud, as the volume {job.name}?", yes)
    with job.running(_fingerprint(found)):
        attributes = {"name": job.name, "size": found.size_gb}
        id = job.volume("volume", attributes, partial(_upload, job, found), bootable=True)
    return dict(job.cloud.get(volumes.SERVICE, f"/volumes/{id}")["volume"])


def plan(job: Job, found: Found, flavor_name: str | None, *, has_exact_size: bool = False) -> Plan:
    cloud, fingerprint = job.cloud, _fingerprint(found)
    further = {f"{job.name}-{number}": disk for number, disk in enumerate(found.further, 2)}
    for name in () if job.has_started() else further:
        volumes.refuse_taken(cloud, name)
    size = {"vcpus": found.vcpus, "ram": found.memory_mb} | found.exact_size
    size["disk"] = max(size.get("disk", 0), found.size_gb)
    flavor = None if has_exact_size else _choose_flavor(job, found, flavor_name)
    flavor_id = cache(lambda: str((flavor or sizes.flavor_of(cloud, size, {}))["id"]))
    if flavor and not flavor_name:
        is_exact = all(flavor[key] == size[key] for key in size)
        hint = "" if is_exact else f"; --exact-size gives it {sizes.described(size)}"
        terminal.complain(
            terminal.cell(f"{job.name} gets the flavor {flavor['name']} ({sizes.described(flavor)}){hint}")
        )
    elif not flavor:
        terminal.complain(terminal.cell(f"{job.name} gets {sizes.described(size)}"))
    files = " and ".join([str(found), *(f"{disk} as the volume {name}" for name, disk in further.items())])

    size_name = flavor["name"] if flavor else "exact size"

    def prepare() -> dict[str, Any]:
        flavor_id()  # The cloud may refuse a custom size, which is better known before the upload.
        return {"metadata": found.metadata} | ({"key_name": key} if (key := login_key.default(cloud)) else {})

    def verify_source() -> None:
        if _fingerprint(found) != fingerprint:
            raise Failure("a disk was modified during the import, so the next run copies all disks again")

    return Plan(
        question=f"Copy {files} into the cloud, and boot it as {job.name} ({size_name})?",
        fingerprint=fingerprint,
        root=partial(_upload, job, found),
        volumes=[
            Volume(attributes={"name": name, "size": disk.size_gb}, upload=partial(_upload, job, disk))
            for name, disk in further.items()
        ],
        prepare=prepare,
        flavor_id=lambda image: flavor_id(),
        verify_source=verify_source,
    )


def _choose_flavor(job: Job, found: Found, name: str | None) -> dict[str, Any]:
    flavors = [
        one for one in job.cloud.get("compute", "/flavors/detail")["flavors"] if name or one["vcpus"] >= found.vcpus
    ]
    needs = {**found.properties, "name": job.name, "min_ram": found.memory_mb, "min_disk": found.size_gb}
    flavor = launching.choose_flavor(flavors, needs, name)
    check_flavor(flavor, found.size_gb)
    return flavor


def _upload(job: Job, found: Found, role: str, name: str) -> dict[str, Any]:
    job.progress.stage("copying", str(found.disk))
    with copied(found) as path, path.open("rb") as file, ExitStack() as stack:
        data, detected = adding_images.prepare(stack, file, str(found.disk), job.progress)
        body = {"name": name, "container_format": "bare", "visibility": "shared", **detected, **found.properties}
        if detected["disk_format"] == ROOT_TAR:  # The files include data that the container will change.
            body.setdefault(SHARE_FILES_PROPERTY, "false")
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
