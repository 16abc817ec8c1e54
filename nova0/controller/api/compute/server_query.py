"""The query of a server list as conditions: which filters whom, and what Nova does with the rest."""

from __future__ import annotations

from collections.abc import Callable
from typing import Annotated, Any

import msgspec

from nova0.controller.api import paging
from nova0.controller.api.compute.views import times
from nova0.controller.api.request import Request
from nova0.controller.compute.server_filters import ADMIN_SORT_COLUMNS, LIVING, SORT_COLUMNS, Asked
from nova0.controller.db.compute_tables import CHANGED_AT
from nova0.controller.db.compute_tables import InstanceRow as I
from nova0.controller.db.sql.joined import TAG_FILTERS
from nova0.controller.errors import BadRequest, Forbidden
from nova0.controller.formats import validation as v
from nova0.controller.numbers import signed
from nova0.objects.states import AT_ITS_HOST, STATUS_OF_TASK, TaskState, VmState

_STATES: dict[str, tuple[Any, Any]] = {  # status -> (vm_state, task_states or None)
    "BUILD": (VmState.BUILDING, None),
    "ACTIVE": (VmState.ACTIVE, None),
    "SHUTOFF": (VmState.STOPPED, None),
    "PAUSED": (VmState.PAUSED, None),
    "SUSPENDED": (VmState.SUSPENDED, None),
    "RESCUE": (VmState.RESCUED, None),
    "VERIFY_RESIZE": (VmState.RESIZED, None),
    "SOFT_DELETED": (VmState.SOFT_DELETED, None),
    "DELETED": (VmState.DELETED, None),
    "ERROR": (VmState.ERROR, None),
    "SHELVED": (VmState.SHELVED, None),
    "SHELVED_OFFLOADED": (VmState.SHELVED_OFFLOADED, None),
    "REBOOT": (VmState.ACTIVE, (TaskState.REBOOTING, TaskState.REBOOT_PENDING, TaskState.REBOOT_STARTED)),
    "HARD_REBOOT": (
        VmState.ACTIVE,
        (TaskState.REBOOTING_HARD, TaskState.REBOOT_PENDING_HARD, TaskState.REBOOT_STARTED_HARD),
    ),
    # Of a task alone, or of the host: see `_status`.
    "PASSWORD": (None, None),
    "REBUILD": (None, None),
    "MIGRATING": (None, None),
    "RESIZE": (None, None),
    "REVERT_RESIZE": (None, None),
    "UNKNOWN": (None, None),
}
_EQUAL = ("uuid", "user_id", "host", "vm_state", "task_state")  # filters that compare with text
_SEARCHED = (  # and those that are regular expressions
    "node", "hostname", "availability_zone", "key_name", "access_ip_v4", "access_ip_v6", "root_device_name",
    "locked_by", "kernel_id", "ramdisk_id", "display_description", "reservation_id",
)  # fmt: skip
_NO_FILTERS = ("block_device_mapping", "services", "system_metadata", "info_cache", "security_groups", "pci_devices")
_NOT_SORTED_BY = {  # taken, and left out, before 2.75
    "architecture", "cell_name", "cleaned", "default_ephemeral_device", "default_swap_device", "deleted", "deleted_at",
    "disable_terminate", "ephemeral_gb", "ephemeral_key_uuid", "id", "key_data", "launched_on", "locked", "memory_mb",
    "os_type", "reservation_id", "root_gb", "shutdown_terminate", "user_data", "vcpus", "vm_mode",
}  # fmt: skip
_NEWEST_FIRST = [("created_at", "desc"), ("uuid", "desc")]
_NUMBERS = {name: SORT_COLUMNS[name] for name in ("launch_index", "power_state", "progress")}
_TIMES = {name: SORT_COLUMNS[name] for name in ("created_at", "updated_at", "launched_at", "terminated_at")}
_USERS = {"changes-since", "changes-before", "flavor", "image", "ip", "name", "status", "reservation_id", "locked"}
_METADATA_MOST = 32  # pairs in one filter
_USERS_2_26 = set(TAG_FILTERS)
_USERS_2_83 = {
    "availability_zone", "config_drive", "key_name", "created_at", "launched_at", "terminated_at",
    "power_state", "task_state", "vm_state", "progress", "user_id",
}  # fmt: skip


