"""The command line's side of the local socket (`local.local_agent`). Standard library, msgspec and msgpack only: quick
to import, works with gevent's patches or without.

    with connect() as client:
        for member in client.members(): ...
"""

from __future__ import annotations

import os
import socket
from collections.abc import Iterator
from typing import Any

import msgpack
import msgspec

from nova0.mesh.compat import LocalClientAliases
from nova0.mesh.errors import Unreachable, from_wire

PIECE = 64 << 10
MAX_BYTES = (8 << 20) + PIECE  # of one message, and what came behind it
_encode = msgspec.msgpack.Encoder().encode


def default_path() -> str:
    """Where the node that `nova0 up` started listens for this machine's users: under $NOVA0_STATE_PATH where that
    is set, else under this user's state or root's."""
    said = os.environ.get("NOVA0_STATE_PATH")
    mine = os.path.join(os.environ.get("XDG_STATE_HOME") or os.path.expanduser("~/.local/state"), "nova0")
    roots = "/var/lib/nova0"
    places = [said] if said else [roots] if os.geteuid() == 0 else [mine, roots]
    paths = [f"{place}/run/mesh-{process}.sock" for place in places for process in ("host", "controller")]
    return next((path for path in paths if os.path.exists(path)), paths[0])


def connect(path: str | None = None, timeout_s: float = 5.0) -> LocalClient:
    """`path`: by default that of this machine's node. Raises Unreachable, with the remedy, when no node listens
    there or it is not ours to use."""
    return LocalClient(default_path() if path is None else path, timeout_s)


class LocalClient(LocalClientAliases):
    """One connection. AGENT is topic, topic@host, or a node's name host/process."""

    def __init__(self, path: str, timeout_s: float = 5.0) -> None:
        self._socket = socket.socket(socket.AF_UNIX, socket.SOCK_STREAM)
        self._socket.settimeout(timeout_s)
        try:
            self._socket.connect(path)
        except PermissionError:
            self._socket.close()
            raise Unreachable(f"{path}: {_who_may(path)}") from None
        except OSError as error:
            self._socket.close()
            why = f"no nova0 node listens here ({error.strerror})"
            raise Unreachable(f"{path}: {why}: `nova0 up` starts one") from error
        self._answers = msgpack.Unpacker(max_buffer_size=MAX_BYTES, strict_map_key=False, timestamp=3)

    def members(self) -> list[dict[str, Any]]:
        """As mesh.bus.Member, in plain values; the first is the answering node itself."""
        return self.ask("members")

    def ping(self, agent: str, timeout_s: float = 5.0) -> dict[str, Any]:
        """{"node", "ms", "clock_s"}: who answered, how long it took, the wall clock there."""
        return self.ask("ping", agent=agent, timeout_s=timeout_s)

    def call(
        self,
        agent: str,
        method: str,
        arguments: dict[str, Any] | None = None,
        *,
        timeout_s: float = 60.0,
        request_id: str | None = None,
        traceparent: str | None = None,
    ) -> Any:
        """The method's result in plain values. Text is taken for numbers where the method wants those.
        With `traceparent` (W3C Trace Context) the call continues that trace; a malformed one begins another.
        Raises the errors of mesh.errors."""
        return self.ask(
            "call",
            agent=agent,
            method=method,
            arguments=arguments or {},
            timeout_s=timeout_s,
            request_id=request_id,
            traceparent=traceparent,
        )

    def cast(self, topic: str, method: str, arguments: dict[str, Any] | None = None) -> None:
        """To topic or topic@host."""
        self.ask("cast", topic=topic, method=method, arguments=arguments or {})

    def describe(self, agent: str | None = None) -> list[dict[str, Any]]:
        """Methods of the agents on this node, or of `agent`'s node."""
        return self.ask("describe", agent=agent)

    def ask(self, method: str, within_s: float = 5.0, /, **arguments: Any) -> Any:
        """Whatever else the node answers here: the methods of nova0.mesh.local.local_agent, in plain values. Those
        that take a `timeout_s` are waited for so long. Raises NotAllowed for what only root and the node's own user may
        ask."""
        # the node keeps the time; this only guards against its death
        self._socket.settimeout(arguments.get("timeout_s", within_s) + 5)
        self._send(method, arguments)
        return self._receive()

    def watch(self) -> Iterator[dict[str, Any]]:
        """Events as they come, without end (LocalAgent.watch)."""
        self._send("watch", {})
        self._socket.settimeout(None)
        while True:
            yield self._receive()

    def close(self) -> None:
        self._socket.close()

    def __enter__(self) -> LocalClient:
        return self

    def __exit__(self, *_: object) -> None:
        self.close()

    def _send(self, method: str, arguments: dict[str, Any]) -> None:
        try:
            self._socket.sendall(_encode({"method": method, "arguments": arguments}))
        except OSError as error:
            raise Unreachable(f"the connection to the local node was lost: {error}") from None

    def _receive(self) -> Any:
        """The next result or event."""
        try:
            while (answer := next(self._answers, None)) is None:
                data = self._socket.recv(PIECE)
                if not data:
                    raise ConnectionResetError
                self._answers.feed(data)
        except ConnectionResetError:
            raise Unreachable(
                "the local node closed the connection: if nova0 was upgraded while running, restart it with `nova0 "
                "down` and `nova0 up`"
            ) from None
        except OSError as error:
            raise Unreachable(f"the local node does not answer: {error}") from None
        except (ValueError, msgpack.UnpackException) as error:
            raise Unreachable(f"the local node sent an invalid reply: {error!r}") from None
        if "error" in answer:
            raise from_wire(answer["error"])
        return answer["progress"] if "progress" in answer else answer["result"]


def _who_may(path: str) -> str:
    """Who may use that socket, and what somebody else can do."""
    import grp
    import pwd

    try:
        facts = os.stat(path)
        owner = pwd.getpwuid(facts.st_uid).pw_name
        group = grp.getgrgid(facts.st_gid).gr_name if facts.st_mode & 0o060 else ""
    except (OSError, KeyError):
        return "permission denied: use sudo"
    if group:
        return (
            f"access is restricted to {owner} and the group {group}: use sudo, or run `sudo adduser $USER {group}` "
            "and log in again"
        )
    return f"access is restricted to {owner}: use sudo"
