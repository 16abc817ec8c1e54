"""What programs of this machine can ask their node for, over its UNIX socket.

A question is a MessagePack map {"method", "arguments"}, an answer {"result"} or {"error"}, one after the other and
nothing between them; `watch` answers {"progress"} again and again. Values are plain. AGENT is a topic, topic@host, or a
node's name host/process.
"""

from __future__ import annotations

import logging
import os
from collections.abc import Callable
from typing import Any

import msgspec

from nova0.mesh import surface
from nova0.mesh.calls import dispatcher as dispatch
from nova0.mesh.cluster.parts import NodeParts
from nova0.mesh.codec import encode
from nova0.mesh.errors import BadArguments, Evicted, Unreachable
from nova0.mesh.members import Member, Status
from nova0.mesh.surface import MEMBER, SELF, Surface
from nova0.mesh.trust.tombstones import as_rows
from nova0.trace import propagation

LOG = logging.getLogger(__name__)
SECONDS = 5.0


class LocalAgent(Surface):
    """One for each connection, so it knows whose it is. MEMBER is whoever the socket's mode lets in, SELF root and the
    user the node runs as. Nobody reaches it over the mesh. `watching` tells events until its greenlet is killed."""

    topic = "local"

    def __init__(self, node: NodeParts, uid: int, pid: int, watching: Callable[[Callable[[Any], None]], None]) -> None:
        self._node, self._uid, self._pid, self._watching = node, uid, pid, watching

    @surface.call(allow=MEMBER, repeatable=True)
    def members(self) -> list[Member]:
        """Return all known nodes, starting with the local node."""
        return self._node.view.members()

    @surface.call(allow=MEMBER, repeatable=True)
    def ping(self, agent: str, timeout_s: float = SECONDS) -> dict[str, Any]:
        """Ping an agent and return {"node", "ms", "clock_s"}: the node, the round-trip time and its wall clock."""
        return self._node.delegated_calls.ping(agent, timeout_s)

    @surface.call(allow=MEMBER)
    def call(
        self,
        agent: str,
        method: str,
        arguments: dict[str, Any] = {},  # noqa: B006 - never changed
        timeout_s: float = 60.0,
        request_id: str | None = None,
        traceparent: str | None = None,
    ) -> Any:
        """Call a method and return its result. Strings are converted where the method expects numbers. The call is
        cancelled if the client disconnects."""
        self._log("calls %s.%s", agent, method)
        context = {propagation.KEY: propagation.received(traceparent)} if traceparent else None
        return self._node.delegated_calls.call(
            agent, method, arguments, timeout_s=timeout_s, request_id=request_id, context=context
        )

    @surface.call(allow=MEMBER)
    def cast(self, topic: str, method: str, arguments: dict[str, Any] = {}) -> None:  # noqa: B006
        """Send a one-way message to topic or topic@host."""
        self._log("casts %s.%s", topic, method)
        self._node.pubsub.publisher.cast(topic, method, encode(arguments), plain=True)

    @surface.call(allow=MEMBER, repeatable=True)
    def watch(self) -> None:
        """Stream events indefinitely as `progress` messages, starting with {"event": "watching", "node"}.

        The events are {"event": "member", "node", "status", "was", "detail"}, {"event": "cast", "topic", "method",
        "publisher", "arguments"}, {"event": "gap", "topic", "publisher"}, and {"event": "lost", "count"} if the client
        reads too slowly."""
        self._watching(dispatch.current_call().progress)

    @surface.call(allow=MEMBER, repeatable=True)
    def describe(self, agent: str | None = None) -> list[dict[str, Any]]:
        """Describe the methods of the agents on this node, or on `agent`'s node."""
        return self._node.delegated_calls.describe(agent) if agent else self._node.dispatcher.describe()

    @surface.call(allow=MEMBER, repeatable=True)
    def everyone(self, method: str, timeout_s: float = SECONDS) -> list[dict[str, Any]]:
        """Call "totals", "links" or "describe" on every known node, and return [{"node", "answer", "error"}]."""
        return self._node.delegated_calls.everyone(method, timeout_s)

    @surface.call(allow=MEMBER, repeatable=True)
    def metrics(self, agent: str | None = None, timeout_s: float = SECONDS) -> list[dict[str, Any]]:
        """Return the metrics of this node, or of `agent`'s node."""
        return self._node.delegated_calls.metrics(agent, timeout_s)

    @surface.call(allow=MEMBER, repeatable=True)
    def challenge(self, agent: str, method: str) -> dict[str, Any]:
        """Return the target node, the topic and the challenge to sign for an operator call."""
        return self._node.delegated_calls.challenge(agent, method)

    @surface.call(allow=MEMBER)
    def call_proven(
        self, node: str, topic: str, method: str, body: bytes, request_id: str, proof: bytes, timeout_s: float = 60.0
    ) -> Any:
        """Call a method with an operator's proof. `body` contains the encoded arguments exactly as they were signed."""
        if not proof:
            raise BadArguments("proof must not be empty", field="proof")
        self._log("calls %s.%s on %s as an operator", topic, method, node)
        return self._node.delegated_calls.call_proven(node, topic, method, body, request_id, proof, timeout_s)

    @surface.call(allow=MEMBER, repeatable=True)
    def operator(self, certificate: bytes) -> bytes:
        """Return the operator's certificate, or a newer one from a controller. Raises JoinRefused."""
        return self._node.delegated_calls.operator(certificate)

    @surface.call(allow=MEMBER)
    def certify_agent(self, name: str, key: bytes) -> dict[str, Any]:
        """Issue a certificate for the caller's custom agent with `key` (CURVE, 32 bytes). Return host, process,
        cluster, chain and peers."""
        node = self._node
        if not name or len(key) != 32:
            raise BadArguments("name must be a string, and key must be 32 bytes", field="key" if name else "name")
        if node.roster.tombstones.is_out(key):
            raise Evicted(f"{name}: this agent's key was evicted")
        # other users have their number in the name, so that nobody takes another's
        chain, process = node.identity.certify_agent(name if self._uid == os.getuid() else f"{self._uid}-{name}", key)
        self._log("requests a certificate for %s/%s", node.host, process)
        peers = [p for p in node.roster.peers.values() if p.chain is not None and p.is_controller]
        known = [(node.chain(), node.info()), *((p.chain, p.info) for p in peers[:8])]
        return {
            "host": node.host,
            "process": process,
            "cluster": node.identity.cluster,
            "chain": msgspec.msgpack.encode(chain),
            "peers": {info.node: msgspec.msgpack.encode((chain, info)) for chain, info in known},
        }

    @surface.call(allow=MEMBER, repeatable=True)
    def tombstones(self) -> list[dict[str, Any]]:
        """List evictions, newest first: name, reason, by, at (Unix time), key (hex), for_good. This is the only method
        that an evicted node serves."""
        return as_rows(self._node.roster.tombstones)

    @surface.call(allow=MEMBER, repeatable=True)
    def key_of(self, name: str) -> dict[str, Any]:
        """Look up a host, or a custom agent by HOST/PROCESS. Return key, node_id (b"" for an agent), cluster, and
        last_controller (whether no other node could admit new members). Raises Unreachable."""
        found = self._node.roster.key_of(name)
        if found is None:
            raise Unreachable(f"there is no host {name}: run `nova0 agents` to list the hosts")
        key, node_id, machine = found
        alone = [m for m in self._node.view.members() if "controller" in m.roles and m.status is Status.UP]
        return {
            "key": key,
            "node_id": node_id if machine else b"",
            "cluster": self._node.identity.cluster,
            "last_controller": machine and bool(alone) and {m.host for m in alone} == {name},
        }

    @surface.call(allow=MEMBER)
    def evict(self, tombstone: bytes) -> list[dict[str, Any]]:
        """Submit a signed eviction record. The signature authorises the eviction, regardless of the caller."""
        self._log("submits an eviction")
        return as_rows(self._node.eviction.evict([tombstone]))

    @surface.call(allow=SELF)
    def adopt(self) -> dict[str, Any]:
        """Make the cluster accept this controller's database. See mesh.cluster.store_adoption."""
        self._log("accepts the database")
        return self._node.store_adoption.adopt()

    @surface.call(allow=SELF)
    def rekey(self) -> dict[str, Any]:
        """Rotate this machine's key. See mesh.cluster.machine_key_rotation."""
        self._log("rotates this machine's key")
        return self._node.key_rotation.order()

    @surface.call(allow=SELF)
    def signers(self, signed: bytes) -> dict[str, Any]:
        """Apply a new list of certificate signers. See mesh.cluster.signer_rotation."""
        self._log("rotates the signers")
        return self._node.signer_rotation.order(signed)

    @surface.call(allow=SELF)
    def root(self, trust: bytes) -> dict[str, Any]:
        """Apply a root key rotation. See mesh.cluster.signer_rotation."""
        self._log("rotates the root key")
        return self._node.signer_rotation.order_root(trust)

    def _log(self, what: str, *about: str) -> None:
        LOG.info("uid %d (pid %d) " + what, self._uid, self._pid, *about)
