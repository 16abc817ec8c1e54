"""The smaller parts of a server. Where nova0 has nothing of the kind the list is truly empty; what would make one
says that it is not there yet."""

from __future__ import annotations

from typing import Any, NoReturn

from nova0.controller.api.request import Request
from nova0.controller.api.resource import route
from nova0.controller.compute.service import servers as service
from nova0.controller.errors import NotFound, Unimplemented
from nova0.objects import numa
from nova0.objects.metadata import MOST_VCPUS


@route("GET", "/servers/<server_id>/os-server-password", needs="reader", returns={"password": object})
def password(request: Request, server_id: str) -> dict[str, Any]:
    """What its guest left, or changePassword set: encrypted for its key pair."""
    return {"password": service.get(request, server_id).encrypted_password or ""}


@route("DELETE", "/servers/<server_id>/os-server-password", needs="member", success=204)
def clear_password(request: Request, server_id: str) -> None:
    service.clear_password(request, server_id)


@route(
    "GET",
    "/servers/<server_id>/topology",
    needs="reader",
    since="2.78",
    returns={"nodes": object, "pagesize_kb": object},
)
def topology(request: Request, server_id: str) -> dict[str, Any]:
    """The guest's cells. Which of the machine's they are on only its host knows."""
    spec = service.get(request, server_id).shown_spec
    wanted = numa.wanted(spec.flavor, spec.image_properties)
    nodes = []
    for cell in range(wanted.cells):
        vcpus = min(spec.flavor.vcpus, MOST_VCPUS) // wanted.cells
        own = list(range(cell * vcpus, (cell + 1) * vcpus))
        nodes.append({"memory_mb": spec.flavor.memory_mb // wanted.cells, "vcpu_set": own, "siblings": []})
    return {"nodes": nodes, "pagesize_kb": wanted.page_kib or None}


@route("GET", "/servers/<server_id>/shares", needs="reader", since="2.97", returns={"shares": list})
def shares(request: Request, server_id: str) -> dict[str, Any]:
    service.get(request, server_id)
    return {"shares": []}


@route("GET", "/servers/<server_id>/shares/<share_id>", needs="reader", since="2.97")
@route("DELETE", "/servers/<server_id>/shares/<share_id>", needs="member", since="2.97")
def share(request: Request, server_id: str, share_id: str) -> NoReturn:
    service.get(request, server_id)
    raise NotFound(f"Share {share_id} is not attached to server {server_id}.")


@route("POST", "/servers/<server_id>/shares", needs="member", since="2.97", also=(501,))
def attach_share(request: Request, server_id: str) -> NoReturn:
    service.get(request, server_id)
    raise Unimplemented("nova0 does not support attaching shared file systems.")
