"""This machine's place in the cluster as it lies on disk, and the making of a new cluster."""

from __future__ import annotations

import fcntl
import logging
from collections.abc import Iterator
from contextlib import contextmanager
from pathlib import Path
from typing import Any

import msgspec
from cryptography.hazmat.primitives.asymmetric.ed25519 import Ed25519PrivateKey

from nova0.mesh.errors import JoinRefused
from nova0.mesh.trust import keys, names
from nova0.mesh.trust.certificate import (
    FORMAT,
    Certificate,
    Chain,
    Handover,
    Roots,
    Signed,
    SignerSet,
    Trust,
    issue,
    issue_agent_certificate,
    read_certificate,
    read_signers,
    sign,
    verify,
    verify_kind,
)
from nova0.mesh.wire import BROKEN

LOG = logging.getLogger(__name__)
NEXT_KEY = "node.key.next"  # of a change of key under way; it counts once node.cert is for it


class Identity:
    """Read once at start. `cluster` is the first root's public key, `roots` lead to the one that counts, `chain`
    is what this machine shows others."""

    def __init__(self, state_dir: Path, cluster: bytes, pair: keys.CurvePair, chain: Chain) -> None:
        self.state_dir, self.cluster, self.pair, self.chain = state_dir, cluster, pair, chain
        self.roots = Roots((cluster,)).follow(chain.roots)
        self.certificate, self.signers = verify(chain, Roots((cluster,)))
        if self.certificate.key != pair.public:
            raise JoinRefused(
                f"{state_dir}: node.cert does not match node.key (was the directory copied or restored?): empty it "
                "and join again with a token"
            )

    def verify(self, chain: Chain) -> Certificate:
        """A peer's certificate after every check; remembers a newer root or signer set. Raises JoinRefused."""
        certificate, newest = verify(chain, self.roots, self.signers)
        if newest.age > self.signers.age:
            roots = self.roots.follow(chain.roots)
            try:
                self._keep(chain.signers, roots.records)
            except OSError as error:  # it counts, and is shown again after a restart
                LOG.warning("%s: cannot save the list of trusted signers: %s", self.state_dir, error)
            self._renew(newest, chain.signers, roots)
        return certificate

    def save_trust(self) -> None:
        """Save the known signers and roots, which `verify` may have been unable to do. Raises OSError."""
        self._keep(self.chain.signers, self.chain.roots)

    def _keep(self, signed: Signed, records: tuple[Handover, ...]) -> None:
        """Roots and signers lie in one file with the certificate: they change together or not at all."""
        with _writing(self.state_dir):
            on_disk = _chain(self.state_dir)  # another process may have put a newer certificate there
            newest = _newer(on_disk, msgspec.structs.replace(on_disk, signers=signed, roots=records))
            keys.write_public(self.state_dir / "node.cert", msgspec.msgpack.encode(newest))

    def _renew(self, newest: SignerSet, signed: Signed, roots: Roots) -> None:
        self.signers, self.roots = newest, roots
        self.chain = msgspec.structs.replace(self.chain, signers=signed, roots=roots.records)

    def adopt(self, trust: Trust) -> bool:
        """A set of signers, and the roots that lead to the one that signed it; True if it is newer than what is
        known. On disk before it counts. Raises JoinRefused, OSError."""
        roots = self.roots.follow(trust.roots)
        newest = read_signers(trust.signers, roots)
        if newest.root != roots.version and roots.version > self.roots.version:
            raise JoinRefused("the signers were authorised by an earlier root, which is no longer trusted")
        if newest.cluster != self.cluster or newest.age <= self.signers.age:
            return False
        self._keep(trust.signers, roots.records)
        self._renew(newest, trust.signers, roots)
        return True

    @property
    def trust(self) -> Trust:
        return Trust(self.chain.roots, self.chain.signers)

    def chain_for(self, certificate: Signed) -> Chain:
        """With what leads from that certificate of this cluster to its root."""
        return Chain(certificate, self.chain.signers, None, self.chain.roots)

    def chain_to(self, roots_known: int) -> Chain:
        """What this machine shows one who has seen so many changes of root: little fits through a door."""
        return msgspec.structs.replace(self.chain, roots=self.chain.roots[roots_known:])

    def take(self, fresh: Identity) -> None:
        """Go on with what is on disk now: another key, certificate, root or signer set. Never an older set."""
        self.pair, self.certificate = fresh.pair, fresh.certificate
        if fresh.signers.age >= self.signers.age:
            self.chain, self.signers, self.roots = fresh.chain, fresh.signers, fresh.roots
        else:
            self.chain = msgspec.structs.replace(fresh.chain, signers=self.chain.signers, roots=self.chain.roots)

    def check_own(self, chain: Chain, key: bytes) -> Certificate:
        """A certificate handed out to this machine for its key `key`. Raises JoinRefused."""
        made, now = self.verify(chain), self.certificate
        if (made.key, made.host, made.node_id, made.agent_signer) != (key, now.host, now.node_id, now.agent_signer):
            raise JoinRefused(f"{now.host}: the issued certificate is not for this machine")
        return made

    def earlier(self, old: Signed, now: Certificate) -> Certificate:
        """An earlier certificate of the machine whose present one is `now`. Raises JoinRefused."""
        before = verify_kind("node", old, self.cluster, self.signers)
        if before.node_id != now.node_id or before.host != now.host or before.serial >= now.serial:
            raise JoinRefused(f"{now.host}: the certificate is not an earlier certificate of this machine")
        return before

    @property
    def can_sign(self) -> bool:
        return (self.state_dir / "signer.key").exists()

    def signer(self) -> Ed25519PrivateKey:
        """Raises JoinRefused where this machine may not sign newcomers in."""
        try:
            return keys.signing_key(self.state_dir / "signer.key")
        except FileNotFoundError:
            raise JoinRefused(
                f"{self.certificate.host} has no signer key: use a controller that has one (see `nova0 agents`)"
            ) from None

    def sign_in(
        self, host: str, roles: tuple[str, ...], topics: tuple[str, ...] | None, key: bytes, agent_signer: bytes = b""
    ) -> Signed:
        """`topics`: None for those of its roles. `agent_signer`: the public half of the newcomer's own
        `vouch.key`."""
        return issue(self.signer(), self.cluster, host, roles, key, topics=topics, agent_signer=agent_signer)

    def certify_agent(self, name: str, key: bytes) -> tuple[Chain, str]:
        """For a user's agent on this machine: what it shows others, and its process name. Raises JoinRefused."""
        if not 1 <= len(name) <= 48 or not all(c.isascii() and (c.isalnum() or c in "-._") for c in name):
            raise JoinRefused(f"agent name {name!r} must consist of at most 48 letters, digits, '-', '.' and '_'")
        signer = keys.agent_signing_key(self.state_dir)
        if self.certificate.process or keys.public_of(signer) != self.certificate.agent_signer:
            raise JoinRefused(
                f"{self.certificate.host}: this machine's certificate does not allow it to certify custom agents: "
                "evict it (`nova0 evict`) and join it again"
            )
        process, serial = f"user-{name}", keys.next_boot(self.state_dir, "vouched")
        signed = issue_agent_certificate(signer, self.certificate, key, process, serial)
        return msgspec.structs.replace(self.chain, user=signed), process


