"""Enables, disables, forces down and removes the compute service of a host."""

from __future__ import annotations

from nova0.controller.caller import Caller, service_call, transactional
from nova0.controller.hosts import compute_services, zones
from nova0.controller.hosts.compute_services import Service


@service_call("compute GET /os-services", needs="admin", resource="host")
def list_all(caller: Caller) -> list[Service]:
    return caller.store.read(lambda: compute_services.listed(caller.services.hosts))


@service_call("compute PUT /os-services/{id}", needs="admin", resource="host")
@transactional
def update(
    caller: Caller,
    service: str | tuple[str, str],
    *,
    disabled: bool | None = None,
    reason: str | None = None,
    forced_down: bool | None = None,
) -> Service:
    """Change the service that is named by its ID, or by its host and binary."""
    if isinstance(service, str):
        row = compute_services.host_of_service(service)
    else:
        row = compute_services.host_of_binary(*service)
    compute_services.set_status(row, disabled=disabled, reason=reason, forced_down=forced_down)
    return compute_services.compute_service(row, caller.services.hosts, zones.zone_of(row.host))


@service_call("compute DELETE /os-services/{id}", needs="admin", resource="host")
@transactional
def delete(caller: Caller, service_id: str) -> None:
    compute_services.remove(compute_services.host_of_service(service_id), caller.services.hosts)
