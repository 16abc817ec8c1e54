"""Reads the OCI image of a server, and finds the data that a new image would erase. Call these in a transaction."""

from __future__ import annotations

from nova0.controller.context import RequestContext
from nova0.controller.db.compute_tables import InstanceRow
from nova0.controller.db.image_tables import ImageRow
from nova0.controller.errors import BadRequest, Conflict, Unimplemented
from nova0.controller.servers import instances
from nova0.controller.volume import attachments
from nova0.objects import mount_path, oci
from nova0.oci_registry import PullFailed, Reference


def get(server_id: str, context: RequestContext, *, in_cell: bool = False) -> InstanceRow:
    """Return an OCI container. Raise ApiError for any other server, and without `in_cell` for one in a cell."""
    row = instances.get(server_id, context, in_cell=True)
    if not oci.is_oci(row.spec.image_properties):
        raise Conflict(f"{row.name} is not an OCI container, so it has no variables, command or image tag.")
    if row.cell and not in_cell:
        raise Unimplemented(f"{row.name} is in the cell {row.cell}. Change or update it through that site's own API.")
    return row


def reference_of(row: InstanceRow, given: str = "") -> Reference:
    """Return the given reference, or the one from which the server's image was pulled. Raise ApiError."""
    if not (text := given or row.spec.image_properties.get(oci.SOURCE_PROPERTY)):
        raise Conflict(f"The image of {row.name} was not pulled from a registry. Specify the new image.")
    try:
        return Reference.parse(text)
    except PullFailed as error:
        raise BadRequest(f"reference: {error}.") from None


def mount_points(row: InstanceRow) -> list[str]:
    """Return the paths of a container's shares and volumes, without its root volume."""
    volumes = (one for one in attachments.of_server(row.uuid) if one.status != "detaching" and one.boot_index != 0)
    return [one.path or f"/mnt/{one.device}" for one in volumes] + [one.path for one in row.spec.shares]


def unmounted_volumes(row: InstanceRow) -> list[str]:
    """Return the paths that are meant to keep their data but have neither a volume nor a share.

    These are the VOLUME paths of the server's image, and those that an earlier release has stored with their options.
    """
    mounts = [*mount_points(row), *oci.readable_settings(row.spec.image_properties, row.user_data).tmpfs]
    return oci.unmounted_volumes(row.spec.image_properties, mounts, filter(None, map(mount_path.intended, mounts)))


def pulled_images(project_id: str, source: str) -> list[ImageRow]:
    """Return the active images of this reference that the project owns or that are public, newest first."""
    found = ImageRow.where(
        "container_format = ? AND status = 'active' AND (owner = ? OR visibility = 'public') ORDER BY created_at DESC",
        oci.ARCHIVE,
        project_id,
    )
    return [one for one in found if one.properties.get(oci.SOURCE_PROPERTY) == source]


def covered_workdir(row: InstanceRow) -> str | None:
    """Return the working directory of a container of an earlier release, if it is on the root disk below a mount."""
    if row.spec.has_workdir_on_mounts or oci.readable_settings(row.spec.image_properties, row.user_data).workdir:
        return None
    directory = "/" + (oci.image_config(row.spec.image_properties).working_dir or "").lstrip("/")
    return directory if oci.is_inside(directory, mount_points(row)) else None
