"""Other signers for the cluster, and another root, while it works. The root says which signers count, in sets
that only grow newer; certificates of an earlier signer are made anew over live sessions before that signer is
dropped. Another root is a record that both roots have signed, and the signers by the new one's word.

The root's key is used here, by the command, and by no node: it belongs in a safe place off the machine.
"""

from __future__ import annotations

import logging
from collections.abc import Callable
from pathlib import Path
from typing import Any

import gevent.pool
import msgspec

from nova0.mesh.calls.client import CallClient
from nova0.mesh.cluster.eviction import Eviction
from nova0.mesh.cluster.machine_key_rotation import MachineKeyRotation
from nova0.mesh.errors import JoinRefused, MeshError
from nova0.mesh.members import Status
from nova0.mesh.membership.peer import Peer
from nova0.mesh.membership.roster import Roster
from nova0.mesh.membership.this_node import ThisNode
from nova0.mesh.trust import identity, keys, operators
from nova0.mesh.trust.certificate import (
    FORMAT,
    Chain,
    Handover,
    Signed,
    SignerSet,
    Trust,
    hand_over,
    issue,
    renewed_topics,
    sign,
)
from nova0.mesh.trust.keys import key_text
from nova0.mesh.trust.stores import Stores

LOG = logging.getLogger(__name__)
NEXT_SIGNER, SIGNER_BEFORE = "signer.key.next", "signer.before"
AT_ONCE = 32  # members asked at the same time

Give = Callable[[bytes], dict[str, Any]]


def rotate(folder: Path, root_key: Path, give: Give, *, drop: str = "when all have") -> dict[str, Any]:
    """Replace this controller's signer; `give(signed set)` is `SignerRotation.order` of its running node.

    `drop`: "when all have" a certificate of the new one, or "now", which leaves those that could not be
    reached behind: they must join again. Asked again while an earlier one is not dropped yet, it goes on with
    that. {"signer", "before", "dropped": bool, "reissued": [host], "missing": {host: why}, "operators": [name
    with a new certificate]}. Raises JoinRefused without the root's key, or where this machine is no signer."""
    me = identity.load(folder)
    root = _root(root_key, me)
    me.signer()
    record = folder / SIGNER_BEFORE
    if not record.exists():
        fresh = keys.new_signing_key(folder / NEXT_SIGNER)
        keys.write_public(record, keys.public_of(me.signer()))
        signers = [*me.signers.signers, keys.public_of(fresh)]
    else:
        signers = me.signers.signers
    before = record.read_bytes()
    reached = give(_signed(root, me, signers))
    dropped = drop == "now" or not reached["missing"]
    if dropped:
        me = identity.load(folder)
        give(_signed(root, me, [signer for signer in me.signers.signers if signer != before]))
        record.unlink()
    signer = keys.public_of(keys.signing_key(folder / "signer.key"))
    return {"signer": signer.hex(), "before": before.hex(), "dropped": dropped, **reached}


def rotate_root(folder: Path, root_key: Path, new_root_key: Path, give: Give) -> dict[str, Any]:
    """Replace the cluster's root; `give(trust)` is `SignerRotation.order_root` of this controller's running node. The
    new key is made in `new_root_key` (0600) where there is none. The new root certifies this controller's
    signers and no others. With the new key a root's already, everybody is only told again.

    {"root", "version", "changed": bool, "key_file", "dropped": [signer], "told": [node], "missing": {node: why}}.
    Raises JoinRefused without the root's key, or where this machine is no signer."""
    me = identity.load(folder)
    own = keys.public_of(me.signer())
    new = _key_in(new_root_key)
    changed = new is None or keys.public_of(new) != me.roots.key
    dropped: list[bytes] = []
    if changed:
        root = _root(root_key, me)
        if new is not None and keys.public_of(new) in me.roots.keys:
            raise JoinRefused(f"{new_root_key} was already used as a root key and cannot be reused: specify a new file")
        new = new or _make_root(new_root_key)
        mine = {own, *_in_change(folder)}
        signers = [signer for signer in me.signers.signers if signer in mine]
        dropped = [signer for signer in me.signers.signers if signer not in mine]
        signers = signers if own in signers else [*signers, own]
        made = SignerSet(FORMAT, me.cluster, me.signers.generation + 1, signers, me.roots.version + 1)
        records: tuple[Handover, ...] = (*me.roots.records, hand_over(root, new, me.roots))
        trust = Trust(records, sign(new, "signers", made))
    else:
        trust = me.trust
    reached = give(msgspec.msgpack.encode(trust))
    return {
        "root": identity.roots_of(folder).key.hex(),
        "version": identity.roots_of(folder).version,
        "changed": changed,
        "key_file": str(new_root_key),
        "dropped": [signer.hex() for signer in dropped],
        **reached,
    }


