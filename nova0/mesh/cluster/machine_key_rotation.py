"""A machine changes its key while it works: its processes share one key and change together.

New key, a certificate for it (serial + 1) over the old session, both on disk, listeners for the new key
beside the old ones, peers told, old listeners closed, the old key evicted. Calls in flight are asked
again under their ids. A crash leaves the old key or the new one, and what is left to do is done later.
"""

from __future__ import annotations

import logging
import os
import time
from pathlib import Path
from typing import Any

import gevent
import msgspec

from nova0.mesh.calls.client import CallClient
from nova0.mesh.calls.server import CallServer
from nova0.mesh.cluster.eviction import Eviction
from nova0.mesh.cluster.presence import Presence
from nova0.mesh.errors import Busy, JoinRefused, MeshError
from nova0.mesh.members import Status
from nova0.mesh.membership.peer import Peer
from nova0.mesh.membership.roster import Roster
from nova0.mesh.membership.this_node import ThisNode
from nova0.mesh.trust import identity, keys
from nova0.mesh.trust.certificate import (
    Certificate,
    Chain,
    Signed,
    issue,
    machine_of,
    renewed_topics,
    role_topics,
    verify,
)
from nova0.mesh.trust.tombstones import sign_eviction
from nova0.mesh.wire import NodeInfo

LOG = logging.getLogger(__name__)
TELL_S = 5.0  # peers may take so long to answer before the old listeners go
SIBLINGS_S = 20.0  # and this machine's other processes to change
AGAIN_S = 2.0
RETIRE_GRACE_S = 3.0  # A process notices a new key on disk within a second.
AHEAD = 1 << 20  # starts; so that of two copies the one that is to have a new key is heard
RETIRING, WANTED = "retiring.cert", "rekey.wanted"


def is_wanted(folder: Path) -> bool:
    """A new key was ordered while this machine was off."""
    return (folder / WANTED).exists()


def become_controller(folder: Path) -> None:
    """Give a stopped machine that has the signer a new key with the controller's role.

    The key must change, because members ask for a certificate only when they meet an unknown key. The next start
    revokes the old key."""
    me = identity.load(folder)
    old, signer = me.certificate, me.signer()
    if "controller" in old.roles:
        return
    roles, pair = ("controller", *old.roles), keys.new_pair(folder / identity.NEXT_KEY)
    signed = issue(
        signer, old.cluster, old.host, roles, pair.public, topics=role_topics(roles, renewed_topics(old)),
        serial=old.serial + 1, node_id=old.node_id, agent_signer=old.agent_signer,
    )  # fmt: skip
    verify(me.chain_for(signed), me.roots, me.signers)  # The signer may have been rotated since it was copied.
    keys.write_public(folder / RETIRING, msgspec.msgpack.encode(me.chain.certificate))
    identity.switch(folder, me.chain_for(signed))


