"""Manages flavors, their extra specs and their access lists."""

from __future__ import annotations

from nova0.controller.caller import Caller, service_call, transactional
from nova0.controller.compute import custom_flavors, extra_specs, flavors
from nova0.controller.db.compute_tables import FlavorRow
from nova0.controller.db.identity_tables import ProjectRow
from nova0.controller.errors import BadRequest


@service_call("compute GET /flavors/{id}", needs="any", resource="flavor")
def get(caller: Caller, flavor_id: str) -> FlavorRow:
    return caller.store.read(lambda: flavors.get(flavor_id, caller.context))


@service_call("compute POST /flavors", needs="admin", resource="flavor")
@transactional
def create(
    caller: Caller,
    *,
    name: str,
    vcpus: int,
    memory_mb: int,
    root_gb: int,
    flavor_id: str | None = None,
    ephemeral_gb: int = 0,
    swap_mb: int = 0,
    rxtx_factor: float = 1.0,
    is_public: bool = True,
    description: str | None = None,
) -> FlavorRow:
    sizes = dict(vcpus=vcpus, memory_mb=memory_mb, root_gb=root_gb, ephemeral_gb=ephemeral_gb, swap_mb=swap_mb)
    labels = dict(flavor_id=flavor_id, name=name, description=description)
    return flavors.create({**sizes, **labels, "rxtx_factor": rxtx_factor, "is_public": is_public})


@service_call("compute POST /custom-flavors", needs="member", resource="flavor")
@transactional
def of_size(caller: Caller, *, vcpus: int, memory_mb: int, root_gb: int) -> FlavorRow:
    """Return a flavor of this size for the caller's project, and create a private one if none exists."""
    caller.project_id  # noqa: B018 - It raises if the caller has no project.
    return custom_flavors.find_or_create(caller.context, vcpus=vcpus, memory_mb=memory_mb, root_gb=root_gb)


@service_call("compute PUT /flavors/{id}", needs="admin", resource="flavor")
@transactional
def describe(caller: Caller, flavor_id: str, description: str | None) -> FlavorRow:
    row = flavors.get(flavor_id, caller.context)
    flavors.set_description(row, description)
    return row


@service_call("compute DELETE /flavors/{id}", needs="admin", resource="flavor")
@transactional
def delete(caller: Caller, flavor_id: str) -> None:
    flavors.delete(flavors.get(flavor_id, caller.context))


@service_call("compute POST /flavors/{id}/os-extra_specs", needs="admin", resource="flavor")
@transactional
def set_extra_specs(caller: Caller, flavor_id: str, specs: dict[str, str], *, validate: bool = True) -> None:
    if validate:
        extra_specs.check(specs)
    flavors.set_extra_specs(flavors.get(flavor_id, caller.context), specs)


@service_call("compute DELETE /flavors/{id}/os-extra_specs/{id}", needs="admin", resource="flavor")
@transactional
def delete_extra_spec(caller: Caller, flavor_id: str, key: str) -> None:
    flavors.delete_extra_spec(flavors.get(flavor_id, caller.context), key)


@service_call("compute POST /flavors/{id}/action addTenantAccess", needs="admin", resource="flavor")
@transactional
def grant(caller: Caller, flavor_id: str, project_id: str, *, private_only: bool = True) -> FlavorRow:
    row = flavors.get(flavor_id, caller.context)
    _check_project(project_id)
    flavors.grant(row, project_id, strict=private_only)
    return row


@service_call("compute POST /flavors/{id}/action removeTenantAccess", needs="admin", resource="flavor")
@transactional
def revoke(caller: Caller, flavor_id: str, project_id: str) -> FlavorRow:
    row = flavors.get(flavor_id, caller.context)
    _check_project(project_id)
    flavors.revoke(row, project_id)
    return row


def _check_project(project_id: str) -> None:
    if ProjectRow.get_or_none(ProjectRow.id == project_id) is None:
        raise BadRequest(f"Project ID {project_id} is not a valid project.")
