"""Streams to the consoles of all hosts: so few that images and disks still find theirs."""

from __future__ import annotations

from nova0.mesh.bus import Bus
from nova0.mesh.streams.stream import Stream
from nova0.mesh.surface import HOST
from nova0.objects.errors import TooManyConsoles
from nova0.objects.states import ConsoleKind
from nova0.rpcapi.compute import ComputeAPI
from nova0.system import fair_share

SESSIONS_MOST = 160  # of a node's 256 streams


class ConsoleStreams:
    """Opens console streams, and limits each project to its fair share of them."""

    def __init__(self) -> None:
        self._open: dict[Stream, str] = {}  # project of each
        self._opening: list[str] = []

    def open(self, bus: Bus, host: str, uuid: str, kind: ConsoleKind, project_id: str) -> Stream:
        """Raises what ComputeAPI.open_console does, or the mesh's errors."""
        self._open = {stream: project for stream, project in self._open.items() if not stream.closed}
        projects = [*self._open.values(), *self._opening]
        if not fair_share.admits(SESSIONS_MOST, used=len(projects), own=projects.count(project_id)):
            raise TooManyConsoles(f"{bus.host}: {len(projects)} consoles are open in this cloud: close some of yours")
        self._opening.append(project_id)
        try:
            ticket = bus.stub(ComputeAPI, host).open_console(uuid, kind, project_id)
            stream = bus.open_stream(ticket, of=host, roles=(HOST,))
        finally:
            self._opening.remove(project_id)
        self._open[stream] = project_id
        return stream