def read(request: Request) -> Asked | None:
    """None: nothing can match. Raises BadRequest, Forbidden naming the filter."""
    query, context = request.query, request.context
    admin = context.is_admin
    asked = Asked(limit=paging.limit_of(query), marker=query.get("marker") or None)
    asked.sort = _sort(request)
    may = None if admin else _allowed(request)
    given = {name: query.get(name) or "" for name in query if may is None or name in may}
    asked.in_project = _project(request)
    if asked.in_project == "":
        return None  # a token of a domain or the system: no project, no servers
    conditions = asked.where
    deleted = _deleted(request, given)
    if not _status(request, asked, deleted):
        return None
    _flavor_and_image(given, conditions)
    if refused := [name for name in _NO_FILTERS if name in given]:
        raise BadRequest(f"Invalid filter field: {refused[0]}.")
    conditions += [SORT_COLUMNS[name] == given[name] for name in _EQUAL if given.get(name)]
    given.setdefault("display_description", given.get("description", ""))
    asked.texts = {name: given[name] for name in _SEARCHED if given.get(name)}
    if given.get("auto_disk_config"):
        is_auto = given["auto_disk_config"] == "AUTO" or v.truth(given["auto_disk_config"])
        conditions.append(I.disk_config == ("AUTO" if is_auto else "MANUAL"))
    for name, column in _NUMBERS.items():
        if given.get(name):
            conditions.append(column == _number(name, given[name]))
    for name, column in _TIMES.items():
        if given.get(name):
            moment = _time(name, given[name])
            conditions.append(column.between(moment, moment + 0.999999))
    if given.get("config_drive"):
        conditions.append(SORT_COLUMNS["config_drive"] == _boolean("config_drive", given["config_drive"]))
    if "locked" in given:
        locked = _boolean("locked", given["locked"])
        conditions.append(I.locked_by.is_null(not locked))
    asked.name = given.get("name") or (given.get("display_name") if admin else None)
    asked.ip, asked.ip6 = given.get("ip"), query.get("ip6") if admin or request.at_least("2.5") else None
    conditions += [I.tags.tag_filter(name, tags) for name in TAG_FILTERS if (tags := _tags(given, name))]
    if given.get("metadata") and (metadata := _metadata(given["metadata"])):
        conditions.append(I.metadata.has_items(metadata))
    return asked


def _allowed(request: Request) -> set[str]:
    allowed = set(_USERS)
    if request.at_least("2.26"):
        allowed |= _USERS_2_26
    if request.at_least("2.83"):
        allowed |= _USERS_2_83
    if request.at_least("2.90"):
        allowed.add("hostname")
    return allowed


def _sort(request: Request) -> list[tuple[str, str]]:
    keys = paging.sort_keys(request.query, _NEWEST_FIRST)
    known = []
    for key, way in keys:
        if key == "locked" and request.at_least("2.73"):
            key = "locked_by"
        if key in _NOT_SORTED_BY and not request.at_least("2.75"):
            continue
        if key not in SORT_COLUMNS:
            raise BadRequest(f"Invalid input for field/attribute sort_key. Value: {key}. It is not a valid sort key.")
        if key in ADMIN_SORT_COLUMNS and not request.context.is_admin:
            raise Forbidden(f"Only administrators can sort servers by {key}")
        known.append((key, way))
    return list(dict.fromkeys(known)) or _NEWEST_FIRST


def _project(request: Request) -> str | None:
    """Whose servers; None for all, which only an admin may ask."""
    query, context = request.query, request.context
    text = query.get("all_tenants")
    everyone = text is not None and (text == "" or _boolean("all_tenants", text))
    if not everyone:  # a project named without all_tenants is ignored, as Nova does
        return context.project_id
    if not context.is_admin:
        raise Forbidden("Policy doesn't allow os_compute_api:servers:index:get_all_tenants to be performed.")
    return query.get("project_id") or query.get("tenant_id")


def _deleted(request: Request, given: dict[str, str]) -> bool | None:
    """True: only deleted, False: only living, None: both (the poll by changes-since)."""
    if request.context.is_admin and request.query.get("deleted") not in (None, ""):
        return v.truth(request.query.get("deleted")) or request.query.get("deleted") in ("t", "y")
    return None if given.get("changes-since") or given.get("changes-before") else False


