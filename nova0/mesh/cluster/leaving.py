"""How a machine ends its own membership: a controller puts its key out for good at its own wish."""

from __future__ import annotations

import logging

import gevent

from nova0.mesh.calls.client import CallClient
from nova0.mesh.cluster.eviction import Eviction
from nova0.mesh.errors import Evicted, NotAllowed
from nova0.mesh.membership.this_node import ThisNode
from nova0.mesh.trust.certificate import Certificate
from nova0.mesh.trust.identity import Identity
from nova0.mesh.trust.tombstones import LEFT, Tombstones, left_by_itself, sign_eviction

LOG = logging.getLogger(__name__)
LAST_WORD_S = 0.3  # the answer is on its way before the caller's connections are cut
HEARD_WITHIN_S = 5.0


def leave(this: ThisNode, call_client: CallClient) -> None:
    """Returns once this machine is out. Raises Unreachable where no controller did it."""
    try:
        call_client.ask_a_controller("leave")
    except Evicted:
        return
    with gevent.Timeout(HEARD_WITHIN_S, False):
        while not this.out:
            gevent.sleep(0.02)


def let_go(this: ThisNode, eviction: Eviction, theirs: Certificate) -> None:
    """On a controller, for the machine that asks. Raises NotAllowed, JoinRefused."""
    if theirs.host == this.host:
        raise NotAllowed(f"{theirs.host} holds a controller's certificate: evict it with `nova0 evict`")
    tombstone = sign_eviction(
        *(this.identity.signer(), theirs.cluster, theirs.key, theirs.host, LEFT, theirs.host), node_id=theirs.node_id
    )
    LOG.warning("%s: %s is leaving the cluster", this.node, theirs.host)
    gevent.spawn_later(LAST_WORD_S, eviction.evict, [tombstone])


def has_left(identity: Identity) -> bool:
    """True where this machine ended its membership itself: what it heard says so."""
    tombstone = Tombstones(identity).of(identity.chain)
    return tombstone is not None and left_by_itself(tombstone)
