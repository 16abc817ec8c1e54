"""The directory from which a host serves and resolves zones after a reboot, without the controller."""

from __future__ import annotations

import shutil
from pathlib import Path

from msgspec.structs import replace

from nova0.host.features import slots
from nova0.objects.network.dns import DnsPlan, Zone, ZoneVersion


class DnsState:
    def __init__(self, state_dir: Path) -> None:
        self.directory = state_dir / "dns"
        self.zones, self.plan = self.directory / "zones", self.directory / "plan.json"

    def slot(self) -> slots.Slot | None:
        """Return Knot's user ID and runtime directory."""
        return slots.owned_by(self.directory).get("knot")

    def reserve_slot(self) -> slots.Slot:
        return self.slot() or slots.reserve(self.directory, "knot")

    def remove_server(self) -> bool:
        """End Knot, delete the zone files, and return whether there was a server. Raise OSError."""
        if slot := self.slot():
            slot.release()
        shutil.rmtree(self.zones, ignore_errors=True)
        return slot is not None


def without_serials(plan: DnsPlan) -> DnsPlan:
    """Return the part of a plan that is saved, so that a changed record causes no write."""
    zones = tuple(Zone(one.id, one.name, one.project_id, ZoneVersion(0, 0)) for one in plan.zones)
    return replace(plan, zones=zones) if zones else DnsPlan()


def remove_all(state_dir: Path) -> list[str]:
    (state := DnsState(state_dir)).plan.unlink(missing_ok=True)
    return ["DNS server"] if state.remove_server() else []