def _status(request: Request, asked: Asked, deleted: bool | None) -> bool:
    """Adds what status and times ask; False: nothing can match."""
    query, conditions = request.query, asked.where
    since = asked.changed_since = _time("changes-since", text) if (text := query.get("changes-since")) else None
    if text := query.get("changes-before"):
        if since is not None and since > _time("changes-before", text):
            raise BadRequest("The value of changes-since must be less than or equal to changes-before.")
        conditions.append(_time("changes-before", text, times.until) > CHANGED_AT)
    several = list(dict.fromkeys(status.upper() for status in query.all("status") if status))
    if several:
        unknown = [status for status in several if status not in _STATES]
        several = [status for status in several if status in _STATES]  # a condition each: as many as there are
        if not several and request.at_least("2.38"):
            raise BadRequest(f"Invalid status value: {', '.join(unknown)}")
        either = None
        evicted = list(request.services.hosts.evicted())
        elsewhere = I.host.is_null() | I.host.not_in(evicted) | I.vm_state.not_in(AT_ITS_HOST)
        reachable = I.unreachable_cell.is_null()
        unsettled = (I.vm_state == VmState.ERROR) & (I.task_state == TaskState.MIGRATING)  # shown as ERROR
        for status in several:
            if status == "UNKNOWN":
                one = ~reachable | ~elsewhere if evicted else ~reachable
                either = one if either is None else either | one
            if of_task := [task for task, shown in STATUS_OF_TASK.items() if shown == status]:
                one = I.task_state.in_(of_task) & ~unsettled & reachable
                either = one if either is None else either | one
            vm_state, tasks = _STATES.get(status, (None, None))
            if vm_state is None:
                continue
            if vm_state == VmState.DELETED:
                if not request.context.is_admin:
                    raise Forbidden("Only administrators may list deleted instances")
                deleted = None if deleted is False else deleted
            one = (
                (I.vm_state == vm_state)
                & reachable
                & (I.task_state.is_null() | I.task_state.not_in(list(STATUS_OF_TASK)) | unsettled)
            )
            if evicted:  # those are shown as UNKNOWN
                one = one & elsewhere
            if tasks:
                one = one & I.task_state.in_(tasks)
            either = one if either is None else either | one
        if either is None:
            return False
        conditions.append(either)
    if deleted:
        conditions.append(I.deleted_at.is_null(False) | (I.vm_state == VmState.SOFT_DELETED))
    elif deleted is not None:
        conditions += [I.deleted_at.is_null()] if "SOFT_DELETED" in several else [LIVING]
    return True


def _flavor_and_image(given: dict[str, str], conditions: list[Any]) -> None:
    flavor = given.get("flavor") or given.get("instance_type_id")
    if flavor:
        conditions.append(SORT_COLUMNS["instance_type_id"] == flavor)
    image = given.get("image") or given.get("image_ref")
    if image:
        conditions.append(SORT_COLUMNS["image_ref"] == image.rsplit("/", 1)[-1])


def _tags(given: dict[str, str], name: str) -> frozenset[str]:
    return frozenset(tag for tag in given.get(name, "").split(",") if tag)


def _metadata(text: str) -> dict[str, str]:
    try:
        return msgspec.json.decode(text, type=Annotated[dict[str, str], msgspec.Meta(max_length=_METADATA_MOST)])
    except msgspec.DecodeError:
        raise BadRequest(
            f"Invalid filter metadata: {text} is not a JSON object of at most {_METADATA_MOST} strings."
        ) from None


def _boolean(name: str, text: str) -> bool:
    if text not in v.BOOLEAN["enum"] and text.lower() not in ("true", "false", "yes", "no", "on", "off", "t", "f"):
        raise BadRequest(f"Invalid filter {name}: {text} is not a boolean.")
    return v.truth(text) or text.lower() == "t"


def _number(name: str, text: str) -> int:
    number = signed(text)
    if number is None:
        raise BadRequest(f"Invalid filter {name}: {text} is not a number.")
    return number


def _time(name: str, text: str, read: Callable[[str], float] = times.parse) -> float:
    try:
        return read(text)
    except ValueError:
        raise BadRequest(f"Invalid filter {name}: {text} is not an ISO 8601 time.") from None