class MachineKeyRotation:
    def __init__(
        self,
        this: ThisNode,
        roster: Roster,
        call_client: CallClient,
        call_server: CallServer,
        eviction: Eviction,
        presence: Presence,
    ) -> None:
        self._this, self._roster, self._call_client, self._call_server = this, roster, call_client, call_server
        self._eviction, self._presence = eviction, presence
        self._folder = Path(this.settings.state_dir)
        self._certificate = str(self._folder / "node.cert")
        self._stamp = -1  # this process read its key a while ago: the first look takes up what is there now
        self._loop: gevent.Greenlet | None = None

    def start(self) -> None:
        """Go on with what a crash, or an order to a node that was not running, left to do."""
        if (self._folder / WANTED).exists() or (self._folder / RETIRING).exists():
            self._loop = gevent.spawn(self._finish)

    def stop(self) -> None:
        if self._loop is not None:
            self._loop.kill(block=False)

    # the order, in one process of the machine

    def order(self) -> dict[str, Any]:
        """Change this machine's key. {"key", "before", "serial", "retired": bool}. Raises Unreachable where
        no controller can certify the new key, Busy while a change is under way."""
        lock = keys.only_one(
            self._folder, "rekey", f"{self._this.host}: a key rotation is in progress; try again later"
        )
        try:
            if (self._folder / RETIRING).exists():
                raise Busy(f"{self._this.host}: the previous key is not revoked yet: check that a controller is up")
            return self._change()
        finally:
            lock.close()

    def _change(self) -> dict[str, Any]:
        this = self._this
        before = this.identity.chain.certificate
        old = this.identity.certificate
        pair = keys.new_pair(self._folder / identity.NEXT_KEY)
        chain = self._certified(pair.public)
        if this.identity.check_own(chain, pair.public).serial <= old.serial:
            raise JoinRefused(f"{this.host}: the issued certificate is no newer than the current one")
        keys.write_public(self._folder / RETIRING, msgspec.msgpack.encode(before))
        identity.switch(self._folder, chain)
        self.follow()
        end = time.monotonic() + SIBLINGS_S
        while self._behind(pair.public) and time.monotonic() < end:
            gevent.sleep(0.05)
        retired = self._put_old_out()
        if not retired:
            self._loop = gevent.spawn(self._finish)
        LOG.warning("%s: key %s was replaced by %s", this.node, keys.key_name(old.key), keys.key_name(pair.public))
        return {
            "key": pair.public.hex(),
            "before": old.key.hex(),
            "serial": this.identity.certificate.serial,
            "retired": retired,
        }

    def _certified(self, key: bytes) -> Chain:
        """A certificate for the new key: of our own signer, or of the first controller that has one."""
        this = self._this
        if this.is_controller and this.identity.can_sign:
            return self.certify(this.identity.certificate, key)
        return self._call_client.ask_a_controller("recertify", key=key)

    # in every process of the machine

    def look(self) -> None:
        """Once a second: has another process of this machine changed what is on disk?"""
        stamp = self._look()
        if stamp != self._stamp:
            self._stamp = stamp
            try:
                self.follow()
            except (OSError, MeshError) as error:
                LOG.warning("%s: cannot reload the identity from disk: %s", self._this.node, error)

    def follow(self) -> bool:
        """Take up key and certificate as they are on disk. True if the key is another."""
        this = self._this
        self._stamp = self._look()  # This comes first, so that a change during the read is not missed.
        fresh = identity.load(self._folder)
        old, before = this.identity.certificate, this.identity.chain.certificate
        this.identity.take(fresh)
        if fresh.certificate.key == old.key:
            if this.identity.chain.certificate != before:  # another signer's: who is linked need not ask for it
                linked = self._linked()
                # who has seen the one before at the door asks there no more, though it has no session at this moment
                met = [p for p in self._roster.peers.values() if p.status is Status.UP and (p.chain or p.link)]
                gevent.spawn(self._announce, [p for p in met if p.node not in linked])
                gevent.spawn(self._announce, list(linked.values())).join(TELL_S)
            return False
        self._roster.own(fresh.certificate)
        listeners = self._presence.listen_anew()
        told = gevent.spawn(self._announce, list(self._linked().values()))  # others hear of it at the door, later
        told.join(TELL_S)
        for peer in list(self._roster.peers.values()):
            if peer.link is not None:
                peer.link.renew()
        self._presence.close_listeners(listeners)
        self._roster.disown(old.key)
        return True

    def _linked(self) -> dict[str, Peer]:
        """Everybody with a session to or from here, by node."""
        here = self._call_server.connected_nodes
        return {p.node: p for p in self._roster.peers.values() if p.node in here or (p.link is not None and p.link.up)}

    def _announce(self, concerned: list[Peer]) -> None:
        self._call_client.ask_each(concerned, "moved", chain=self._this.chain(), card=self._this.info())

    def _behind(self, key: bytes) -> bool:
        """Does a process of this machine still use another key?"""
        this = self._this
        mine = [
            p
            for p in self._roster.peers.values()
            if p.info.host == this.host and not (p.certificate and p.certificate.process)
        ]
        return any(p.info.key != key and p.status in (Status.UP, Status.SUSPECT) for p in mine)

    def behind_its_machine(self) -> bool:
        """Of a user's agent: its machine has another certificate than the one it was certified with."""
        mine = machine_of(self._this.identity.chain)
        return bool(self._this.identity.certificate.process) and any(
            peer.info.host == self._this.host
            and peer.status is Status.UP
            and peer.chain is not None
            and not peer.is_users
            and peer.chain.certificate != self._this.identity.chain.certificate
            and machine_of(peer.chain).serial >= mine.serial
            for peer in self._roster.peers.values()
        )

    def _put_old_out(self) -> bool:
        """Put the old key out. False: no controller could be asked; later, then."""
        path = self._folder / RETIRING
        if not path.exists():
            return True
        try:
            old = msgspec.msgpack.decode(path.read_bytes(), type=Signed)
            this = self._this
            if this.is_controller and this.identity.can_sign:
                self.retire(this.identity.certificate, old)
            else:
                self._call_client.ask_a_controller("retire", old=old)
        except (MeshError, OSError) as error:
            LOG.info("%s: the previous key is not revoked yet: %s", self._this.node, error)
            return False
        path.unlink(missing_ok=True)
        return True

    def _finish(self) -> None:
        wanted = self._folder / WANTED
        while True:
            try:
                if not (self._folder / RETIRING).exists() and wanted.exists():
                    self.order()
                    wanted.unlink(missing_ok=True)
                if self._put_old_out() and not wanted.exists():
                    return
            except (OSError, MeshError) as error:
                LOG.info("%s: key rotation is incomplete: %s; retrying", self._this.node, error)
            gevent.sleep(AGAIN_S)

    def _look(self) -> int:
        try:
            return os.stat(self._certificate).st_mtime_ns
        except OSError:
            return 0

    # what other machines ask

    def certify(self, old: Certificate, key: bytes) -> Chain:
        """On a controller: a certificate of the same machine for another key. Raises JoinRefused."""
        this = self._this
        if len(key) != 32 or self._roster.admits(key) or self._roster.tombstones.is_out(key):
            raise JoinRefused(f"{old.host}: that key is in use, or was evicted: generate a new one")
        signed = issue(
            this.identity.signer(), old.cluster, old.host, old.roles, key, topics=renewed_topics(old),
            serial=old.serial + 1, node_id=old.node_id, agent_signer=old.agent_signer,
        )  # fmt: skip
        LOG.info("%s: issuing %s a certificate for key %s", this.node, old.host, keys.key_name(key))
        return this.identity.chain_for(signed)

    def retire(self, now: Certificate, old: Signed) -> None:
        """On a controller: evicted an earlier key of the machine whose certificate is `now`. Raises JoinRefused."""
        this = self._this
        before = this.identity.earlier(old, now)
        tombstone = sign_eviction(
            this.identity.signer(), now.cluster, before.key, f"{now.host} (its key before)", "changed its key",
            now.host, node_id=before.node_id, serial=before.serial,
        )  # fmt: skip
        # The caller may not know all processes of its machine yet. Revoking their key now would fail calls to them.
        deadline = time.monotonic() + RETIRE_GRACE_S
        while self._is_linked_under(now.host, before.key) and time.monotonic() < deadline:
            gevent.sleep(0.05)
        self._eviction.evict([tombstone])

    def _is_linked_under(self, host: str, key: bytes) -> bool:
        peers = self._roster.peers.of_host(host)
        return any(peer.info.key == key and peer.status is Status.UP and peer.link is not None for peer in peers)

    def moved(self, peer: Peer, chain: Chain, info: NodeInfo) -> None:
        """A peer says over its old session under which key and at which ports it goes on. Raises JoinRefused."""
        this = self._this
        certificate, before = this.identity.verify(chain), peer.certificate
        if before is None or info.node != peer.node or certificate.node_id != before.node_id:
            raise JoinRefused(f"{peer.node}: that certificate is not for this machine")
        if certificate.serial < before.serial:
            raise JoinRefused(f"{peer.node}: certificate serial {certificate.serial} is older than {before.serial}")
        self._roster.prove(chain, info, info.key, peer.info.address)
        if peer.link is not None and certificate.key != before.key:
            peer.link.renew()