def _in_change(folder: Path) -> list[bytes]:
    """Of a change of signer under way: the one before, and the one to come."""
    found = [(folder / SIGNER_BEFORE).read_bytes()] if (folder / SIGNER_BEFORE).exists() else []
    ready = folder / NEXT_SIGNER
    return [*found, keys.public_of(keys.signing_key(ready))] if ready.exists() else found


def _key_in(path: Path) -> Any:
    """The signing key there; None where there is no such file. Raises JoinRefused."""
    try:
        return keys.signing_key(path)
    except FileNotFoundError:
        return None
    except ValueError:
        raise JoinRefused(f"{path} is not a signing key") from None
    except OSError as error:
        raise JoinRefused(f"{path}: {error.strerror}") from None


def _make_root(path: Path) -> Any:
    try:
        return keys.new_signing_key(path)
    except OSError as error:
        raise JoinRefused(f"{path}: the new root key cannot be written: {error.strerror}") from None


def _root(path: Path, me: identity.Identity) -> Any:
    root = _key_in(path)
    if root is None:
        raise JoinRefused(
            f"{path}: the root key is not on this machine (as recommended): provide it with --root-key FILE"
        )
    public = keys.public_of(root)
    if public in me.roots.keys[:-1]:
        raise JoinRefused(f"{path} is the key of an earlier root: the current version is {me.roots.version}")
    if public != me.roots.key:
        raise JoinRefused(f"{path} is not the root key of this cluster")
    return root


def _signed(root: Any, me: identity.Identity, signers: list[bytes]) -> bytes:
    made = SignerSet(FORMAT, me.cluster, me.signers.generation + 1, signers, me.roots.version)
    return msgspec.msgpack.encode(sign(root, "signers", made))


