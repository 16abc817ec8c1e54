"""Tracks which controller leads the cluster, so that a replaced controller can no longer give orders.

Each change of leader raises the epoch. A cluster that has always had the same single controller stays at epoch 0.
"""

from __future__ import annotations

import logging
from collections.abc import Callable
from pathlib import Path

import msgspec

from nova0.mesh.trust import keys

LOG = logging.getLogger(__name__)
LEADER_SCOPE = (
    "leader"  # All leaders share this name in the call journal. No node can have it, because it has no slash.
)
_FOLLOWS = -1


class Term(msgspec.Struct, frozen=True):
    """An epoch, and the host of the controller that leads in it."""

    epoch: int = 0
    host: str = ""


def load(mesh_dir: Path, process: str) -> Term:
    """Return the latest term that a process has seen."""
    try:
        return msgspec.json.decode((mesh_dir / f"epoch.{process}").read_bytes(), type=Term)
    except FileNotFoundError:
        return Term()
    except msgspec.DecodeError as error:
        LOG.error("ignoring the damaged file %s: %s", mesh_dir / f"epoch.{process}", error)
        return Term()


def save(mesh_dir: Path, process: str, term: Term) -> None:
    keys.write_public(mesh_dir / f"epoch.{process}", msgspec.json.encode(term))


class Epochs:
    """The claims of controllers as one process has seen them. `on_leader` callbacks get a new leader's node name."""

    def __init__(self, mesh_dir: Path, process: str) -> None:
        self._mesh_dir, self._process = mesh_dir, process
        self.term = load(mesh_dir, process)
        self.on_leader: list[Callable[[str], None]] = []
        self._claims: dict[str, tuple[int, int]] = {}  # The start number and the epoch of each controller.

    def note(self, node: str, boot: int, epoch: int | None, *, is_forced: bool = False) -> bool:
        """Record a controller's claim, where None means that it follows. Return False if the claim is outdated.

        `is_forced` accepts a lower epoch, for a database that an administrator has accepted."""
        before, claim = self._claims.get(node), (boot, _FOLLOWS if epoch is None else epoch)
        if before and claim < before:  # The announcement of a takeover has overtaken an earlier handshake.
            return False
        self._claims[node] = claim
        if epoch is None:
            return True
        if epoch < self.term.epoch and not is_forced:
            return False
        is_new = epoch != self.term.epoch
        if is_new:
            self.term = Term(epoch, node.partition("/")[0])
            try:
                save(self._mesh_dir, self._process, self.term)
            except OSError as error:
                LOG.warning("cannot save the leader's epoch: %s", error)
        if is_new or before == (boot, _FOLLOWS):
            for callback in self.on_leader:
                callback(node)
        return True

    def forget(self, node: str) -> None:
        """Drop the claim of an evicted node. Another machine may take its name, and counts its starts from one."""
        self._claims.pop(node, None)

    def refusal(self, node: str) -> str:
        """Return why a node is no longer the leader, or "" if it is, or has never claimed to be."""
        epoch = self._claims.get(node, (0, _FOLLOWS))[1]
        if epoch == _FOLLOWS or epoch >= self.term.epoch:
            return ""
        return f"{node} led in epoch {epoch}, but {self.term.host} has taken over in epoch {self.term.epoch}"

    def scope(self, node: str, request_id: str) -> str:
        """Return the name under which a request is journaled. A leader can retry its predecessor's named requests."""
        is_shared = node in self._claims and self._claims[node][1] > 0 and not request_id.startswith("~")
        return LEADER_SCOPE if is_shared else node
