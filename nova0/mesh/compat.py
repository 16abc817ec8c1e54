"""Deprecated names of the mesh's Python interface. Each class is a mixin of the class that it is named after.

This module imports nothing from the mesh, so that every layer of the mesh can use it.
"""

from __future__ import annotations

from typing import Any, Protocol

import msgspec

from nova0.deprecation import ModuleAliases, renamed_arguments, warn

ERROR_ALIASES = ModuleAliases(
    "nova0.mesh.errors",
    {
        "PutOut": "nova0.mesh.errors:Evicted",
        "StoreDoubted": "nova0.mesh.errors:StoreMismatch",
        "to_wire": "nova0.mesh.codec:wire_form",
    },
)


class BusAliases(Protocol):
    """Deprecated methods of `Bus`."""

    def offer(self: Any, agent: Any) -> None:
        """Call `serve`."""
        warn("Bus.offer()", "Bus.serve()")
        self.serve(agent)

    def hosts_put_out(self: Any) -> dict[str, tuple[str, float]]:
        """Return the result of `evicted_hosts`."""
        warn("Bus.hosts_put_out()", "Bus.evicted_hosts()")
        return self.evicted_hosts()

    def store_doubt(self: Any) -> str:
        """Return the result of `store_mismatch`."""
        warn("Bus.store_doubt()", "Bus.store_mismatch()")
        return self.store_mismatch()

    def withdraw_stream(self: Any, ticket: Any) -> None:
        """Invalidate a ticket that this node issued. Streams that were opened with the ticket stay open."""
        warn("Bus.withdraw_stream()", "the arguments expires_s and uses of Bus.offer_stream()")
        self.streams.service.tickets.withdraw(ticket)


class StreamAliases:
    """Deprecated members of `Stream`."""

    @property
    def host(self: Any) -> str:
        """Return the name of the host at the other end."""
        warn("Stream.host", 'Stream.peer.partition("/")[0]')
        return self.peer.partition("/")[0]

    def heard(self: Any, message: Any) -> None:
        """Call `received`."""
        warn("Stream.heard()", "Stream.received()")
        self.received(message)


class TimeoutType(msgspec.StructMeta):
    """Lets the constructor of `Timeout` accept `silence_s`. A struct cannot define its own `__init__`."""

    @renamed_arguments(silence_s="idle_s")
    def __call__(cls, *args: Any, **kwargs: Any) -> Any:
        return super().__call__(*args, **kwargs)


class TimeoutAliases:
    """Deprecated attributes of `Timeout`."""

    __slots__ = ()

    @property
    def silence_s(self: Any) -> float:
        """Return `idle_s`."""
        warn("Timeout.silence_s", "Timeout.idle_s")
        return self.idle_s


class LocalClientAliases:
    """Deprecated methods of `LocalClient`. Each calls a method of the topic `local` (docs/reference/surfaces.md)."""

    def order(self: Any, order: str, timeout_s: float = 60.0, **arguments: Any) -> Any:
        """Run the administrative method `adopt`, `rekey`, `signers` or `root`, and return its result."""
        warn("LocalClient.order()", f'LocalClient.ask("{order}")')
        return self.ask(order, timeout_s, **arguments)

    def everyone(self: Any, method: str, timeout_s: float = 5.0) -> list[dict[str, Any]]:
        """Call `totals` or `links` on every known node, and return each node's answer or error."""
        warn("LocalClient.everyone()", 'LocalClient.ask("everyone")')
        return self.ask("everyone", method=method, timeout_s=timeout_s)

    def metrics(self: Any, agent: str | None = None, timeout_s: float = 5.0) -> list[dict[str, Any]]:
        """Return the metrics of the local node, or of the node that serves `agent`."""
        warn("LocalClient.metrics()", 'LocalClient.ask("metrics")')
        return self.ask("metrics", agent=agent, timeout_s=timeout_s)

    def challenge(self: Any, agent: str, method: str) -> dict[str, Any]:
        """Return the node, the topic and the challenge that an operator must sign for a call."""
        warn("LocalClient.challenge()", 'LocalClient.ask("challenge")')
        return self.ask("challenge", agent=agent, method=method)

    def call_proven(
        self: Any, node: str, topic: str, method: str, body: bytes, request_id: str, proof: bytes, timeout_s: float
    ) -> Any:
        """Make a call that an operator has signed, and return its result."""
        warn("LocalClient.call_proven()", 'LocalClient.ask("call_proven")')
        return self.ask(
            "call_proven",
            node=node,
            topic=topic,
            method=method,
            body=body,
            request_id=request_id,
            proof=proof,
            timeout_s=timeout_s,
        )

    def operator(self: Any, certificate: bytes) -> bytes:
        """Return the newest version of an operator's certificate."""
        warn("LocalClient.operator()", 'LocalClient.ask("operator")')
        return self.ask("operator", 30.0, certificate=certificate)

    def vouch(self: Any, name: str, key: bytes) -> dict[str, Any]:
        """Have this machine certify a user's agent that holds `key`."""
        warn("LocalClient.vouch()", 'LocalClient.ask("certify_agent")')
        return self.ask("certify_agent", name=name, key=key)

    def tombstones(self: Any) -> list[dict[str, Any]]:
        """Return the evictions, newest first."""
        warn("LocalClient.tombstones()", 'LocalClient.ask("tombstones")')
        return self.ask("tombstones")

    def key_of(self: Any, name: str) -> dict[str, Any]:
        """Return the public key and the identity of a host or of a user's agent."""
        warn("LocalClient.key_of()", 'LocalClient.ask("key_of")')
        return self.ask("key_of", name=name)

    def put_out(self: Any, stone: bytes) -> list[dict[str, Any]]:
        """Submit a signed tombstone, and return the evictions that it caused."""
        warn("LocalClient.put_out()", 'LocalClient.ask("evict")')
        return self.ask("evict", tombstone=stone)
