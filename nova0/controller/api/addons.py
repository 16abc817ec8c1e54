"""Lists, enables and disables the add-ons."""

from __future__ import annotations

from typing import Any

from nova0.controller.api.request import Request
from nova0.controller.api.resource import route
from nova0.controller.ceph import service as ceph
from nova0.controller.formats import validation as v
from nova0.controller.heat import service
from nova0.objects.ceph import MAX_MEMBERS, MAX_SIZE_GB, MIN_SIZE_GB

_SIZE = {"type": "integer", "minimum": MIN_SIZE_GB, "maximum": MAX_SIZE_GB}
_DISK = {"type": "string", "maxLength": 255, "pattern": f"(/{v.PRINTABLE})?"}
_FLAG = {"enum": ["true", "false"]}
_WARNINGS = {"warnings": [str]}


@route("GET", "/addons", needs="admin", returns={"addons": [{"name": str, "status": str, "error": str}]})
def index(request: Request) -> dict[str, Any]:
    """List the add-ons. A status is disabled, starting, running, stopping or failed."""
    storage = ceph.summary(request)
    summary = {"status": storage.status, "error": storage.error, "stacks": 0, "name": "ceph", "version": ""}
    return {"addons": [service.get(request)._asdict(), summary]}


@route("PUT", "/addons/heat", needs="admin", success=202)
def enable(request: Request) -> None:
    """Start Heat, which `nova0 addon install heat` must have installed on the controller."""
    service.enable(request)


@route(
    "DELETE",
    "/addons/heat",
    needs="admin",
    query={"abandon_stacks": _FLAG},
    query_strict="2.1",
    returns={"abandoned_stacks": int},
)
def disable(request: Request) -> dict[str, Any]:
    """Stop Heat, and delete its data and accounts. The resources of abandoned stacks remain."""
    return {"abandoned_stacks": service.disable(request, abandon_stacks=request.query.get("abandon_stacks") == "true")}


@route("GET", "/addons/ceph", needs="admin", returns={"ceph": {"status": str, "data": str, "disks": [{"host": str}]}})
def show_ceph(request: Request) -> dict[str, Any]:
    """Show the disks of the replicated storage. `data` is safe, degraded, down, checking or unknown."""
    found = ceph.get(request)
    return {"ceph": found._asdict() | {"disks": [one._asdict() for one in found.disks]}}


@route(
    "PUT",
    "/addons/ceph",
    needs="admin",
    success=202,
    body=v.wrapped("ceph", {"size_gb": _SIZE, "hosts": v.mapping(_DISK, v.NAME, MAX_MEMBERS)}, []),
    returns=_WARNINGS,
)
def enable_ceph(request: Request) -> dict[str, Any]:
    """Check the hosts and start the setup. `hosts` maps each name to a device, a directory or "" for the default."""
    wanted = request.body["ceph"]
    return {"warnings": ceph.enable(request, int(wanted.get("size_gb", 0)), wanted.get("hosts", {}))}


@route(
    "DELETE",
    "/addons/ceph",
    needs="admin",
    success=202,
    query={"force": _FLAG},
    query_strict="2.1",
    returns={"skipped_hosts": [str]},
)
def disable_ceph(request: Request) -> dict[str, Any]:
    """Start to erase the disks of the replicated storage, which must have no volumes."""
    return {"skipped_hosts": ceph.disable(request, force=request.query.get("force") == "true")}


@route(
    "PUT",
    "/addons/ceph/hosts/<host>",
    needs="admin",
    success=202,
    body=v.wrapped("host", {"disk": _DISK, "size_gb": _SIZE, "replace": {"type": "boolean"}}, []),
    returns=_WARNINGS,
)
def add_ceph_host(request: Request, host: str) -> dict[str, Any]:
    """Start to add a disk on a host, or to replace its disk with an empty one."""
    wanted = request.body["host"]
    size_gb, replaces = int(wanted.get("size_gb", 0)), wanted.get("replace", False)
    return {"warnings": ceph.add(request, host, wanted.get("disk"), size_gb, replaces=replaces)}


@route("DELETE", "/addons/ceph/hosts/<host>", needs="admin", success=202)
def remove_ceph_host(request: Request, host: str) -> None:
    """Start to move a host's data to the other hosts, and to erase its disk."""
    ceph.remove(request, host)


@route("POST", "/addons/ceph/restart", needs="admin", success=202, body=v.wrapped("restart", {"size_gb": _SIZE}, []))
def restart_ceph(request: Request) -> None:
    """Start to restart Ceph on one host after another. With `size_gb`, only the smaller files grow and restart."""
    ceph.restart(request, int(request.body["restart"].get("size_gb", 0)))
