"""Stores each enrolled node in a file that only the agent's user can read."""

from __future__ import annotations

from pathlib import Path

import msgspec

from nova0.host.virt.baremetal.machine import Facts
from nova0.objects.errors import DriverError
from nova0.objects.fields import Count, Generation, Line, Uuid
from nova0.objects.nodes import Enrolment, NodeState
from nova0.system import atomic_file
from nova0.system.threads import offload


class Node(msgspec.Struct, kw_only=True):
    enrolment: Enrolment  # Its `mac` is always set.
    facts: Facts
    state: NodeState = NodeState.AVAILABLE
    server: Uuid | None = None
    generation: Generation = 0
    powered_on: bool = False  # It is the last known state.
    disks: Count = 0  # The last deploy found this many.
    wipe_error: Line = ""

    @property
    def name(self) -> str:
        return self.enrolment.name

    @property
    def mac(self) -> str:
        return self.enrolment.mac or ""


class Records:
    """All methods raise DriverError."""

    def __init__(self, host: str, directory: Path) -> None:
        self._host, self._directory = host, directory

    def load(self) -> list[Node]:
        nodes = []
        for path in sorted(self._directory.glob("*.json")):
            try:
                nodes.append(msgspec.json.decode(path.read_bytes(), type=Node))
            except (OSError, msgspec.DecodeError) as error:
                raise DriverError(f"{self._host}: cannot read {path} ({error}): restore or delete the file") from None
        return nodes

    def save(self, node: Node) -> None:
        try:
            self._directory.mkdir(mode=0o700, parents=True, exist_ok=True)
            offload(atomic_file.write, self._directory / f"{node.name}.json", msgspec.json.encode(node), 0o600)
        except OSError as error:
            raise DriverError(f"{self._host}: cannot save node {node.name}: {error}") from None

    def delete(self, node: Node) -> None:
        try:
            (self._directory / f"{node.name}.json").unlink(missing_ok=True)
            offload(atomic_file.sync_folder, self._directory)
        except OSError as error:
            raise DriverError(f"{self._host}: cannot remove node {node.name}: {error}") from None
