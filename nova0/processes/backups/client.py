"""Calls the capture and recovery agents through the local socket."""

from __future__ import annotations

import time
import uuid
from collections.abc import Callable, Iterator
from contextlib import ExitStack, contextmanager, suppress
from pathlib import Path
from typing import Any

import msgspec

from nova0.mesh import local_client
from nova0.mesh.errors import MeshError, UnknownMethod, Unreachable
from nova0.mesh.trust.identity import joined_as
from nova0.objects.backup import CapturedDisk, CaptureStatus, Chunk, Extent, Item
from nova0.objects.errors import CaptureInterrupted
from nova0.system.failure import Failure

CALL_TIMEOUT_S = 1800.0
KEEP_ALIVE_S = 30.0


class Outdated(Failure):
    """The controller or a host runs a release that lacks the call."""


class Client:
    """Adds typed arguments and results to a LocalClient, and keeps the open captures from expiring."""

    def __init__(self, node: Any, state_path: Path | None = None) -> None:
        self._node, self._renewed_at, self._state_path = node, time.monotonic(), state_path
        self.captures: list[Capture] = []

    @contextmanager
    def nearest(self, host: str) -> Iterator[Client]:
        """Connect to the host's own process if it runs on this machine, so that its disks bypass the controller."""
        client = self
        with ExitStack() as stack:
            if self._state_path and host == joined_as(self._state_path / "mesh"):
                with suppress(Unreachable):
                    client = Client(stack.enter_context(local_client.connect(f"{self._state_path}/run/mesh-host.sock")))
            yield client

    def ask(self, method: str, result: Any = Any, **arguments: Any) -> Any:
        """Call TOPIC.METHOD, and convert its answer to the type `result`. Raise MeshError or Failure."""
        try:
            answer = self._node.ask(method, CALL_TIMEOUT_S, **msgspec.to_builtins(arguments, builtin_types=(bytes,)))
        except UnknownMethod as error:
            raise Outdated(f"{error.message}: upgrade nova0 on that machine, and restart it") from None
        return msgspec.convert(answer, result, builtin_types=(bytes,))

    def keep_alive(self) -> None:
        if time.monotonic() - self._renewed_at > KEEP_ALIVE_S:
            for capture in self.captures:
                capture.ask("status")
            self._renewed_at = time.monotonic()


class Capture:
    """A point-in-time copy on a host. Leaving the context deletes it."""

    def __init__(self, client: Client, host: str) -> None:
        self._client, self._host, self._id = client, host, str(uuid.uuid4())
        self.read_bytes = 0

    def __enter__(self) -> Capture:
        self._client.captures.append(self)
        return self

    def __exit__(self, *_: object) -> None:
        self._client.captures.remove(self)
        with suppress(MeshError, Failure):  # An unreachable host deletes the copy when it expires.
            self.ask("end")

    def ask(self, method: str, result: Any = Any, **arguments: Any) -> Any:
        return self._client.ask(f"capture.{method}", result, host=self._host, capture_id=self._id, **arguments)

    def wait(self, show: Callable[[str], None]) -> dict[str, CapturedDisk]:
        """Return the disks when the host has finished the copy."""
        while True:
            status: CaptureStatus = self.ask("status", CaptureStatus)
            if status.disks is not None:
                return status.disks
            show(f"{status.copied / 1e6:.0f} MB copied on {self._host}")
            self._client.keep_alive()

    def extents(self, device: str, disk: CapturedDisk, show: Callable[[str], None]) -> Iterator[Extent]:
        """Yield a disk's data in ascending order. Raise Failure if the host sends anything else."""
        with self._client.nearest(self._host) as source:
            try:
                yield from self._extents(source, device, disk, show)
            except Unreachable as error:
                if source is self._client:
                    raise
                raise CaptureInterrupted(f"{self._host} has stopped during the copy") from error

    def _extents(
        self, source: Client, device: str, disk: CapturedDisk, show: Callable[[str], None]
    ) -> Iterator[Extent]:
        offset, place = 0, {"host": self._host, "capture_id": self._id, "device": device}
        while offset < disk.size:
            show(f"{device} {100 * offset // disk.size} %")
            self._client.keep_alive()
            chunk: Chunk = source.ask("capture.read", Chunk, offset=offset, **place)
            bounds = [offset, *(at for one in chunk.extents for at in (one.offset, one.offset + one.length)), chunk.end]
            is_complete = all(len(one.data) in (0, one.length) for one in chunk.extents)
            if bounds != sorted(bounds) or not offset < chunk.end <= disk.size or not is_complete:
                raise Failure(f"{self._host} has sent invalid data for {device}")
            self.read_bytes += sum(len(one.data) for one in chunk.extents)
            yield from chunk.extents
            offset = chunk.end


def find(items: list[Item], kind: str, name: str) -> Item | None:
    """Return the item with this ID or name, or None. Raise Failure if the name is ambiguous."""
    of_kind = [one for one in items if one.kind == kind]
    found = [one for one in of_kind if one.id == name] or [one for one in of_kind if one.name == name]
    if len(found) > 1:
        raise Failure(f"several {kind}s are named {name}: use one of the IDs {', '.join(one.id for one in found)}")
    return found[0] if found else None


def title(item: Item) -> str:
    """Return the words by which messages refer to an item."""
    return f"{item.kind} {item.name or item.id}"
