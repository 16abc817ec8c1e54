"""Enables and disables storage pools, which are named HOST@BACKEND. A disabled pool accepts no new volumes."""

from __future__ import annotations

from nova0.controller.caller import Caller, service_call, transactional
from nova0.controller.volume.type_tables import VolumeServiceRow


@service_call("volume PUT /os-services/enable", needs="admin", resource="pool")
@transactional
def enable(caller: Caller, names: list[str]) -> None:
    VolumeServiceRow.delete().where(VolumeServiceRow.name.in_(names)).execute()


@service_call("volume PUT /os-services/disable", needs="admin", resource="pool")
@transactional
def disable(caller: Caller, names: list[str], reason: str | None = None) -> None:
    for name in names:
        VolumeServiceRow.put(name=name, disabled_reason=reason)
