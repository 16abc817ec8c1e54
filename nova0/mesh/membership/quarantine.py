"""Keys that two machines use: a clone, a restored disk. Neither is given new work until one of them has another key."""

from __future__ import annotations

import logging
from pathlib import Path

from nova0.mesh.membership.peer import Peer
from nova0.mesh.trust import keys
from nova0.mesh.trust.tombstones import Tombstones
from nova0.mesh.wire import NodeInfo

LOG = logging.getLogger(__name__)
MOST = 256  # keys


class Quarantine(dict[bytes, str]):
    """key -> why it is in quarantine; one file in `folder` for each."""

    def __init__(self, folder: Path, node: str) -> None:
        super().__init__()
        self._folder, self._node = folder, node

    def add(self, key: bytes, why: str) -> bool:
        """False where it is there already, or there are too many."""
        if key in self or len(self) >= MOST:
            return False
        self[key] = why
        LOG.error("%s: a node is in quarantine and receives no new work: %s", self._node, why)
        try:
            keys.write_public(self._folder / key.hex(), why.encode())
        except OSError as error:  # it counts, and is noticed again after a restart
            LOG.warning("%s: cannot save the quarantine to disk: %s", self._node, error)
        return True

    def load(self, tombstones: Tombstones) -> None:
        """Those of earlier starts, but for keys that were evicted since."""
        for path in sorted(self._folder.glob("[0-9a-f]*"))[:MOST]:
            key = bytes.fromhex(path.name)
            if tombstones.is_out(key):
                path.unlink()
            else:
                self[key] = path.read_text()


def twin_text(info: NodeInfo, peer: Peer) -> str:
    """Why this info shows that two machines use one key; "": it does not."""
    if info.boot < peer.boot:
        found = f"the start counter went back from {peer.boot} to {info.boot}"
    elif info.boot == peer.boot and info.birth and peer.info.birth and info.birth != peer.info.birth:
        found = f"two machines reported start counter {info.boot}"
    else:
        return ""
    return (
        f"{info.node}: {found}: a copy of this machine is running (a clone or a restored disk). Stop the copy and "
        "erase its state; or, to keep this one, run `nova0 node rekey`"
    )
