"""Whom a node has met, on disk: after a restart of everything that is enough to find them again."""

from __future__ import annotations

import logging
import time
from contextlib import suppress
from pathlib import Path

import msgspec

from nova0.mesh.errors import Evicted, MeshError
from nova0.mesh.members import Status
from nova0.mesh.membership.peer import Peer
from nova0.mesh.membership.roster import Roster
from nova0.mesh.trust import keys
from nova0.mesh.trust.certificate import Chain, machine_of
from nova0.mesh.trust.tombstones import Tombstones
from nova0.mesh.wire import BROKEN, NodeInfo
from nova0.system.threads import offload

LOG = logging.getLogger(__name__)
GONE_S = 7 * 86400  # an evicted node is shown so long after it, when this node starts again
SAVE_AGAIN_S = 10  # until the disk is tried again that refused


def hosts_let_in(folder: Path, tombstones: Tombstones) -> set[str]:
    """The hosts of the nodes met whose machine is not evicted: also one that joined again with a new key."""
    found = set()
    for path in folder.glob("*~*"):
        try:
            chain, info = _read(path)
        except (*BROKEN, OSError) as error:
            LOG.warning("skipping %s: %s", path, error)
            continue
        if tombstones.of(chain) is None:
            found.add(info.host)
    return found


def controllers(folder: Path, tombstones: Tombstones) -> list[NodeInfo]:
    """Return the controller nodes that this machine has met, except evicted ones."""
    found = []
    for path in sorted(folder.glob("*~controller")):
        with suppress(*BROKEN, OSError):
            chain, info = _read(path)
            found += [info] if "controller" in machine_of(chain).roles and tombstones.of(chain) is None else []
    return found


def _read(path: Path) -> tuple[Chain, NodeInfo]:
    return msgspec.msgpack.decode(path.read_bytes(), type=tuple[Chain, NodeInfo])


class PeerFiles:
    """One file in `folder` for each peer of the roster that has proved itself: its certificates and node information.
    At most `most` are read."""

    def __init__(self, roster: Roster, node: str, folder: Path, most: int) -> None:
        self._roster, self._node, self._folder, self._most = roster, node, folder, most
        self._unsaved: set[str] = set()
        self._save_from = 0.0  # monotonic; later after the disk refused
        roster.on_new.append(lambda peer: self._unsaved.add(peer.node))

    def load(self) -> None:
        for path in sorted(self._folder.glob("*~*"))[: self._most]:
            try:
                chain, info = _read(path)
                if info.node != self._node:
                    self._recall(path, chain, info)
            except (*BROKEN, MeshError, OSError) as error:
                LOG.warning("%s: skipping %s: %s", self._node, path, error)
        self._unsaved.clear()

    def _recall(self, path: Path, chain: Chain, info: NodeInfo) -> None:
        try:
            self._roster.prove(chain, info, info.key).boot = info.boot
        except Evicted as error:
            tombstone = self._roster.tombstones.of(chain)
            if tombstone is not None and time.time() - tombstone.at > GONE_S:
                path.unlink()
                return
            peer = Peer(info)
            peer.chain, peer.listed, peer.roles = chain, True, info.roles
            peer.status, peer.detail = Status.LEFT, error.message
            self._roster.show_gone(peer)

    def save(self) -> None:
        """Write what changed. Blocks on the disk: run on a real thread. What raises OSError is kept for later."""
        for node in list(self._unsaved):
            self._unsaved.discard(node)
            peer = self._roster.peers.get(node) or self._roster.gone.get(node)
            if peer is not None and peer.chain is not None:
                path = self._folder / node.replace("/", "~")
                try:
                    keys.write_public(path, msgspec.msgpack.encode((peer.chain, peer.info)))
                except OSError:
                    self._unsaved.add(node)
                    raise

    def save_if_due(self) -> None:
        """Once a second. A disk that refuses is tried again after a while: what is here is of use after a restart
        only, and this node goes on without."""
        if not self._unsaved or time.monotonic() < self._save_from:
            return
        try:
            offload(self.save)
        except OSError as error:
            self._save_from = time.monotonic() + SAVE_AGAIN_S
            LOG.warning("%s: cannot save the list of peers: %s", self._node, error)
