"""The calls between the controller and the hosts that announce names on the LAN."""

from __future__ import annotations

from nova0.mesh.surface import CONTROLLER, HOST, SHORT, Surface, call, cast
from nova0.objects.fields import HostName
from nova0.objects.network.lan_names import LanNames, LanPlan


class LanNamesControllerAPI(Surface):
    topic = "conductor"
    served_by = CONTROLLER

    @call(timeout=SHORT, allow=HOST, repeatable=True)
    def lan_names(self, held: LanNames, lost: LanNames) -> LanPlan:  # type: ignore[empty-body]
        """Record which mDNS names the calling host answers for and which another machine has claimed. Return the names
        that it must announce. A host that was not chosen for this gets none, and its report is ignored."""


class LanNamesHostAPI(Surface):
    topic = "network"
    served_by = HOST

    @cast(allow=CONTROLLER)
    def lan_names_changed(self, hosts: tuple[HostName, ...]) -> None:
        """Notify these hosts, and each host that announces names, to call `conductor.lan_names` again."""
