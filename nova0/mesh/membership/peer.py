"""What this node keeps of one other node, and how a person is told of it. `Roster` has all of them and decides."""

from __future__ import annotations

import time
from dataclasses import dataclass, field

from nova0.mesh.members import Member, Status
from nova0.mesh.membership.flapping import Flaps
from nova0.mesh.surface import declared
from nova0.mesh.transport.link import Link
from nova0.mesh.trust import entitlement
from nova0.mesh.trust.certificate import Certificate, Chain
from nova0.mesh.wire import NodeInfo


@dataclass(slots=True, eq=False)
class Peer:
    """One other node."""

    info: NodeInfo
    hearsay: bool = False  # its info is as a controller told it, without topics that it may not answer
    hint: NodeInfo | None = None  # another address it may be at
    chain: Chain | None = None
    certificate: Certificate | None = None
    roles: tuple[str, ...] = ()
    status: Status = Status.UNKNOWN
    reported: Status = Status.UNKNOWN  # what applications and others were told
    flaps: Flaps | None = None  # none until it first goes
    heard_at: float | None = None  # monotonic
    suspect_at: float = 0.0
    probed_at: float = 0.0
    connected: bool = False  # it holds a connection to our RPC socket
    cut_at: float | None = None  # since when that is cut and nothing was heard of it
    watched: bool = False  # its heartbeats come here; else its status is what controllers say
    listed: bool = False  # a hint from mDNS is not shown
    claimed_by: str = ""
    detail: str = ""
    incompatible: bool = False  # It is DOWN because it has no protocol in common with this node; `detail` explains.
    doubt: str = ""  # why it does nothing destructive for us
    wrong: tuple[str, ...] = ()  # topics its info claims and its certificate does not allow: not asked
    casts: dict[str, bool] = field(default_factory=dict)  # topic -> whether its casts on it are heard, as found so far
    load: int = 0
    boot: int = field(init=False)
    boot_at: float = field(default_factory=time.monotonic)  # when that start was first heard of
    left_boot: int = -1
    heartbeat: int = -1  # number of the last one
    numbers: dict[str, int] = field(default_factory=dict)  # topic -> last cast number heard or accounted for
    link: Link | None = None

    def __post_init__(self) -> None:
        self.boot = self.info.boot

    @property
    def node(self) -> str:
        return self.info.node

    @property
    def is_controller(self) -> bool:
        """As certified; of an unproven node as it claims, which only makes it worth dialling."""
        return "controller" in (self.info.roles if self.chain is None else self.roles)

    @property
    def is_certified_controller(self) -> bool:
        return self.chain is not None and "controller" in self.roles

    @property
    def is_users(self) -> bool:
        """A user's agent: a member with topics of users, never `self` to its neighbours."""
        return self.certificate is not None and bool(self.certificate.process)

    @property
    def near(self) -> str:
        """Host whose processes take it for `self`; none of a user's agent."""
        return "" if self.is_users else self.info.host

    @property
    def shown_status(self) -> Status:
        """Return the status that users and applications see."""
        return Status.INCOMPATIBLE if self.incompatible else self.status

    def age_s(self) -> float | None:
        return None if self.heard_at is None else max(0.0, time.monotonic() - self.heard_at)


def member_of(peer: Peer) -> Member:
    detail = peer.detail
    if not detail and peer.status is not Status.UP and peer.link is not None:
        detail = peer.link.trouble
    if peer.flaps is not None and peer.flaps.damped:
        held = peer.flaps.held_s(time.monotonic())
        often = f"flapping: went down {peer.flaps.times} times"
        detail = f"{often}; status changes are suppressed for {held:.0f} s. {detail}".strip()
    if not peer.watched and peer.claimed_by and peer.status is not Status.UNKNOWN:
        detail = f"{detail} (reported by {peer.claimed_by})".strip()
    if peer.wrong:
        detail = f"{wrong_text(peer)}. {detail}".strip()
    if peer.doubt:
        detail = f"{detail} refuses destructive calls from this node: {peer.doubt}".strip()
    return Member(
        node=peer.node,
        host=peer.info.host,
        roles=peer.info.roles if peer.chain is None else peer.roles,
        topics=peer.info.topics,
        address=f"{peer.info.address}:{peer.info.rpc_port}",
        version=peer.info.version,
        status=peer.shown_status,
        beat_age_s=peer.age_s(),
        load=peer.load,
        detail=detail,
        wrong_topics=peer.wrong,
        protocol=peer.info.speaks[1],
    )


def wrong_text(peer: Peer) -> str:
    """What it offers though it may not, what its certificate says, and the remedy. A topic unknown here may be one of
    a newer nova0."""
    if peer.certificate is None:
        return ""
    name = peer.node if peer.is_users else peer.info.host
    unknown = not peer.is_users and not any(declared(topic) for topic in peer.wrong)
    other = (
        "upgrade nova0 here if the topic is from a newer version, join with `nova0 token --topic TOPIC` if it is a "
        "custom topic, or else "
    )
    return (
        f"offers {entitlement.named(peer.wrong)}, which its certificate ({entitlement.says(peer.certificate)}) does "
        f"not allow it to serve, so it receives no such calls; {other if unknown else ''}evict it with `nova0 evict "
        f"{name}`"
    )


class Peers(dict[str, Peer]):
    """Nodes by name, and those of one host without a look at all the others: every call to a host asks for them."""

    def __init__(self) -> None:
        super().__init__()
        self._by_host: dict[str, dict[str, Peer]] = {}

    def of_host(self, host: str) -> list[Peer]:
        return list(self._by_host.get(host, {}).values())

    def __setitem__(self, node: str, peer: Peer) -> None:
        super().__setitem__(node, peer)
        self._by_host.setdefault(peer.info.host, {})[node] = peer

    def __delitem__(self, node: str) -> None:
        host = self[node].info.host
        super().__delitem__(node)
        del self._by_host[host][node]
        if not self._by_host[host]:
            del self._by_host[host]
