"""What this machine's administrator has its node do for the whole cluster: given at the local socket, by
root or the node's own user only.
"""

from __future__ import annotations

import logging
from typing import Any

from nova0.mesh.calls.client import CallClient
from nova0.mesh.errors import BadArguments
from nova0.mesh.membership.roster import Roster
from nova0.mesh.membership.this_node import ThisNode
from nova0.mesh.trust.stores import StoreClaim, Stores

LOG = logging.getLogger(__name__)


class StoreAdoption:
    def __init__(self, this: ThisNode, roster: Roster, call_client: CallClient, stores: Stores) -> None:
        self._this, self._roster, self._call_client, self._stores = this, roster, call_client, stores

    def adopt(self) -> dict[str, Any]:
        """Sign that the store behind this controller is the right one, and have every node that can be
        reached take it; the others hear it at their next handshake. {"store_id", "epoch", "taken": [node],
        "missing": {node: why}}. Raises BadArguments on a node without a store, JoinRefused without a signer."""
        this = self._this
        if not this.settings.store_id:
            raise BadArguments(f"{this.node} has no database to accept: run this on the controller")
        signed = self._stores.adopt(this.settings.store_id)
        answers = self._tell_adoption()
        highest = max((epoch for epoch in answers.values() if isinstance(epoch, int)), default=0)
        if highest > self._stores.epoch_of(signed):  # of an adoption this controller no longer knows of
            signed = self._stores.adopt(this.settings.store_id, at_least=highest)
            answers = self._tell_adoption()
        epoch = self._stores.epoch_of(signed)
        LOG.warning("%s: accepted database %s (epoch %d)", this.node, this.settings.store_id[:8], epoch)
        return {
            "store_id": this.settings.store_id,
            "epoch": epoch,
            "taken": sorted(name for name, answer in answers.items() if answer == epoch),
            "missing": {name: str(answer) for name, answer in sorted(answers.items()) if answer != epoch},
        }

    def announce(self) -> None:
        """Send this controller's database and epoch to all nodes, which otherwise learn them at a handshake."""
        self._tell_adoption()

    def _tell_adoption(self) -> dict[str, int | str]:
        this, s = self._this, self._this.settings
        claim = StoreClaim(this.node, this.boot, s.store_id, s.commit_mark(), self._stores.adoption, s.epoch)
        peers = {p.node: p for p in self._roster.peers.values() if p.listed}
        answers = self._call_client.ask_each(list(peers.values()), "adopt", claim=claim)
        for node, answer in answers.items():
            if answer == self._stores.epoch_of(claim.adoption):
                peers[node].doubt = ""
        return {node: getattr(answer, "message", answer) for node, answer in answers.items()}
