"""POST /servers: read the body into a `Wanted`, write everything in one transaction, answer at once."""

from __future__ import annotations

from typing import Any

from nova0.config import CONF
from nova0.controller.api.compute.schemas import server as schemas
from nova0.controller.api.compute.views.links import pair
from nova0.controller.api.request import Answer, Request
from nova0.controller.api.resource import route
from nova0.controller.compute import create
from nova0.controller.compute.create import Wanted
from nova0.controller.compute.service import servers as service
from nova0.controller.errors import BadRequest
from nova0.controller.formats import validation as v
from nova0.controller.servers import block_devices

_CREATE_SERVERS_RESPONSE = ({"reservation_id": object}, {"server": object})


@route(
    "POST", "/servers", needs="member", success=202, body=schemas.CREATE, also=(501,), returns=_CREATE_SERVERS_RESPONSE
)
@route(
    "POST",
    "/os-volumes_boot",
    needs="member",
    until="2.102",
    success=202,
    body=schemas.CREATE,
    also=(501,),
    returns=_CREATE_SERVERS_RESPONSE,
)
def create_servers(request: Request) -> Answer:
    """One server, or min_count to max_count equal ones."""
    wanted = wanted_of(request)
    first = service.create(request, wanted)[0]
    if v.truth(request.body["server"].get("return_reservation_id", False)):
        return Answer({"reservation_id": first.reservation_id})
    links = pair(request, "servers", first.uuid)
    server: dict[str, Any] = {
        "id": first.uuid,
        "links": links,
        "OS-DCF:diskConfig": first.spec.disk_config,
        "security_groups": [{"name": name} for name in first.spec.security_groups],
    }
    if CONF.enable_instance_password:
        server["adminPass"] = wanted.admin_password
    return Answer({"server": server}, headers={"Location": links[0]["href"]})


def wanted_of(request: Request) -> Wanted:
    """Convert the validated body of a request for servers."""
    body = request.body["server"]
    at_least = int(body.get("min_count", 1))
    at_most = int(body.get("max_count", at_least))
    zone, forced_host, wanted_host = _place(body)
    if body.get("trusted_image_certificates"):
        raise BadRequest("trusted_image_certificates: nova0 does not validate image certificates.")
    image_id, devices = block_devices.normalised(
        str(body.get("imageRef") or "").rsplit("/", 1)[-1],
        body.get("block_device_mapping") or [],
        body.get("block_device_mapping_v2") or [],
    )
    networks = body.get("networks")
    hints = request.body.get("os:scheduler_hints") or request.body.get("OS-SCH-HNT:scheduler_hints") or {}
    return Wanted(
        name=body["name"].strip(),
        hostname=body.get("hostname"),
        flavor_id=str(body["flavorRef"]).rsplit("/", 1)[-1],
        image_id=image_id,
        devices=devices,
        names_image=bool(body.get("imageRef")),
        multiattach=request.at_least("2.60"),
        at_least=at_least,
        at_most=at_most,
        key_name=body.get("key_name"),
        networks=_networks(request, networks),
        security_groups=tuple(group["name"] for group in body.get("security_groups") or []),
        metadata=body.get("metadata") or {},
        tags=tuple(body.get("tags") or []),
        user_data=create.user_data(body.get("user_data")),
        personality=body.get("personality") or [],
        disk_config=body.get("OS-DCF:diskConfig"),
        admin_password=body.get("adminPass") or create.new_password(),
        description=body.get("description") if request.at_least("2.19") else body["name"].strip(),
        zone=zone,
        forced_host=forced_host,
        wanted_host=wanted_host,
        hints=hints or body.get("os:scheduler_hints") or {},
        config_drive=v.truth(body.get("config_drive") or False),
        access_ip_v4=create.canonical(body.get("accessIPv4")),
        access_ip_v6=create.canonical(body.get("accessIPv6")),
    )


def _place(body: dict[str, Any]) -> tuple[str | None, str | None, str | None]:
    """(zone, forced host, wanted host) from `zone:host:node`, which skips the scheduler's filters, or, from 2.74,
    `host` and `hypervisor_hostname`, which do not."""
    text = body.get("availability_zone")
    host, node = body.get("host"), body.get("hypervisor_hostname")
    if not text or ":" not in text:
        return text, None, host or node
    if host or node:
        raise BadRequest("The destination host cannot be specified in both availability_zone and host.")
    zone, *rest = text.split(":")
    if len(rest) > 2:
        raise BadRequest(f"Invalid availability_zone {text}: the form is zone:host:node.")
    named = [part or None for part in rest] + [None]
    return zone or None, named[0] or named[1] or "", None


def _networks(request: Request, networks: Any) -> Any:
    """Below 2.37 leaving it out means what "auto" says, without making a network."""
    if networks is None or networks == []:
        return None if not request.at_least("2.37") else networks
    return networks
