"""What every node can be asked on the topic `mesh`, and the records of the answers."""

from __future__ import annotations

from typing import Annotated, Any

import msgspec
from msgspec import Meta

from nova0.mesh.members import Member
from nova0.mesh.surface import CONTROLLER, HOST, MEMBER, SHORT, Surface, call
from nova0.mesh.trust.certificate import Chain, Trust
from nova0.mesh.trust.stores import StoreClaim
from nova0.mesh.wire import MemberReport, NodeInfo, Signed
from nova0.metrics import BOUNDS_S, Family

Total = Annotated[int, Meta(ge=0, le=1 << 62)]
Seconds = Annotated[float, Meta(ge=0, le=1e12)]  # bounds refuse NaN too
Buckets = Annotated[list[Total], Meta(max_length=len(BOUNDS_S) + 1)]


class LinkReport(msgspec.Struct):
    """One link of a node: it dialled `node`, or would."""

    node: Annotated[str, Meta(max_length=256)]
    up: bool
    listens: bool  # it also hears the heartbeats and casts of `node`
    waiting: Total = 0  # calls without an answer
    trouble: str = ""  # why it is not up


class Totals(msgspec.Struct, kw_only=True):
    """One node's work since its start, its own bookkeeping (topic `mesh`) left out. Differences of two make rates."""

    node: str
    at_s: Seconds  # the node's monotonic clock
    up_s: Seconds  # since its start
    load: Total  # calls it is working on
    answered: Total  # calls
    asked: Total
    failed: Total  # calls answered with an error, or refused
    buckets: Buckets  # answered calls by bucket of metrics.BOUNDS_S
    asked_buckets: Buckets
    casts_sent: Total
    casts_heard: Total
    bytes_in: Total
    bytes_out: Total
    gaps: Total
    reconnects: Total
    stalls: Total


class TaskReport(msgspec.Struct):
    """A periodic task of an agent, and its last run that ended."""

    agent: Annotated[str, Meta(max_length=256)]
    name: Annotated[str, Meta(max_length=256)]
    every_s: Seconds
    ago_s: Seconds | None  # None: it has not run yet
    took_s: Seconds
    result: Annotated[str, Meta(max_length=256)]  # the text that it returned, "ok", or that it failed


class MeshAPI(Surface):
    topic = "mesh"
    served_by = MEMBER

    @call(allow=MEMBER, timeout=SHORT, repeatable=True)
    def ping(self) -> Annotated[float, "seconds"]:  # type: ignore[empty-body]
        """Return the node's wall clock. A reply shows that its event loop is running."""

    @call(allow=MEMBER, timeout=SHORT, repeatable=True)
    def describe(self) -> list[dict[str, Any]]:  # type: ignore[empty-body]
        """Describe every method of the node: signature, argument types and units, timeouts in seconds, and allowed
        callers (nova0.mesh.calls.describing)."""

    @call(allow=MEMBER, timeout=SHORT, repeatable=True)
    def tasks(self) -> list[TaskReport]:  # type: ignore[empty-body]
        """List the periodic tasks of the node's agents."""

    @call(allow=MEMBER, timeout=SHORT, repeatable=True)
    def cards(self) -> list[MemberReport]:  # type: ignore[empty-body]
        """Return the members as that node sees them, itself included."""

    @call(allow=MEMBER, timeout=SHORT, repeatable=True)
    def members(self) -> list[Member]:  # type: ignore[empty-body]
        """Deprecated; use `cards` instead. Return the members as that node sees them, itself included."""

    @call(allow=MEMBER, timeout=SHORT, repeatable=True)
    def challenge(self) -> bytes:  # type: ignore[empty-body]
        """Return a challenge for one operator call from the caller to this node. It is valid for one minute."""

    @call(allow=MEMBER, timeout=SHORT, repeatable=True)
    def operator(self, key: bytes) -> Signed:  # type: ignore[empty-body]
        """Return the newest certificate of the operator with this key (Ed25519, 32 bytes). Call this on the controller
        that created the operator."""

    @call(allow=MEMBER, timeout=SHORT, repeatable=True)
    def totals(self) -> Totals:  # type: ignore[empty-body]
        """Return the node's totals since it started: calls, casts, bytes and latencies."""

    @call(allow=MEMBER, timeout=SHORT, repeatable=True)
    def metrics(self) -> list[Family]:  # type: ignore[empty-body]
        """Return every counter, gauge and histogram that the node exports to Prometheus."""

    @call(allow=MEMBER, timeout=SHORT, repeatable=True)
    def links(self) -> list[LinkReport]:  # type: ignore[empty-body]
        """List the node's outgoing links, including those that are still connecting."""

    @call(allow=CONTROLLER, timeout=SHORT, repeatable=True)
    def adopt(self, claim: StoreClaim) -> int:  # type: ignore[empty-body]
        """Accept the caller's database at the operator's request. Return the epoch of the node's latest acceptance,
        which exceeds the claimed epoch if the node already has a newer one."""

    @call(allow=(CONTROLLER, HOST), timeout=SHORT, repeatable=True)
    def recertify(self, key: bytes) -> Chain:  # type: ignore[empty-body]
        """Issue a certificate for a new key (CURVE, 32 bytes) of the caller's machine. Only controllers serve this."""

    @call(allow=(CONTROLLER, HOST), timeout=SHORT, repeatable=True)
    def moved(self, chain: Chain, card: NodeInfo) -> None:
        """Record the caller's new certificate and ports."""

    @call(allow=(CONTROLLER, HOST), timeout=SHORT, repeatable=True)
    def retire(self, old: Signed) -> None:
        """Revoke the key of an earlier certificate of the caller's machine. Only controllers serve this."""

    @call(allow=MEMBER, timeout=SHORT, repeatable=True)
    def leave(self) -> None:
        """Remove the caller's machine from the cluster, revoke its key permanently and free its name. Only controllers
        serve this. Raises NotAllowed for this controller's machine, and JoinRefused if this node cannot sign."""

    @call(allow=CONTROLLER, timeout=SHORT, repeatable=True)
    def reissued(self, chain: Chain) -> None:
        """Install this node's certificate after another signer has reissued it."""

    @call(allow=MEMBER, timeout=SHORT, repeatable=True)
    def trust(self, known: Trust) -> Trust:  # type: ignore[empty-body]
        """Exchange the root rotation records and the list of signers. The node accepts the caller's version if it is
        newer and correctly signed, then returns its current version."""
