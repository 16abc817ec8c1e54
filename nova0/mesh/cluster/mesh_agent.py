"""What every node answers by itself on the topic `mesh`: who is there, what can be asked, ping, what it counted."""

from __future__ import annotations

import time
from typing import Any

import msgspec

from nova0.deprecation import warn
from nova0.mesh.calls import dispatcher as dispatch
from nova0.mesh.cluster import leaving
from nova0.mesh.cluster.eviction import Eviction
from nova0.mesh.cluster.machine_key_rotation import MachineKeyRotation
from nova0.mesh.cluster.member_view import MemberView
from nova0.mesh.cluster.signer_rotation import SignerRotation
from nova0.mesh.errors import BadArguments, NotAllowed
from nova0.mesh.members import Member
from nova0.mesh.membership.peer import Peer
from nova0.mesh.mesh_api import LinkReport, MeshAPI, TaskReport, Totals
from nova0.mesh.metrics.telemetry import Telemetry
from nova0.mesh.trust import operators
from nova0.mesh.trust.certificate import Certificate, Chain, Trust
from nova0.mesh.trust.operators import Operators
from nova0.mesh.trust.stores import StoreClaim, Stores
from nova0.mesh.wire import MemberReport, NodeInfo, Signed
from nova0.metrics import Family


class MeshAgent(MeshAPI):
    def __init__(
        self,
        telemetry: Telemetry,
        operators: Operators,
        stores: Stores,
        eviction: Eviction,
        key_rotation: MachineKeyRotation,
        signer_rotation: SignerRotation,
        view: MemberView,
    ) -> None:
        self._view = view
        self._telemetry, self._operators, self._stores = telemetry, operators, stores
        self._eviction, self._key_rotation, self._signer_rotation = eviction, key_rotation, signer_rotation
        self._this, self._roster = telemetry.this, telemetry.roster

    def ping(self) -> float:
        return time.time()

    def describe(self) -> list[dict[str, Any]]:
        return self._telemetry.dispatcher.describe()

    def tasks(self) -> list[TaskReport]:
        return [task.report() for task in self._telemetry.dispatcher.tasks.values()]

    def cards(self) -> list[MemberReport]:
        return [self._this.report(), *self._roster.member_reports()]

    def members(self) -> list[Member]:
        warn("The call mesh.members", "mesh.cards")
        return self._view.members()

    def challenge(self) -> bytes:
        return self._operators.challenge(dispatch.current_call().caller.node)

    def operator(self, key: bytes) -> Signed:
        return operators.certificate_of(self._this.identity, key)

    def totals(self) -> Totals:
        return self._telemetry.totals()

    def metrics(self) -> list[Family]:
        return self._telemetry.families()

    def links(self) -> list[LinkReport]:
        return [
            LinkReport(p.node, p.link.up, p.watched, len(p.link.pending), "" if p.link.up else p.link.trouble)
            for p in self._roster.peers.values()
            if p.link is not None and p.link.wanted
        ]

    def adopt(self, claim: StoreClaim) -> int:
        caller = dispatch.current_call().caller.node
        self._stores.check_claim(msgspec.structs.replace(claim, node=caller))
        return self._stores.epoch

    def recertify(self, key: bytes) -> Chain:
        return self._key_rotation.certify(self._certificate(), key)

    def moved(self, chain: Chain, card: NodeInfo) -> None:
        self._key_rotation.moved(self._caller(), chain, card)

    def retire(self, old: Signed) -> None:
        self._key_rotation.retire(self._certificate(), old)

    def leave(self) -> None:
        leaving.let_go(self._this, self._eviction, self._certificate())

    def reissued(self, chain: Chain) -> None:
        self._signer_rotation.reissued(chain)

    def trust(self, known: Trust) -> Trust:
        self._signer_rotation.take(known)
        return self._this.identity.trust

    def _caller(self) -> Peer:
        peer = self._roster.peers.get(dispatch.current_call().caller.node)
        if peer is None:
            raise BadArguments("a node cannot call this method on itself")
        return peer

    def _certificate(self) -> Certificate:
        certificate = self._caller().certificate
        if certificate is None or certificate.process:
            raise NotAllowed("only a machine's own node may call this method")
        return certificate
