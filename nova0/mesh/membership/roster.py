"""Who is known: cards, proofs and status of every other node. The one place a status changes.

A *proven* peer has shown a certificate for its key; a hint (mDNS, a list of members) is only dialled.
"""

from __future__ import annotations

import logging
import time
from collections.abc import Callable

import msgspec

from nova0.mesh.errors import Busy, Evicted, JoinRefused
from nova0.mesh.members import Member, Status
from nova0.mesh.membership.flapping import Flaps
from nova0.mesh.membership.peer import Peer, Peers, member_of, wrong_text
from nova0.mesh.membership.quarantine import Quarantine, twin_text
from nova0.mesh.transport import addresses
from nova0.mesh.transport.node_info import is_name, is_newer, place_of, unsound
from nova0.mesh.trust import entitlement, keys
from nova0.mesh.trust.certificate import Certificate, Chain, machine_of
from nova0.mesh.trust.identity import Identity
from nova0.mesh.trust.tombstones import Tombstones, eviction_text, left_by_itself
from nova0.mesh.wire import SPEAKS, MemberReport, NodeInfo, TombstoneDigest, apart

LOG = logging.getLogger(__name__)
MAX_PROCESSES = 16  # nodes of one machine
MAX_HINTS = 256  # unproven nodes kept at once
LATE_S = 5.0  # heartbeats of a start before the present one may still come in for so long
MAX_GONE = 256  # evicted nodes still shown
MOST_WRONG = 64  # topics kept of those that one node may not answer; a longer list is cut
MOST_SAID = 16  # topics of one machine that are logged as wrong, each once
LONGEST_TOPIC = 256