def is_member(state_dir: str | Path) -> bool:
    """True where this machine has a key, a certificate and a cluster to which they belong."""
    folder = Path(state_dir)
    return all((folder / name).exists() for name in ("node.key", "node.cert", "root.pub"))


def joined_as(state_dir: str | Path) -> str:
    """The name in this machine's certificate, unchecked; "" where it is no member or that cannot be read."""
    try:
        return read_certificate(_chain(Path(state_dir)).certificate).host if is_member(state_dir) else ""
    except (OSError, JoinRefused, *BROKEN):
        return ""


def load(state_dir: str | Path) -> Identity:
    """Raises JoinRefused, with the remedy, on a machine that is not a member."""
    folder = Path(state_dir)
    if not is_member(folder):
        raise JoinRefused(
            f"{folder}: this machine is not in a cluster: `nova0 up` starts one, `nova0 join -` joins one"
        )
    _finish_switch(folder)
    return Identity(folder, (folder / "root.pub").read_bytes(), keys.node_key(folder), _chain(folder))


def _chain(folder: Path) -> Chain:
    return msgspec.msgpack.decode((folder / "node.cert").read_bytes(), type=Chain)


def roots_of(folder: Path) -> Roots:
    """The cluster's roots as this machine knows them. Raises OSError, JoinRefused."""
    return Roots(((folder / "root.pub").read_bytes(),)).follow(_chain(folder).roots)


