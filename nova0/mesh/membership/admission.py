"""Who is let in: the decisions behind the door (meet, sign in) and at a handshake."""

from __future__ import annotations

import logging

from nova0.mesh import wire
from nova0.mesh.errors import BadArguments, Evicted, JoinRefused
from nova0.mesh.membership.peer import Peer
from nova0.mesh.membership.roster import Roster
from nova0.mesh.membership.this_node import ThisNode
from nova0.mesh.transport.door import AskHello, AskJoin, DoorReply
from nova0.mesh.trust import names
from nova0.mesh.trust.certificate import role_topics
from nova0.mesh.trust.entitlement import check_grant
from nova0.mesh.trust.keys import key_bytes, key_text
from nova0.mesh.trust.tokens import TokenStore
from nova0.system.threads import offload

LOG = logging.getLogger(__name__)
MOST_MEMBERS_AT_DOOR = 50


class Admission:
    def __init__(self, this: ThisNode, roster: Roster, tokens: TokenStore) -> None:
        self._this, self._roster, self._tokens = this, roster, tokens

    def show(self) -> DoorReply:
        """Nothing secret: what every member can be asked for."""
        return DoorReply(self._this.identity.chain, self._this.info())

    def admit_new(self, user_id: str, address: str, ask: AskHello) -> DoorReply:
        """A certified node this one does not know yet."""
        self._roster.prove(ask.chain, ask.info, key_bytes(user_id), address)
        return self.show()

    def admit_known(self, key: bytes, address: str, info: wire.NodeInfo) -> Peer:
        """A handshake over RPC: its certificate is known (maybe from another process of that machine)."""
        roster = self._roster
        chain = self._this.identity.chain if key == self._this.identity.pair.public else roster.chain_of(key)
        if chain is None:
            raise JoinRefused(f"{info.node}: its certificate is not known here; authenticate on the join port first")
        return roster.prove(chain, info, key, address)

    def sign_in(self, user_id: str, address: str, ask: AskJoin) -> DoorReply:
        """A newcomer with a token; its roles and, where given, its name come from the token."""
        this, roster = self._this, self._roster
        if not this.is_controller:
            raise JoinRefused(f"{this.node} is not a controller: join through a controller")
        if why := names.fault(ask.host):
            raise JoinRefused(why)
        key = key_bytes(user_id)
        if roster.tombstones.is_out(key):
            raise Evicted(
                f"{ask.host}: its key was evicted: join with a new one (move node.key out of its mesh directory)"
            )
        known = {h for h in roster.hosts() if not roster.is_of(h, key)} | {this.identity.certificate.host}
        out = {tombstone.key.hex() for tombstone in roster.tombstones}
        grant = offload(self._tokens.redeem, ask.token_id, ask.secret, ask.host, key, known, out)
        agent_signer = ask.agent_signer if len(ask.agent_signer) == 32 else b""
        try:
            check_grant(grant.roles, grant.topics)
        except BadArguments as error:  # minted by an earlier nova0, or the topic is declared since
            raise JoinRefused(
                f"this token is no longer valid: {error.message}: create a new one with `nova0 token`"
            ) from None
        certificate = this.identity.sign_in(
            ask.host, grant.roles, role_topics(grant.roles, grant.topics), key, agent_signer
        )
        LOG.info("%s: %s joined from %s as %s (key %s)", this.node, ask.host, address, grant.roles, key_text(key)[:8])
        chain = this.identity.chain_for(certificate)
        roster.admit(chain)
        return DoorReply(
            this.identity.chain, this.info(), chain, [this.report(), *roster.member_reports()][:MOST_MEMBERS_AT_DOOR]
        )
