"""Starts image imports and reports their tasks. A task can contain a URL, so only its own project sees it."""

from __future__ import annotations

import hashlib
from collections.abc import Sequence
from typing import Any

from nova0.controller import errors
from nova0.controller.caller import Caller, service_call
from nova0.controller.db.image_tables import ImageRow, ImageTaskRow
from nova0.controller.db.operation_tables import OperationRow
from nova0.controller.image import access, download, glance_download, imports
from nova0.controller.image.operations.import_image import ImportImage
from nova0.controller.image.service import stores
from nova0.controller.image.stores import enabled
from nova0.controller.image.stores.http import HttpStore

_DOWNLOADS = ("web-download", glance_download.METHOD)
_REMEDIES = {
    **dict.fromkeys(_DOWNLOADS, " To enable it, the operator must set download_hosts."),
    "copy-image": " This cloud has only one writable store.",
}


def methods() -> list[str]:
    offered = {
        "glance-direct": True,
        **dict.fromkeys(_DOWNLOADS, download.is_offered()),
        "copy-image": len(enabled.writable()) > 1,
    }
    return [name for name, is_offered in offered.items() if is_offered]


@service_call("image POST /images/{id}/import", needs="member", resource="image")
def start(
    caller: Caller,
    image_id: str,
    method: str,
    *,
    uri: str = "",
    store: str | None = None,
    store_names: Sequence[str] = (),
    all_stores: bool = False,
    all_must_succeed: bool = True,
    original_request: dict[str, Any] | None = None,
    checksums: Sequence[str] = (),
    detect_format: bool = False,
    delete_on_failure: bool = False,
    unpack_name: str = "",
    name_after_tag: bool = False,
    location: glance_download.Location | None = None,
) -> OperationRow:
    """Start an import and return its operation. `original_request` is only recorded in the task's input."""
    if method not in methods():
        remedy = _REMEDIES.get(method, "")
        raise errors.BadRequest(
            f"method.name: {method} is not available. This cloud supports only {' and '.join(methods())}.{remedy}"
        )
    names, is_copy = stores.choose(store, store_names, all_stores=all_stores), method == "copy-image"
    url = _check_url("method.uri", uri) if method == "web-download" else None
    requester = None
    if method == glance_download.METHOD:
        url = _check_url("The endpoint of method.glance_region", glance_download.url_of(caller, location))
        requester = glance_download.Requester(caller.who.claims, caller.context.is_admin)

    def image() -> ImageRow:
        return _get_importable(caller, image_id, "active" if is_copy else "queued" if url else "uploading")

    def image_without_copies() -> ImageRow:
        row = image()
        if existing := set(names) & set(row.stored_in()):
            raise errors.BadRequest(f"stores: image {image_id} is already in {min(existing)}.")
        return row

    current = caller.store.read(image).stored_in()
    if all_stores:
        names = [one for one in names if one not in current]
    wanted = imports.Wanted(
        names,
        all_must_succeed,
        url,
        is_copy=is_copy,
        checksums=tuple(checksums),
        detect_format=detect_format,
        delete_on_failure=delete_on_failure,
        unpack_name=unpack_name,
        name_after_tag=name_after_tag,
        requester=requester,
    )
    if wanted.all_must_succeed:
        stores.check(caller, names)
    given = {"image_id": image_id, "import_req": original_request or {}, "backend": names}
    return ImportImage.start(
        caller,
        image_without_copies,
        kind="api_image_import",
        given=given,
        wanted=wanted,
    )


@service_call("image POST /images/{id}/locations", needs="member", resource="image")
def add_location(caller: Caller, image_id: str, url: str, digest: imports.Digest | None = None) -> str:
    """Start importing a queued image from a URL, and return the name of the target store."""
    validation = {}
    if digest:
        validation = {"os_hash_algo": digest.algorithm, "os_hash_value": digest.value}
        digest = digest._replace(value=digest.value.lower())
        digits = 2 * hashlib.new(digest.algorithm).digest_size
        if len(digest.value) != digits:
            raise errors.BadRequest(
                f"validation_data.os_hash_value: a {digest.algorithm} hash must have {digits} digits."
            )
    _check_url("url", url)
    name = HttpStore.name if HttpStore.is_enabled() else enabled.default()
    stores.check(caller, [name])
    ImportImage.start(
        caller,
        lambda: _get_importable(caller, image_id, "queued"),
        kind="location_import",
        given={"image_id": image_id, "loc_url": url, "validation_data": validation},
        wanted=imports.Wanted([name], url=url, digest=digest),
    )
    return name


@service_call("image GET /tasks", needs="reader", resource="task")
def visible_tasks(caller: Caller) -> Any:
    tasks = ImageTaskRow.select()
    return tasks if caller.context.is_admin else tasks.where(ImageTaskRow.owner == caller.project_id)


@service_call("image GET /tasks/{id}", needs="reader", resource="task")
def get_task(caller: Caller, task_id: str) -> ImageTaskRow:
    row = caller.store.read(lambda: ImageTaskRow.one("id", task_id))
    if row is None or not caller.context.can_see(row.owner):
        raise errors.NotFound.of("Task", task_id)
    return row


@service_call("image GET /images/{id}/tasks", needs="reader", resource="task")
def tasks_of_image(caller: Caller, image_id: str) -> list[ImageTaskRow]:
    rows = caller.store.read(lambda: list(imports.tasks_of(access.get_visible(caller, image_id).id)))
    return [row for row in rows if caller.context.can_see(row.owner)]


def _check_url(field: str, url: str) -> str:
    try:
        download.target_of(url)
    except download.DownloadFailed as error:
        raise errors.BadRequest(f"{field} does not pass filtering: {error}.") from None
    return url


def _get_importable(caller: Caller, image_id: str, status: str) -> ImageRow:
    row = access.get_owned(caller, image_id)
    if row.status != status:
        needed = "staged (uploading)" if status == "uploading" else status
        raise errors.Conflict(f"Image {image_id} is {row.status}, but must be {needed} for this operation.")
    if imports.is_under_way(image_id):
        raise errors.Conflict(f"Image {image_id} is being copied. Retry when the copy has finished.")
    if not row.disk_format or not row.container_format:
        raise errors.Conflict("Properties disk_format, container_format must be set prior to an import.")
    return row
