"""The calls between the DNS service and the hosts."""

from __future__ import annotations

from typing import Annotated

from msgspec import Meta

from nova0.mesh.surface import CONTROLLER, HOST, NORMAL, Surface, call, cast
from nova0.objects.fields import Uuid
from nova0.objects.network.dns import MAX_ZONES, DnsPlan, ZoneFile, ZoneReport


class DnsControllerAPI(Surface):
    topic = "conductor"
    served_by = CONTROLLER

    @call(timeout=NORMAL, allow=HOST, repeatable=True)
    def dns_plan(self) -> DnsPlan:  # type: ignore[empty-body]
        """List the DNS zones and their name servers."""

    @call(timeout=NORMAL, allow=HOST, repeatable=True)
    def dns_zone_file(self, zone_id: Uuid) -> ZoneFile | None:
        """Return the records of a zone, or None if it was deleted or the calling host is not a name server."""

    @call(timeout=NORMAL, allow=HOST, repeatable=True)
    def report_dns_zones(self, reports: Annotated[dict[Uuid, ZoneReport], Meta(max_length=MAX_ZONES)]) -> None:
        """Record the serials with which the calling host answers. It is ignored unless it is a name server."""


class DnsHostAPI(Surface):
    topic = "network"
    served_by = HOST

    @cast(allow=CONTROLLER)
    def dns_changed(self, all_hosts: bool) -> None:
        """Notify the name servers, or all hosts, to call `conductor.dns_plan` again."""