def _newer(on_disk: Chain, chain: Chain) -> Chain:
    """That chain, with the roots and signers that are on disk where those are newer."""
    held, told = (msgspec.msgpack.decode(c.signers.body, type=SignerSet).age for c in (on_disk, chain))
    if held > told:
        return msgspec.structs.replace(chain, signers=on_disk.signers, roots=on_disk.roots)
    return chain


def switch(folder: Path, chain: Chain) -> None:
    """From here on this machine has the key in NEXT_KEY and this certificate for it; whole or not at all."""
    with _writing(folder):
        keys.write_public(folder / "node.cert", msgspec.msgpack.encode(_newer(_chain(folder), chain)))
    _finish_switch(folder)


def _finish_switch(folder: Path) -> None:
    """The certificate says which of two keys counts; a crash may have come between the two files."""
    ready = folder / NEXT_KEY
    if ready.exists():
        with _writing(folder):
            if ready.exists() and keys.read_pair(ready).public == _machine_key(folder):
                ready.rename(folder / "node.key")


def _machine_key(folder: Path) -> bytes:
    return msgspec.msgpack.decode(_chain(folder).certificate.body, type=Certificate).key


@contextmanager
def _writing(folder: Path) -> Iterator[None]:
    """One process of the machine at a time changes key and certificate."""
    with open(folder / "lock.identity", "a") as lock:
        fcntl.flock(lock, fcntl.LOCK_EX)
        yield


def create_cluster(state_dir: str | Path, host: str) -> None:
    """Make root, signer and this machine's own certificate (controller and host). Raises JoinRefused
    where the machine is already in a cluster."""
    folder = Path(state_dir)
    if why := names.fault(host):
        raise JoinRefused(why)
    if is_member(folder):
        raise JoinRefused(f"{folder}: {host} is already in a cluster; remove it with `nova0 leave`")
    folder.mkdir(mode=0o700, parents=True, exist_ok=True)
    pair = keys.node_key(folder)
    root = keys.new_signing_key(folder / "root.key")
    signer = keys.new_signing_key(folder / "signer.key")
    cluster = keys.public_of(root)
    signers = sign(root, "signers", SignerSet(FORMAT, cluster, 1, [keys.public_of(signer)]))
    agent_signer = keys.public_of(keys.agent_signing_key(folder))
    certificate = issue(signer, cluster, host, ("controller", "host"), pair.public, agent_signer=agent_signer)
    store(folder, cluster, Chain(certificate, signers))


def store_agent_identity(folder: Path, given: dict[str, Any]) -> None:
    """Keep what the machine's own node said (`LocalAgent.certify_agent`): this folder is a user's agent's now."""
    for node, body in given["peers"].items():
        keys.write_public(folder / "peers" / node.replace("/", "~"), body)
    store(folder, given["cluster"], msgspec.msgpack.decode(given["chain"], type=Chain))


def store(folder: Path, cluster: bytes, chain: Chain) -> None:
    """Keep what makes this machine a member; the certificate last, so that half of it is none."""
    read_signers(chain.signers, Roots((cluster,)).follow(chain.roots))
    keys.write_public(folder / "root.pub", cluster)
    keys.write_public(folder / "node.cert", msgspec.msgpack.encode(chain))