class Roster:
    """All peers of one node; `on_change` has callbacks for every change of status, `callback(peer, old_status)`."""

    def __init__(self, identity: Identity, node: str, most: int, speaks: tuple[int, int] = SPEAKS) -> None:
        self._identity, self._node, self._most, self._speaks = identity, node, most, speaks
        self.peers = Peers()
        self._keys: dict[bytes, Certificate] = {identity.certificate.key: identity.certificate}
        self._chains: dict[bytes, Chain] = {}
        self._of_host = {identity.certificate.host: {identity.certificate.key}}  # also keys that count no more
        self.on_change: list[Callable[[Peer, Status], None]] = []
        self.on_reported_change: list[Callable[[Peer, Status], None]] = []  # the same, but held back of peers that flap
        self._flapping: set[str] = set()
        self._said_wrong: dict[str, set[str]] = {}  # host -> topics it may not answer that are in the log
        self.on_new: list[Callable[[Peer], None]] = []
        self.tombstones = Tombstones(identity)
        self.gone: dict[str, Peer] = {}  # nodes evicted, to be shown; by name
        self.quarantined = Quarantine(identity.state_dir / "quarantine", node)
        self.version = 0  # grows with every change that others should hear of

    @property
    def tombstone_digest(self) -> TombstoneDigest:
        return self.tombstones.summary

    def admits(self, key: bytes) -> bool:
        """May this key speak at the RPC sockets? The machine's own (another process) may."""
        return key in self._keys

    def certificate_of(self, user_id: str) -> Certificate | None:
        """By ZAP's User-Id."""
        return self._keys.get(keys.key_bytes(user_id))

    def chain_of(self, key: bytes) -> Chain | None:
        """As some process of that machine has shown it."""
        return self._chains.get(key)

    def admit(self, chain: Chain) -> None:
        """A machine just signed in here; its info comes with its handshake. Raises Evicted."""
        certificate = self._identity.verify(chain)
        self.refuse_evicted(chain)
        self._keep(certificate, chain)

    def _keep(self, certificate: Certificate, chain: Chain) -> None:
        self._chains[certificate.key] = chain
        self.own(certificate)

    def is_of(self, host: str, key: bytes) -> bool:
        certificate = self._keys.get(key)
        return certificate is not None and certificate.host == host

    def key_of(self, name: str) -> tuple[bytes, bytes, bool] | None:
        """(key, node id, is a machine) of a host, or of one user's agent by its node's name; None: not known.
        Of a host that controllers told of, but that was never met here, the node id is b""."""
        for key, certificate in self._keys.items():
            if not certificate.process and certificate.host == name:
                return key, certificate.node_id, True
            if certificate.process and f"{certificate.host}/{certificate.process}" == name:
                return key, certificate.node_id, False
        told = next((p for p in self.peers.values() if p.listed and p.chain is None and p.info.host == name), None)
        return (told.info.key, b"", True) if told is not None else None

    def evicted_hosts(self) -> dict[str, tuple[str, float]]:
        """host -> why, and when by the clock there: those of which no machine is back. From any thread."""
        return {
            name: (eviction_text(tombstone), tombstone.at)
            for name, tombstone in list(self.tombstones.for_good.items())
            if self._keys.keys().isdisjoint(tuple(self._of_host.get(name, ())))
        }

    def hosts(self) -> set[str]:
        return {c.host for c in self._keys.values()} | {p.info.host for p in self.peers.values()}

    def hint(self, info: NodeInfo, *, listed: bool = False) -> Peer | None:
        """Somebody says this node exists. Never replaces what is proven; at most another address to try."""
        if info.node == self._node or not is_name(info.node) or unsound(info):
            return None
        if self.tombstones.is_out(info.key):
            return None
        peer = self.peers.get(info.node)
        if peer is None:
            if not listed and self._unproven() >= MAX_HINTS:
                self._drop_oldest_hint()  # a flood of forged ones must not keep the real one out
            if len(self.peers) >= self._most:
                return None
            peer = self.peers[info.node] = Peer(info)
            self._new(peer)
        elif peer.chain is None and (peer.info.key != info.key or not peer.listed):
            if listed:
                peer.info = info
                self.version += 1
            elif not peer.listed:
                peer.hint = info  # which of the two is real shows when they are dialled, in turn
        elif peer.info.key == info.key and is_newer(info, peer.info):
            if listed:  # a member said so; `boot` stays what the peer itself proved
                self._describe(peer, info, hearsay=True)
                self._new(peer)
            else:
                peer.hint = info
        elif info.key == peer.info.key and place_of(info) != place_of(peer.info):
            peer.hint = info
        if listed and not peer.listed:
            peer.listed = True
            self.version += 1
        return peer

    def _unproven(self) -> int:
        """Those that no member told of."""
        return sum(p.chain is None and not p.listed for p in self.peers.values())

    def _drop_oldest_hint(self) -> None:
        for node, peer in self.peers.items():
            if peer.chain is None and not peer.listed:
                del self.peers[node]
                if peer.link is not None:
                    peer.link.close()
                return

    def prove(self, chain: Chain, info: NodeInfo, key: bytes, address: str = "") -> Peer:
        """A node that holds `key` shows its certificate and node information. Raises JoinRefused, naming what is wrong,
        and Evicted.

        `address`: where its connection came from, believed over what it says of itself."""
        certificate = self._identity.verify(chain)
        if certificate.key != key or info.key != key:
            raise JoinRefused(f"{info.node}: its certificate does not match the connection's key")
        if certificate.host != info.host:
            raise JoinRefused(f"{info.node}: its certificate is for host {certificate.host}")
        if not is_name(info.node):  # it becomes a file's name here
            raise JoinRefused(f"{info.host}: {info.process!r} is not a valid process name")
        if certificate.process and certificate.process != info.process:
            raise JoinRefused(f"{info.node}: its certificate is for {certificate.host}/{certificate.process}")
        if address and not addresses.is_one(info.address):  # it advertises a name: where it came from, then
            info = msgspec.structs.replace(info, address=address)
        left_here = not address and info.host == self._identity.certificate.host  # by a process of this machine
        if not left_here and (why := unsound(info)):
            raise JoinRefused(f"{info.host}: the node's metadata is invalid: {why}")
        self.refuse_evicted(chain)
        self._holds_its_name(certificate)
        if certificate.process:
            self._holds_its_name(machine_of(chain))
        if address and info.host != self._identity.certificate.host and not address.startswith("127."):
            info = msgspec.structs.replace(info, address=address)
        peer = self.peers.get(info.node)
        if peer is None:
            if len(self.peers) >= self._most:
                raise Busy(f"{self._node}: the limit of {self._most} nodes has been reached")
            alike = [p for p in self.peers.of_host(info.host) if p.is_users == bool(certificate.process)]
            if len(alike) >= MAX_PROCESSES:
                raise Busy(f"{self._node}: {info.host} has reached the limit of {MAX_PROCESSES} processes")
            peer = self.peers[info.node] = Peer(info)
        elif peer.chain is not None and peer.info.key == key:
            twin = twin_text(info, peer)
            if twin and address:  # it speaks now, this is no old record of it
                self.quarantine(key, twin)
            if twin:
                raise JoinRefused(f"{twin} while nova0 is stopped there, then start nova0 again")
        known = peer.chain == chain
        if known and not peer.hearsay and info.boot == peer.info.boot and info.serial < peer.info.serial:
            # A heartbeat has overtaken this handshake. The stored info lacks the topics that the peer must not offer.
            info = msgspec.structs.replace(peer.info, address=info.address, topics=(*peer.info.topics, *peer.wrong))
        other_key = peer.chain is not None and peer.info.key != key
        if other_key and peer.is_users:  # its user lost the old one; the newer certificate counts
            self._keys.pop(peer.info.key, None)
            self._chains.pop(peer.info.key, None)
            peer.boot = peer.left_boot = -1
        if certificate != peer.certificate:
            peer.casts = {}
        before = peer.info
        peer.chain, peer.certificate, peer.listed, peer.hint = chain, certificate, True, None
        self._keep(certificate, chain)
        self._describe(peer, info)
        if peer.info != before or info.boot != peer.boot or other_key:
            self._renew(peer, info)  # whatever hearsay said: of itself it knows best
        if not known:
            self._new(peer)
        if other_key:
            self._notify(peer)
        return peer

    def quarantine(self, key: bytes, why: str) -> None:
        """Two machines use this key: neither is given new work until one of them has another."""
        if not self.quarantined.add(key, why):
            return
        for peer in self.peers.values():
            if peer.info.key == key:
                self._new(peer)
                self._notify(peer)

    def _notify(self, peer: Peer) -> None:
        """Something else than its status is another."""
        for callback in (*self.on_change, *self.on_reported_change):
            callback(peer, peer.status)

    def check_for_clone(self, peer: Peer, boot: int) -> None:
        """A heartbeat of an earlier start, of that very key, though a later one has had a session for a while."""
        if boot < peer.boot and time.monotonic() - peer.boot_at > LATE_S:
            self.quarantine(peer.info.key, twin_text(msgspec.structs.replace(peer.info, boot=boot), peer))

    def own(self, certificate: Certificate) -> None:
        """A machine's key counts; of this machine's own two count until the earlier is disowned."""
        self._keys[certificate.key] = certificate
        self._of_host.setdefault(certificate.host, set()).add(certificate.key)

    def disown(self, key: bytes) -> None:
        self._keys.pop(key, None)
        self._chains.pop(key, None)

    def _holds_its_name(self, certificate: Certificate) -> None:
        """One key for a machine, one for each of its users' agents: the one with the newest certificate."""
        name = (certificate.host, certificate.process)
        held = (self._keys.get(key) for key in self._of_host.get(certificate.host, ()))
        for other in (other for other in held if other is not None):
            same = (other.host, other.process) == name and other.key != certificate.key
            if same and other.serial >= certificate.serial:
                raise JoinRefused(
                    f"{certificate.host}: this name is registered with another key; evict the old host first"
                )

    def doubt_signers(self) -> list[bytes]:
        """Forget the proofs that a dropped signer made. The keys that must be proved anew."""
        signers = self._identity.signers.signers
        own = self._identity.certificate.key
        found = [k for k, c in self._chains.items() if k != own and machine_of(c).signer not in signers]
        for key in found:
            del self._keys[key], self._chains[key]
        for peer in self.peers.values():
            if peer.info.key in found:
                peer.chain = None
        return found

    def refuse_evicted(self, chain: Chain) -> None:
        """Raises Evicted, with the tombstone, for a chain that one covers."""
        tombstone = self.tombstones.of(chain)
        if tombstone is not None:
            raise Evicted(eviction_text(tombstone), stone=self.tombstones.signed_one(tombstone.key))

    def evict(self) -> list[Peer]:
        """Forget every key that a tombstone covers. The peers that went; their links are still to be cut."""
        for key, chain in list(self._chains.items()):
            if self.tombstones.of(chain) is not None:
                del self._chains[key], self._keys[key]
        went = []
        for peer in list(self.peers.values()):
            covered = peer.info.key not in self._keys if peer.chain else self.tombstones.is_out(peer.info.key)
            if covered:
                went.append(peer)
                self.version += 1
                del self.peers[peer.node]
                peer.claimed_by = ""
                tombstone = self.tombstones.of(peer.chain) if peer.chain else self.tombstones.of_key(peer.info.key)
                self.become(peer, Status.LEFT, eviction_text(tombstone) if tombstone else "evicted")
                self.show_gone(peer)
        return went

    def show_gone(self, peer: Peer) -> None:
        """Who was evicted is shown as that; who left by itself is no longer shown."""
        tombstone = self.tombstones.of(peer.chain) if peer.chain else self.tombstones.of_key(peer.info.key)
        if peer.listed and not (tombstone is not None and left_by_itself(tombstone)):
            if len(self.gone) >= MAX_GONE:
                self.gone.pop(next(iter(self.gone)))
            self.gone[peer.node] = peer

    def update_info(self, peer: Peer, info: NodeInfo) -> None:
        """A proven peer describes itself anew over its own link."""
        news = is_newer(info, peer.info) or (peer.hearsay and not is_newer(peer.info, info))
        if info.node == peer.node and info.key == peer.info.key and news:
            info = msgspec.structs.replace(info, address=peer.info.address)
            if not unsound(info):
                self._renew(peer, info)

    def mark_alive(self, peer: Peer, boot: int | None = None) -> None:
        """A sign of life that bears the peer's own key."""
        peer.heard_at = time.monotonic()
        if peer.status is not Status.UP:
            if peer.status is Status.LEFT and (boot is None or boot <= peer.left_boot):
                return  # what was still under way when it said goodbye
            if not self.mark_if_incompatible(peer):
                self.become(peer, Status.UP)

    def incompatibility(self, peer: Peer) -> str:
        """Return why a peer, as last described, cannot work with this node and which side to upgrade, or ""."""
        return apart(self._node, self._speaks, peer.node, peer.info.speaks)

    def mark_if_incompatible(self, peer: Peer) -> str:
        """Take a peer out of service if it is incompatible, and return the reason. Return "" for a compatible peer.

        Call this only with current node information. What was stored on disk may predate an upgrade of the peer.
        """
        if why := self.incompatibility(peer):
            self.become(peer, Status.DOWN, why, incompatible=True)
        return why

    def is_incompatible_key(self, certificate: Certificate) -> bool:
        """Return whether at least one process is known to use a certificate's key, and all of them are incompatible."""
        peers = [peer for peer in self.peers.of_host(certificate.host) if peer.info.key == certificate.key]
        return bool(peers) and all(self.incompatibility(peer) for peer in peers)

    def goodbye(self, peer: Peer, boot: int) -> None:
        """The start `boot` of it ends."""
        if boot == peer.boot:
            peer.left_boot = boot
            self.become(peer, Status.LEFT, "shut down cleanly")

    def ping_age(self, node: str) -> float | None:
        """What a ping that asks for `node` is answered: seconds since it was heard here; None where it is not listened
        to; 0 when no node is asked for."""
        if not node:
            return 0.0
        peer = self.peers.get(node)
        return peer.age_s() if peer is not None and peer.watched else None

    def become(self, peer: Peer, status: Status, detail: str = "", *, incompatible: bool = False) -> None:
        shown = peer.shown_status
        old, peer.status, peer.detail, peer.incompatible = peer.status, status, detail, incompatible
        if shown is peer.shown_status:
            return
        if status is not Status.UP:
            peer.load = 0
        self.version += 1
        level = logging.WARNING if status is Status.DOWN else logging.INFO
        LOG.log(level, "%s: %s is %s%s", self._node, peer.node, peer.shown_status, f": {detail}" if detail else "")
        if old is status:
            self._notify(peer)
            return
        damped = self._damped(peer)
        for callback in self.on_change:
            callback(peer, old)
        if not damped:
            self._report(peer)

    def _damped(self, peer: Peer) -> bool:
        """Count this change; True where it is to be held back. Never of a controller: all wait for its return."""
        if peer.is_controller or (peer.flaps is None and peer.status in (Status.UP, Status.UNKNOWN)):
            return False
        flaps = peer.flaps = peer.flaps or Flaps()
        before = flaps.damped
        flaps.went(peer.status, time.monotonic())
        if flaps.damped and not before:
            self._flapping.add(peer.node)
            LOG.warning("%s: %s is flapping: status changes are suppressed until it is stable", self._node, peer.node)
        return before

    def _report(self, peer: Peer) -> None:
        old, peer.reported = peer.reported, peer.status
        if old is not peer.reported:
            for callback in self.on_reported_change:
                callback(peer, old)

    def calm_down(self) -> None:
        """Now and then: what was held back of peers that are steady again is told."""
        now = time.monotonic()
        for node in list(self._flapping):
            peer = self.peers.get(node)
            if peer is None or peer.flaps is None or peer.flaps.calm(now):
                self._flapping.discard(node)
                if peer is not None:
                    self.version += 1
                    self._report(peer)

    def member(self, peer: Peer) -> Member:
        found = member_of(peer)
        found.quarantine = self.quarantined.get(peer.info.key, "")
        if found.quarantine:
            found.detail = f"in quarantine: {found.quarantine}"
        return found

    def members(self) -> list[Member]:
        """Those evicted by others included, as LEFT, until a machine of that name is back."""
        known = [self.member(peer) for peer in self.peers.values() if peer.listed]
        return known + [member_of(gone) for node, gone in self.gone.items() if node not in self.peers]

    def member_reports(self) -> list[MemberReport]:
        """What this node tells others; its own claims only where its own eyes saw."""
        return [self.report_of(peer) for peer in self.peers.values() if peer.listed]

    def report_of(self, peer: Peer) -> MemberReport:
        return MemberReport(peer.info, str(peer.reported), peer.age_s(), self.quarantined.get(peer.info.key, ""))

    def _renew(self, peer: Peer, info: NodeInfo) -> None:
        if info.boot != peer.boot:
            peer.boot, peer.heartbeat, peer.boot_at = info.boot, -1, time.monotonic()
            peer.numbers.clear()
        self._describe(peer, info)
        self._new(peer)

    def _describe(self, peer: Peer, info: NodeInfo, *, hearsay: bool = False) -> None:
        """What it says of itself, with the roles its certificate has and the topics that lets it answer.
        By hearsay: what else it offers is not said, and stays as known."""
        certificate = peer.certificate
        topics = tuple(t for t in info.topics if t.isprintable() and len(t) <= LONGEST_TOPIC)
        wrong: tuple[str, ...] = ()
        roles = info.roles
        if certificate is not None:
            topics, wrong = entitlement.split(certificate, topics)
            roles = tuple(r for r in info.roles if r in certificate.roles)
            peer.roles = roles
        if topics != info.topics or roles != info.roles:
            info = msgspec.structs.replace(info, topics=topics, roles=roles)
        peer.info, peer.hearsay = info, hearsay
        before, peer.wrong = peer.wrong, peer.wrong if hearsay else wrong[:MOST_WRONG]
        if wrong:
            said = self._said_wrong.setdefault(info.host, set())
            if not said.issuperset(peer.wrong) and len(said) < MOST_SAID:
                said.update(peer.wrong)
                LOG.error("%s: %s %s", self._node, peer.node, wrong_text(peer))
        if before != peer.wrong:
            self.version += 1

    def not_asked(self, peer: Peer, topic: str) -> str:
        """Why a peer is not asked for `topic`, by its certificate; "" when it is, or has shown none yet."""
        certificate = peer.certificate
        if certificate is None or topic in peer.info.topics or entitlement.may_answer(certificate, topic):
            return ""
        name = peer.node if peer.is_users else peer.info.host
        return (
            f"{peer.node}: its certificate ({entitlement.says(certificate)}) does not allow it to serve "
            f"{entitlement.named([topic])}, so the call was not sent; if the node advertises that topic, evict it "
            f"with `nova0 evict {name}`"
        )

    def hears(self, peer: Peer, topic: str) -> bool:
        """Are that peer's casts on `topic` (or topic@host) believed? Asked of topics wanted here only."""
        known = peer.casts.get(topic)
        if known is None:
            certificate = peer.certificate
            near = peer.near == self._identity.certificate.host
            name = topic.partition("@")[0]
            known = certificate is not None and entitlement.may_cast(certificate, name, neighbour=near)
            peer.casts[topic] = known
        return known

    def _new(self, peer: Peer) -> None:
        self.version += 1
        for callback in self.on_new:
            callback(peer)