class SignerRotation:
    """What a node does with a signer set."""

    def __init__(
        self,
        this: ThisNode,
        roster: Roster,
        call_client: CallClient,
        stores: Stores,
        eviction: Eviction,
        key_rotation: MachineKeyRotation,
    ) -> None:
        self._this, self._roster, self._call_client, self._stores = this, roster, call_client, stores
        self._eviction, self._key_rotation = eviction, key_rotation

    def order(self, signed: bytes) -> dict[str, Any]:
        """On the controller: take the set up, sign with the next signer if it has it, make the certificates
        of the earlier one anew, tell everybody. {"reissued": [host], "missing": {host: why}, "operators": [name]}."""
        this = self._this
        folder = this.identity.state_dir
        self.take(Trust((), msgspec.msgpack.decode(signed, type=Signed)))
        ready = folder / NEXT_SIGNER
        if ready.exists() and keys.public_of(keys.signing_key(ready)) in this.identity.signers.signers:
            ready.rename(folder / "signer.key")
        record = folder / SIGNER_BEFORE
        before = record.read_bytes() if record.exists() else b""
        reached = self._reissue(before)
        reached["operators"] = operators.reissue(this.identity, self._roster.tombstones)
        self._tell_trust()
        self._by_our_word()
        return reached

    def order_root(self, trust: bytes) -> dict[str, Any]:
        """On the controller: take up another root and its signers, tell everybody. {"told": [node],
        "missing": {node: why}}; those hear it at their next handshake."""
        this = self._this
        self.take(msgspec.msgpack.decode(trust, type=Trust))
        reached, missing = self._tell_trust()
        self._by_our_word()
        LOG.warning(
            "%s: root version %d is now active; %d nodes were notified",
            this.node,
            this.identity.roots.version,
            len(reached),
        )
        return {"told": reached, "missing": missing}

    def compare(self, peer: Peer) -> None:
        """The peer knows another root or set of signers than this node: the newer one is for both."""
        this = self._this
        try:
            self.take(self._call_client.ask_node(peer, "trust", known=this.identity.trust))
        except (MeshError, OSError) as error:
            LOG.warning("%s: cannot agree on the current root with %s: %s", this.node, peer.node, error)

    def _by_our_word(self) -> None:
        """What a dropped signer had said besides certificates."""
        this = self._this
        signer = this.identity.signer()
        self._roster.tombstones.renew(signer)
        self._stores.renew(signer)

    def take(self, trust: Trust) -> None:
        """A newer root or set, if it is. Raises JoinRefused, OSError."""
        this = self._this
        if this.identity.adopt(trust):
            self._key_rotation.look()  # Another process of this machine may have written a new certificate, too.
            self.settle()

    def settle(self) -> None:
        """Certificates of signers that count no more: their links are cut, and who has another certificate by
        now shows it at the door."""
        this = self._this
        dropped = {key_text(key) for key in self._roster.doubt_signers()}
        if dropped:
            LOG.warning(
                "%s: the signer of %d members was revoked; they must authenticate again", this.node, len(dropped)
            )
            self._eviction.cut([], dropped)
            for peer in list(self._roster.peers.values()):
                if peer.link is not None and key_text(peer.info.key) in dropped:
                    peer.link.renew()  # ours to it as well: nothing is asked over the old proof

    def reissued(self, chain: Chain) -> None:
        """This machine's certificate, made anew by another signer. Raises JoinRefused."""
        this = self._this
        now = this.identity.certificate
        made = this.identity.check_own(chain, now.key)
        lost = set(now.topics) - set(made.topics) - {"*"}  # which earlier certificates say
        if (made.serial, made.roles) != (now.serial, now.roles) or lost:
            raise JoinRefused(f"{now.host}: the reissued certificate does not match the one it replaces")
        if chain.certificate != this.chain().certificate:
            identity.switch(this.identity.state_dir, chain)
            self._key_rotation.follow()

    def _reissue(self, before: bytes) -> dict[str, Any]:
        this = self._this
        missing: dict[str, str] = {}
        done: set[str] = set()
        if this.identity.certificate.signer == before:
            self.reissued(self._again(this.identity.certificate))
            done.add(this.host)
        hosts: dict[str, list[Peer]] = {}
        for peer in self._roster.peers.values():
            certificate = peer.certificate
            if certificate is not None and certificate.signer == before and not certificate.process:
                hosts.setdefault(certificate.host, []).append(peer)
        hosts.pop(this.host, None)  # its other processes follow what is on disk

        def reach(host: str, peers: list[Peer]) -> None:
            certificate = peers[0].certificate
            assert certificate is not None
            chain = self._again(certificate)
            # Each process that is up takes it by itself: one that only followed the disk would still show the
            # old certificate when its signer is dropped.
            why = "" if any(p.status is Status.UP for p in peers) else f"{peers[0].node} {peers[0].status.phrase}"
            for peer in [p for p in peers if p.status is Status.UP] or peers[:1]:
                try:
                    self._call_client.ask_node(peer, "reissued", chain=chain)
                    self._roster.prove(chain, peer.info, certificate.key, peer.info.address)
                except MeshError as error:
                    why = error.message
            if why:
                missing[host] = why
            else:
                done.add(host)
                for other in peers:
                    self._roster.prove(chain, other.info, certificate.key, other.info.address)

        pool = gevent.pool.Pool(AT_ONCE)
        for host, peers in hosts.items():
            pool.spawn(reach, host, peers)
        pool.join()
        return {"reissued": sorted(done), "missing": dict(sorted(missing.items()))}

    def _again(self, old: Any) -> Chain:
        this = self._this
        signed = issue(
            this.identity.signer(), old.cluster, old.host, old.roles, old.key, topics=renewed_topics(old),
            serial=old.serial, node_id=old.node_id, agent_signer=old.agent_signer,
        )  # fmt: skip
        return this.identity.chain_for(signed)

    def _tell_trust(self) -> tuple[list[str], dict[str, str]]:
        """Who took it, and of the members not out of the cluster who did not, and why: those hear it at their next
        handshake."""
        peers = list(self._roster.peers.values())
        up = [p for p in peers if p.status is Status.UP]
        answers = self._call_client.ask_each(up, "trust", known=self._this.identity.trust)
        missing = {p.node: f"the node's status is {p.status}" for p in peers if p.listed and p.status is not Status.UP}
        missing |= {node: answer.message for node, answer in answers.items() if isinstance(answer, MeshError)}
        return sorted(answers.keys() - missing.keys()), dict(sorted(missing.items()))
