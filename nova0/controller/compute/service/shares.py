"""Shares host directories, devices and nesting with projects, and attaches them to servers."""

from __future__ import annotations

import re

import msgspec

from nova0.controller.caller import Caller, service_call, transactional
from nova0.controller.compute import shares
from nova0.controller.compute.operations.change_shares import CHANGE, ChangeShares
from nova0.controller.compute.shares import ShareRow
from nova0.controller.db.base_table import new_id
from nova0.controller.db.compute_tables import HostRow, InstanceRow
from nova0.controller.db.identity_tables import ProjectRow
from nova0.controller.errors import BadRequest, Conflict, NotFound, Unimplemented
from nova0.controller.servers import driver_support, instances, server_actions
from nova0.mesh.errors import MeshError
from nova0.objects import fields
from nova0.objects.capabilities import Operation
from nova0.objects.errors import DriverError
from nova0.objects.share import DEVICE, DIRECTORY, NESTING, USB, Kind, Share, is_mount_point


@service_call("compute GET /shares", needs="reader", resource="share")
def visible(caller: Caller) -> list[tuple[ShareRow, list[InstanceRow]]]:
    """Return the project's shares, or all shares for an administrator, each with its servers."""
    condition = ("TRUE",) if caller.context.is_admin else ("project_id = ?", caller.project_id)
    found = caller.store.read(lambda: [(row, shares.servers_with(row)) for row in ShareRow.where(*condition)])
    return sorted(found, key=lambda one: one[0].name)


@service_call("compute POST /shares", needs="admin", resource="share")
def create(
    caller: Caller,
    *,
    name: str,
    project_id: str,
    host: str = "",
    source: str,
    read_only: bool = False,
    backup: bool = False,
) -> ShareRow:
    """Share a directory or a character device by its path, a USB device as VENDOR:PRODUCT[:SERIAL], or "nesting"."""
    kind, source = _parse(source)
    shares.check_read_only(kind, read_only)
    _check_backup(kind, backup)
    if kind != NESTING:
        source = _check_on_host(caller, Share(id=new_id(), name=name, host=host, kind=kind, source=source))
    elif host or name != NESTING:
        raise BadRequest("Nesting is allowed on all hosts and has a fixed name: use `nova0 share create nesting`.")

    def record() -> ShareRow:
        if ProjectRow.one("id", project_id) is None:
            raise BadRequest(f"project_id: there is no project {project_id}.")
        if ShareRow.get_or_none(project_id=project_id, name=name):
            raise Conflict(f"name: the project already has a share named {name}.")
        if other := ShareRow.get_or_none(host=host, kind=USB, source=source):
            raise Conflict(f"source: the device is already shared as {other.name}.")
        row: ShareRow = ShareRow.create(
            project_id=project_id, name=name, host=host, kind=kind, source=source, read_only=read_only, backup=backup
        )
        return row

    return caller.store.write(record)


@service_call("compute PATCH /shares/{id}", needs="admin", resource="share")
@transactional
def update(caller: Caller, share_id: str, *, backup: bool) -> tuple[ShareRow, list[InstanceRow]]:
    """Include a directory in the backups of the whole cloud, or leave it out. Return it with its servers."""
    if (row := ShareRow.one("id", share_id)) is None:
        raise NotFound.of("Share", share_id)
    _check_backup(row.kind, backup)
    ShareRow.change({"id": share_id}, backup=backup)
    return ShareRow.known("id", share_id), shares.servers_with(row)


def _check_backup(kind: str, backup: bool) -> None:
    if backup and kind != DIRECTORY:
        raise BadRequest("backup: only a directory can be backed up.")


def _parse(source: str) -> tuple[Kind, str]:
    """Return the kind of a share and its normalized source. Raise BadRequest."""
    if source == NESTING:
        return "nesting", source
    if re.fullmatch("[0-9a-fA-F]{4}:[0-9a-fA-F]{4}(:.{1,128})?", source):
        return "usb", source[:9].lower() + source[9:]
    if not source.startswith("/"):
        raise BadRequest("source: give an absolute path, or the ID of a USB device as `lsusb` prints it.")
    if not re.match(r"/dev(/(?!shm(/|\Z))|\Z)", source):  # /dev/shm holds ordinary files.
        return "directory", source
    if not is_mount_point(source := source.rstrip("/")):
        raise BadRequest("source: give the path of a device, such as /dev/net/tun, in at most 255 characters.")
    return "device", source


def _check_on_host(caller: Caller, share: Share) -> str:
    """Return the exact form of a share's source, which its host must have and be willing to share. Raise ApiError."""
    if not (host := share.host):
        raise BadRequest("host: name the host that has the directory or the device. See `nova0 hosts`.")
    if caller.store.read(lambda: HostRow.one("host", host)) is None:
        raise BadRequest(f"host: there is no host {host}. See `nova0 hosts`.")
    drivers = caller.store.read(lambda: driver_support.drivers_of(host))
    if share.kind == DEVICE and not any(Operation.HOST_DEVICES in one.operations for one in drivers):
        raise Conflict(
            f"{host} does not support host devices, which are for containers. Upgrade nova0 there, or add lxc to its "
            "compute_driver."
        )
    try:
        return caller.services.guests.check_share(fields.checked(share))
    except (msgspec.ValidationError, DriverError) as error:
        raise BadRequest(f"source: {host}: {error}.") from None
    except MeshError as error:
        raise Conflict(f"{host} cannot check the share ({error.message}). Start or upgrade nova0 there.") from None


@service_call("compute DELETE /shares/{id}", needs="admin", resource="share")
@transactional
def delete(caller: Caller, share_id: str) -> None:
    if (row := ShareRow.one("id", share_id)) is None:
        raise NotFound.of("Share", share_id)
    if names := ", ".join(one.name for one in shares.servers_with(row)):
        raise Conflict(f"Share {row.name} is attached to {names}. Run `nova0 share detach NAME SERVER` first.")
    row.delete_instance()


@service_call("compute POST /servers/{id}/shares", needs="member", resource="server")
@transactional
def attach(
    caller: Caller, server_id: str, *, name: str, path: str = "", read_only: bool = False, restart: bool = False
) -> None:
    _change(caller, server_id, attach={"name": name, "path": path, "read_only": read_only}, restart=restart)


@service_call("compute DELETE /servers/{id}/shares/{id}", needs="member", resource="server")
@transactional
def detach(caller: Caller, server_id: str, name: str, *, restart: bool = False) -> None:
    _change(caller, server_id, detach=name, restart=restart)


def _change(caller: Caller, server_id: str, **body: object) -> None:
    if instances.get(server_id, caller.context, in_cell=True).cell:
        raise Unimplemented("A server in a cell cannot have shares.")
    server_actions.begin_task(ChangeShares.kind, CHANGE, server_id, caller.context, body)
